// SPDX-License-Identifier: Apache-2.0

import Sealing
import TOML

/// The declaration of a section: each stored property is a `Setting`, or a list of them.
package protocol SectionSchema: AnyObject, Sendable {
  var header: SectionHeader { get }
}

extension SectionSchema {
  /// The keys in declaration order.
  var settings: [any AnySetting] {
    Mirror(reflecting: self).children.flatMap {
      ($0.value as? any AnySetting).map { [$0] } ?? $0.value as? [any AnySetting] ?? []
    }
  }
}

/// The name, kind and help text of a section.
package struct SectionHeader: Sendable {
  enum Kind {
    case plain
    /// The presence of the section, even empty, enables a feature.
    case featureSwitch
    /// `[[name]]`. A reload replaces the whole list.
    case repeated
  }

  /// The section's name in the file; empty for the keys before the first section.
  let name: String
  let kind: Kind
  /// The `featureSwitch` section without which the keys have no effect. A reload that adds or
  /// removes that section does not compare the keys.
  let feature: String?
  let help: String

  init(_ name: String, _ kind: Kind = .plain, feature: String? = nil, help: String) {
    self.name = name
    self.kind = kind
    self.feature = feature
    self.help = help
  }

  func path(of key: String) -> String { name.isEmpty ? key : "\(name).\(key)" }
}

/// The untyped contents of one section, by key name.
struct SectionStorage: Sendable {
  var isPresent: Bool = false
  /// The line of the section's header; nil if the file has none.
  var line: Int?
  /// The keys as written, including invalid ones.
  var nodes: [String: TOMLNode] = [:]
  /// The parsed value of each key, by key name.
  var values: [String: any Sendable] = [:]
  /// The secrets that were loaded for a key. A reload treats them as part of the key's value.
  var secrets: [String: [Password]] = [:]

  mutating func copy(_ key: String, from other: SectionStorage) {
    nodes[key] = other.nodes[key]
    values[key] = other.values[key]
    secrets[key] = other.secrets[key]
  }
}

/// The values of one section, with a typed property for each `Setting` of `Schema`.
///
/// Reading a property is a dictionary lookup: copy the value before using it for each packet.
@dynamicMemberLookup
package struct ConfigurationSection<Schema: SectionSchema>: Equatable, Sendable {
  let schema: Schema
  var storage: SectionStorage

  package subscript<Value>(dynamicMember key: KeyPath<Schema, Setting<Value>>) -> Value {
    get { schema[keyPath: key].value(in: storage) }
    set { storage.values[schema[keyPath: key].name] = .some(newValue) }
  }

  /// The section, or nil if the file does not have it.
  package var ifPresent: Self? {
    get { storage.isPresent ? self : nil }
    set {
      storage = newValue?.storage ?? SectionStorage()
      storage.isPresent = newValue != nil
    }
  }

  /// Copies the keys that a reload can change from a configuration that `adopt` has updated.
  package mutating func reload(from other: Self) {
    for setting in schema.settings where setting.reload.isPossible {
      storage.copy(setting.name, from: other.storage)
    }
  }

  package static func == (left: Self, right: Self) -> Bool {
    left.schema.settings.allSatisfy { $0.isEqual(left.storage, right.storage) }
  }

  /// False if the file has an unusable value for the key, which then reads as the default.
  func isValid<Value>(_ key: KeyPath<Schema, Setting<Value>>) -> Bool {
    line(of: key) == nil || storage.values[schema[keyPath: key].name] != nil
  }

  /// The line of the key, or of the first such `element` of its list; nil if the file has none.
  func line<Value>(
    of key: KeyPath<Schema, Setting<Value>>, element: TOMLNode.Content? = nil
  ) -> Int? {
    let node: TOMLNode? = storage.nodes[schema[keyPath: key].name]
    guard let element, case .array(let elements)? = node?.content else { return node?.line }
    return elements.first { $0.content == element }?.line
  }
}

extension ConfigurationIssueCollector {
  /// Reports a problem at the line of a key, or of its section if the key is absent.
  mutating func add<Schema, Value>(
    _ section: ConfigurationSection<Schema>, _ key: KeyPath<Schema, Setting<Value>>,
    element: TOMLNode.Content? = nil, _ message: String, accepted: String? = nil,
    weight: ConfigurationIssue.Severity = .mistake
  ) {
    let setting: Setting<Value> = section.schema[keyPath: key]
    add(
      line: section.line(of: key, element: element) ?? section.storage.line,
      key: section.schema.header.path(of: setting.name), message,
      accepted: accepted ?? setting.accepted, weight: weight)
  }
}
