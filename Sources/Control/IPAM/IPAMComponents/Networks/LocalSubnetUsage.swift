// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Forwarding
internal import Inet
internal import Routing

/// What uses overlay addresses on this host.
struct LocalSubnetUsage {
  /// The subnets of Docker's Weft networks.
  var docker: [IPv4Prefix] = []
  /// Subnets by the name of the podman network.
  var podman: [String: IPv4Prefix] = [:]
  private var containers: [PortIndex: [IPv4Prefix]] = [:]
  private var hostIPs: [IPv4Prefix] = []
  /// The addresses of cluster-wide services, keyed by name.
  private var services: [String: IPv4Prefix] = [:]

  mutating func handle(_ event: Event) {
    switch event {
    case .attachedContainer(let port, let attachedContainer):
      containers[port] = attachedContainer?.identity.addresses
    case .hostAddresses(let addresses): hostIPs = addresses
    case .serviceAddressesChanged(let changes):
      for (name, address) in changes { services[name] = address }
    default: break
    }
  }

  /// The subnets that have a container or a runtime's network.
  var subnets: Set<IPv4Prefix> {
    Set(containers.values.joined().map(Self.subnet)).union(docker).union(podman.values)
  }

  func hasService(in subnet: IPv4Prefix) -> Bool { services.values.contains(where: subnet.covers) }

  /// The addresses that a new network must avoid. The default subnet may contain named networks, so
  /// only its single addresses count.
  func occupied(defaultSubnet: IPv4Prefix) -> [IPv4Prefix] {
    let all: [IPv4Prefix] = Array(containers.values.joined()) + hostIPs + Array(services.values)
    return (all + docker).map {
      $0.covers(defaultSubnet) ? IPv4Prefix($0.address, clamping: 32) : Self.subnet(of: $0)
    }
  }

  /// Like `occupied`, without services. They outlast their network, and a new ring reserves them.
  var interfaceSubnets: [IPv4Prefix] {
    (Array(containers.values.joined()) + hostIPs + docker).map(Self.subnet)
  }

  private static func subnet(of address: IPv4Prefix) -> IPv4Prefix {
    address.subnet
  }
}
