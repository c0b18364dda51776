// SPDX-License-Identifier: Apache-2.0

package import Inet

/// All that the cluster's Docker socket knows of a running container.
///
/// No other data of a runtime can reach another host or the socket's clients. Do not add the
/// environment, the command, mounts or the output of health checks.
/// New fields must be optional, because older hosts do not send them.
package struct ListedContainer: Codable, Hashable, Sendable {
  package enum Health: String, Codable, Sendable {
    case starting, healthy, unhealthy
  }

  package struct Port: Codable, Hashable, Sendable {
    package let number: UInt16
    /// `tcp`, `udp` or `sctp`.
    package let transport: String

    package init(_ number: UInt16, transport: String) {
      (self.number, self.transport) = (number, transport)
    }
  }

  /// The container's place on one network.
  package struct Endpoint: Codable, Hashable, Sendable {
    /// The network's name in the container's runtime.
    package let network: String
    /// The network's name in `weft networks`, if any.
    package var clusterName: String?
    package let isWeft: Bool
    package let address: IPv4Prefix?
    package let ipv6: IPv6Prefix?
    package var mac: MACAddress?
    package var aliases: [String]?
    /// All names of the container in Docker's DNS, from Docker 25 on.
    package var dnsNames: [String]?
    /// Nil for a Weft network.
    package var driver: String?
    package var isInternal: Bool?

    package init(_ network: String, isWeft: Bool, address: IPv4Prefix?, ipv6: IPv6Prefix?) {
      (self.network, self.isWeft, self.address, self.ipv6) = (network, isWeft, address, ipv6)
    }

    /// Whether this is the Weft network that a name or subnet stands for.
    package func isOn(_ word: String) -> Bool {
      guard isWeft, let address else { return false }
      return word == network || word == clusterName
        || IPv4Prefix(ContainerListRequest.selector(in: word))?.covers(address) == true
    }
  }

  /// 64 hexadecimal digits.
  package let id: String
  package let name: String
  package let image: String
  /// In seconds since the Unix epoch.
  package let created: Int64
  /// Like `created`, with the fraction of a second.
  package var createdAt: Double?
  package var startedAt: Double?
  /// Begins with `sha256:`.
  package var imageID: String?
  package var hostname: String?
  package var domainName: String?
  /// As the runtime lists them, with those of the image, which may configure a proxy's password.
  package var labels: [String: String] = [:]
  /// Nil without a health check.
  package var health: Health?
  /// The exposed ports, sorted.
  package private(set) var ports: [Port]
  /// Sorted by network.
  package var endpoints: [Endpoint] = []

  package init(id: String, name: String, image: String, created: Int64, ports: [Port]) {
    (self.id, self.name, self.image, self.created) = (id, name, image, created)
    self.ports = Set(ports).sorted { ($0.number, $0.transport) < ($1.number, $1.transport) }
  }

  /// Returns the container with only its endpoints on these Weft networks; nil if it has none.
  package func restricted(to networks: [String]) -> Self? {
    var result: Self = self
    result.endpoints.removeAll { !networks.contains(where: $0.isOn) }
    return result.endpoints.isEmpty ? nil : result
  }
}

/// What has changed among a runtime's running containers.
package enum ContainerChanges: Sendable {
  case replaced([ListedContainer])
  /// By ID; nil for a container that is no longer listed.
  case updated([String: ListedContainer?])
}

/// A container runtime as the source of the cluster's Docker socket.
package protocol ContainerSource: Sendable {
  /// Returns the changes since the last call that did not throw. Calls the latest `onChange` once,
  /// when there may be more; until the next call, the source does no further work.
  func takeChanges(onChange: @escaping @Sendable () -> Void) async throws -> ContainerChanges
}
