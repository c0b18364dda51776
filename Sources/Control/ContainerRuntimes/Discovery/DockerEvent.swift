// SPDX-License-Identifier: Apache-2.0

import APICore
import ContainerRuntimeAPI

/// A container event of Docker's event stream.
struct DockerEvent: Sendable {
  /// Docker compares each of these filters with the ID and the name in an event of any type.
  private static let actorKeys: [String] = [
    "config", "container", "daemon", "network", "node", "plugin", "secret", "service", "volume",
  ]
  /// With one of these, Docker takes all values of the filter `event` as prefixes.
  private static let actionsWithSuffix: Set<String> = [
    "exec_create", "exec_start", "health_status",
  ]

  let action: String
  let container: ListedContainer
  /// In seconds since the Unix epoch.
  let time: Double

  /// Ignores unknown keys, as Docker does.
  func matches(_ filters: DockerFilters) -> Bool {
    let takesPrefixes: Bool = !Self.actionsWithSuffix.isDisjoint(with: filters["event"])
    let images: [String] = [container.image, String(ImageReference(container.image).repository)]
    guard filters.accepts("type", "container"), filters.accepts("scope", "local"),
      filters.accepts("event", where: { takesPrefixes ? action.hasPrefix($0) : action == $0 }),
      filters.accepts("image", where: { images.contains($0) }), filters.accepts(labels: attributes)
    else { return false }
    return Self.actorKeys.allSatisfy { key in
      filters.accepts(key) { container.name.hasPrefix($0) || container.id.hasPrefix($0) }
    }
  }

  private var attributes: [String: String] {
    container.labels.merging(["name": container.name, "image": container.image]) { $1 }
  }

  /// `status`, `id` and `from` are for clients of API versions before 1.22.
  var json: JSONValue {
    let actor: JSONValue = .object([
      "ID": .text(container.id), "Attributes": .object(attributes.mapValues(JSONValue.text)),
    ])
    return .object([
      "Type": .text("container"), "Action": .text(action), "Actor": actor, "scope": .text("local"),
      "time": .integer(Int128(time)), "timeNano": .integer(Int128(time * 1e9)),
      "status": .text(action), "id": .text(container.id), "from": .text(container.image),
    ])
  }
}
