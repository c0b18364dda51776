// SPDX-License-Identifier: Apache-2.0

package import Config
internal import Inet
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

  init(_ declarations: [Declaration]) {
    var policies: [NetworkPolicy] = []
    var (services, places): ([String: DeclaredService], [String: String]) = ([:], [:])
    for one in declarations {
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
  }

  var isEmpty: Bool { places.isEmpty }

  package func place(of subject: DeclarationSubject) -> String? { places["\(subject)"] }

  package static func == (left: HostFiles, right: HostFiles) -> Bool { left === right }

  package func hash(into hasher: inout Hasher) { hasher.combine(ObjectIdentifier(self)) }
}
