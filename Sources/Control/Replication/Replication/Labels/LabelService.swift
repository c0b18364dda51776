// SPDX-License-Identifier: Apache-2.0

internal import APICore
package import Inet
package import Policy

/// A service that labels declare, as announced by each host with a replica. The field names are
/// persisted.
package struct LabelService: Codable, Equatable {
  /// The key in `labels` for the private ports and ranges of `weft.publish`. Released hosts skip
  /// what they cannot parse there, but would not serve a service with such a `weft.publish`.
  private static let privateKey: String = "private ports"
  /// The key for a `weft.service` with ranges. Released hosts get the first port of each instead.
  private static let rangesKey: String = "port ranges"
  package let name: String
  /// The virtual IP, with its subnet's prefix length.
  package var address: IPv4Prefix
  /// When the address was allocated, in Unix seconds. The oldest address wins.
  var allocatedAt: Int
  /// The values of `weft.service`, `weft.publish` and `weft.reset`; see `labels(announcing:)`.
  package var labels: [String: String] = [:]
  /// When `labels` first appeared, in Unix seconds. The newest labels of a replica win.
  package internal(set) var changedAt: Int = 0
  /// The Docker Compose project, if any.
  package internal(set) var project: String?
  /// The entries of `weft.publish` of all replicas. Nil while the service has no replica.
  var replicaEntries: [String]?

  package var subnet: IPv4Prefix { address.subnet }
  var id: String { Self.id(name, in: subnet) }

  /// Use `published` for the published ports.
  var parsed: NetworkLabels? { Self.parse(labels) }

  /// The ports that any replica publishes and the service has, beginning with those of `labels`.
  package var published: [NetworkLabels.Port] {
    guard let newest: NetworkLabels = parsed else { return [] }
    let own: [NetworkLabels.Port] = Self.published(in: labels)
    return own
      + (replicaEntries ?? []).compactMap(NetworkLabels.Port.init).filter {
        !own.contains($0) && newest.port(behind: $0) != nil
      }
  }

  /// The service without running replicas, which keeps its name and address but no port of a host.
  var unpublished: LabelService {
    var rest: LabelService = self
    rest.labels = labels.filter {
      $0.key == NetworkLabels.Key.service.rawValue || $0.key == Self.rangesKey
    }
    rest.replicaEntries = nil
    return rest
  }

  /// Returns the value of `labels` for the labels of a container.
  static func labels(announcing all: [String: String]) -> [String: String] {
    let (service, publish): (String, String) = (
      NetworkLabels.Key.service.rawValue, NetworkLabels.Key.publish.rawValue
    )
    var labels: [String: String] = all.filter {
      [service, publish, NetworkLabels.Key.reset.rawValue].contains($0.key)
    }
    guard let parsed = try? NetworkLabels(labels) else { return labels }
    if parsed.ports.contains(where: \.isRange) {
      labels[rangesKey] = labels[service]
      labels[service] = parsed.ports.map {
        "\($0.port):\($0.target)/\($0.transport.rawValue.lowercased())"
      }.joined(separator: ",")
    }
    let groups: [String: [NetworkLabels.Port]] = Dictionary(grouping: parsed.published) {
      $0.scope == nil && parsed.port(behind: $0)?.isRange == false ? publish : privateKey
    }
    guard groups[privateKey] != nil else { return labels }
    labels[publish] = nil
    return labels.merging(groups.mapValues { $0.map(\.description).joined(separator: ",") }) { $1 }
  }

  private static func parse(_ announced: [String: String]) -> NetworkLabels? {
    var labels: [String: String] = announced
    if let ranges = labels[rangesKey] { labels[NetworkLabels.Key.service.rawValue] = ranges }
    return try? NetworkLabels(labels)
  }

  /// Returns the public and private ports in a value of `labels`.
  static func published(in labels: [String: String]) -> [NetworkLabels.Port] {
    guard let parsed: NetworkLabels = parse(labels) else { return [] }
    let entries: [Substring] = labels[privateKey]?.split(separator: ",") ?? []
    return parsed.published
      + entries.prefix(NetworkLabels.entryCountMax).compactMap { NetworkLabels.Port(String($0)) }
      .filter { parsed.port(behind: $0) != nil }
  }

  mutating func addReplicaEntries(_ entries: [String]) {
    replicaEntries = Array(
      Set(entries).union(replicaEntries ?? []).sorted().prefix(NetworkLabels.entryCountMax))
  }

  /// Returns the name under which the service is listed, which no created service can have.
  package static func id(_ name: String, in subnet: IPv4Prefix) -> String { "\(name)@\(subnet)" }

  /// Resolves two announcements of one service in the same way on all hosts.
  func merged(with other: LabelService) -> LabelService {
    var result: LabelService = self
    if (replicaEntries == nil) != (other.replicaEntries == nil) {
      if replicaEntries == nil { result = other }
    } else if labels != other.labels || changedAt != other.changedAt,
      (other.changedAt, other.text) > (changedAt, text)
    {
      result = other
    }
    let isOlder: Bool = (allocatedAt, address.address) < (other.allocatedAt, other.address.address)
    (result.address, result.allocatedAt) =
      isOlder ? (address, allocatedAt) : (other.address, other.allocatedAt)
    return result
  }

  private var text: String { labels.map { "\($0)=\($1)" }.sorted().joined(separator: " ") }
}

/// The part of a `HostRecord` that concerns `NetworkLabels`. The field names are persisted.
struct HostLabelRecord: Codable, Equatable {
  /// Whether the host needs the other hosts to announce their containers.
  var isActive: Bool = false
  /// The host's nickname, in lower case.
  var nickname: String
  /// Whether the host opens the ports that other hosts' containers request with `weft.publish`.
  var publishesForPeers: Bool
  var services: [LabelService] = []
  /// The subnets in which the host took an address only to publish ports or to import.
  var exposedSubnets: [IPv4Prefix] = []
}

extension ContainerRecord {
  package var subnets: [IPv4Prefix] { prefixes.map(\.subnet) }

  /// Returns the ID of the `LabelService` that the container is a replica of at an address.
  package func labelService(at address: IPv4Address) -> String? {
    guard let name = declaration?.service,
      let prefix = prefixes.first(where: { $0.address == address })
    else { return nil }
    return LabelService.id(name, in: prefix.subnet)
  }
}
