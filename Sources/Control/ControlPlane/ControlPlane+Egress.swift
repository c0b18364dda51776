// SPDX-License-Identifier: Apache-2.0

internal import ClusterControl
internal import ControlEvents
internal import DNS
internal import Forwarding
internal import HostControl
internal import HostNetwork
internal import Inet
internal import Logging
internal import MeshControl
internal import NameServer
internal import Routing

/// Passes the DNS server's responses to `DomainEgressController`.
struct ControlPlaneEgressDelegate: DNSEgressDelegate {
  weak var control: ControlPlane?
  let logger: Logger

  func allow(
    _ resolved: ResolvedName, for client: IPv4Address,
    completion: @escaping @Sendable (Bool) -> Void
  ) {
    control?.enqueue { control in
      let dispatcher: Dispatcher = control.dispatcher
      guard !control.isStopping else {
        return completion(dispatcher.cluster.egress.isKnown(resolved, to: client))
      }
      dispatcher.run { _ in dispatcher.cluster.egress.allow(resolved, for: client, dispatcher) }
      completion(true)
      control.settle()
    }
  }

  func denied(_ name: DomainName, for client: IPv4Address) {
    control?.enqueue { [logger] _ in
      logger.info("DNS query refused", metadata: ["client": "\(client)", "name": "\(name)"])
    }
  }
}

extension Dispatcher: DomainEgressEnforcer {
  var secondaryAddresses: [UnderlayAddress] { secondaryInterfaces.secondaryAddresses }

  func namespace(of port: PortIndex) -> Int32? { containers.all[port]?.interface.peer?.namespace }

  func servers(of port: PortIndex) -> [UnderlayAddress: Bool] {
    tables.servers(of: port).merging(secondaryInterfaces.servers(of: port)) { $0 || $1 }
  }

  func setEgressPolicies(_ policies: [IPv4Address: DNSEgressPolicy]) {
    names?.setEgressPolicies(policies)
  }

  func setResolved(_ addresses: ResolvedAddresses, at port: PortIndex) {
    tables.setResolved(addresses, at: port)
    secondaryInterfaces.setResolved(addresses, at: port)
  }

  func addResolved(_ addresses: ResolvedAddresses, at port: PortIndex) {
    tables.addResolved(addresses, at: port)
    secondaryInterfaces.addResolved(addresses, at: port)
  }
}
