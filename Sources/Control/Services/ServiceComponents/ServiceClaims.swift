// SPDX-License-Identifier: Apache-2.0

package import Claims
internal import HostNetwork
package import Inet
package import Replication
internal import Routing
package import ServiceAPI

// Translates the records and requests of each source of services into claims.

// The order of the owners of ports is also that of their rules in nftables, which therefore gives a
// shared port to the winner.
extension ClaimOwner.Kind {
  static let container = Self(precedence: 1, noun: "container")
  static let export = Self(precedence: 2, noun: "export")
  static let onePortImport = Self(precedence: 3, noun: "import")
  /// One host's import for networks.
  static let importRecord = Self(precedence: 4, noun: "import")
  /// An imported name in one subnet, which several hosts may serve.
  static let importedName = Self(precedence: 5, noun: "import")
  static let createdService = Self(
    precedence: 6, addressPrecedence: 1, noun: "service", portHold: .exclusive)
  static let labelService = Self(
    precedence: 7, addressPrecedence: 1, noun: "service", portHold: .exclusive)
  static let kubernetesService = Self(
    precedence: 8, addressPrecedence: 2, noun: "Kubernetes Service", portHold: .covering)
}

extension ClaimOwner {
  /// `name` is that of a created service, or a `LabelService.id`.
  package init(service name: String) {
    self.init(name.contains("@") ? .labelService : .createdService, name)
  }
}

extension BalancedService {
  /// The claims of a created service, without those for the ports of its address.
  package var claims: [Claim] {
    (resources + [.name(name, on: nil)]).map { Claim($0, of: ClaimOwner(service: name)) }
  }

  func claims(declaredBy labels: LabelService) -> [Claim] {
    // Replicas in several networks have a service in each, and one of those services publishes.
    let group: String = "\(labels.name) \(labels.project ?? "")"
    return (resources + [.networkName(labels.name, in: labels.subnet)]).map {
      Claim($0, of: ClaimOwner(service: name), seniority: labels.changedAt, group: group)
    }
  }

  private var resources: [ClaimedResource] {
    (prefix.map { [.address($0.address)] } ?? []) + publish.map(\.hostPort)
  }
}

extension PortMapping {
  var hostPort: ClaimedResource {
    .hostPorts(HostPorts(port, count: count, isUDP ? .udp : .tcp, at: scope))
  }
}

extension PortForwardRequest {
  private var owner: ClaimOwner {
    ClaimOwner(direction == .export ? .export : .onePortImport, name)
  }

  private var hostPort: ClaimedResource {
    .hostPorts(HostPorts(port, count: ports.count, transport == .udp ? .udp : .tcp, at: scope))
  }

  package func claims(on host: PeerName) -> [Claim] {
    [Claim(.name(name, on: host), of: owner), Claim(hostPort, of: owner)]
  }
}

extension PublishedPorts.Record {
  package var claims: [Claim] {
    allBindings.map { binding in
      Claim(
        .hostPorts(HostPorts(binding)), of: ClaimOwner(.container, netns), seniority: rank,
        refusal: "\(netns) has published \(binding); give another port")
    }
  }
}

extension ImportRecord {
  package var claim: Claim {
    let networks: String = request.networks.joined(separator: ", ")
    return Claim(
      .name(request.name, on: host),
      of: ClaimOwner(.importRecord, "\(request.name) of \(nickname)"),
      refusal: "\(nickname) imports \(request.name) for \(networks); choose another name, or run "
        + "`weft service rm \(request.name) --host \(nickname)`")
  }
}

extension ImportedName {
  var claims: [Claim] {
    [.networkName(name, in: address.prefix.subnet), .address(address.prefix.address)].map {
      Claim($0, of: ClaimOwner(.importedName, id))
    }
  }
}

/// A frontend of the data plane or of nftables.
protocol ClaimingFrontend: Equatable {
  /// What the frontend occupies.
  var resources: [ClaimedResource] { get }
}

extension Frontend: ClaimingFrontend {
  var resources: [ClaimedResource] {
    [.virtualPort(address, isUDP ? .udp : .tcp, isIPv6: ipv6 != nil)]
  }
}

extension ServiceFrontend: ClaimingFrontend {
  var resources: [ClaimedResource] {
    // Only Kubernetes has a frontend for each address family.
    let isIPv6: Bool? = isOfKubernetes ? ipv6 != nil : nil
    guard let address = key.address else {
      return [
        .hostPorts(
          HostPorts(key.port, count: key.ports.count, key.transport, at: scope, isIPv6: isIPv6))
      ]
    }
    return (isIPv6.map { [$0] } ?? [false, true]).map {
      .virtualPort(SocketAddress(address, port: key.port), key.transport, isIPv6: $0)
    }
  }
}
