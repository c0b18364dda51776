// SPDX-License-Identifier: Apache-2.0

package import Config
internal import Inet
internal import Mesh
package import Policy
internal import ServiceAPI

/// What other hosts must know of a host's declarations. The field names are sent and persisted.
///
/// Hosts with equal files share one object, so that comparing views stays cheap.
package final class HostFiles: Codable, Hashable, Sendable {
  static let empty = HostFiles([])

  /// Sorted by name.
  package let policies: [NetworkPolicy]
  package let services: [String: DeclaredService]
  /// The file and line of each policy, service and import for networks, by subject.
  private let places: [String: String]
  /// The digests of the names and imports, by `Declaration.Content.topic`. Nil if there are none,
  /// and before Weft 0.8.0.
  private let digests: [String: [UInt64]]?

  init(_ declarations: [Declaration]) {
    var policies: [NetworkPolicy] = []
    var (services, places): ([String: DeclaredService], [String: String]) = ([:], [:])
    var digests: [String: [UInt64]] = [:]
    for one in declarations {
      if one.content.isPerHost, let topic: String = one.content.topic {
        digests[topic, default: []].append(one.content.digest)
      }
      switch one.content {
      case .policy(let policy): policies.append(policy)
      case .service(let service): services[service.name] = service
      case .import: break
      case .network, .expose, .forward, .name: continue
      }
      places["\(one.subject)"] = one.place
    }
    self.policies = policies.sorted { ($0.namespace, $0.name) < ($1.namespace, $1.name) }
    (self.services, self.places) = (services, places)
    self.digests = digests.isEmpty ? nil : digests.mapValues { $0.sorted() }
  }

  var isEmpty: Bool { places.isEmpty && digests == nil }

  /// Whether the files have this very name or import; nil if they have none of its topic.
  package func agree(with content: Declaration.Content) -> Bool? {
    content.topic.flatMap { digests?[$0] }?.contains(content.digest)
  }

  package func place(of subject: DeclarationSubject) -> String? { places["\(subject)"] }

  package static func == (left: HostFiles, right: HostFiles) -> Bool { left === right }

  package func hash(into hasher: inout Hasher) { hasher.combine(ObjectIdentifier(self)) }
}

extension Declaration.Content {
  /// What hosts' files can disagree on: the name of a service, an import or a `[[name]]`.
  package var topic: String? {
    switch self {
    case .name(let name, _): "name \(name)"
    case .forward(let request) where request.direction != .import: nil
    case .service, .forward, .import: "\(DeclarationSubject(self))"
    case .network, .expose, .policy: nil
    }
  }

  /// Whether each host that declares it publishes a record of its own.
  fileprivate var isPerHost: Bool { if case .service = self { false } else { true } }

  fileprivate var digest: UInt64 {
    var hash = GossipHash()
    hash.add(bytes: ReplicatedRecord.body(self).utf8)
    return hash.value
  }
}
