// SPDX-License-Identifier: Apache-2.0

import TOML

/// The declaration of one configuration key.
package final class Setting<Value: Equatable & Sendable>: AnySetting {
  let name: String
  package let defaultValue: Value
  /// The default as the reference shows it; nil for a required key.
  let defaultText: String?
  let reload: ReloadPolicy
  /// Whether the key has an effect even if the feature that its section depends on is off.
  let ignoresFeature: Bool
  let help: String
  private let type: SettingValueSyntax<Value>

  var typeName: String { type.name }
  var shape: ValueShape { type.shape }
  var accepted: String { type.accepted }

  private init(
    name: String, type: SettingValueSyntax<Value>, value: Value, text: String?,
    reload: ReloadPolicy,
    ignoresFeature: Bool = false, help: String
  ) {
    self.name = name
    self.type = type
    defaultValue = value
    defaultText = text
    self.reload = reload
    self.ignoresFeature = ignoresFeature
    self.help = help
  }

  /// A key with a default. The reference shows `shownAs`, if given, in place of the value.
  convenience init(
    _ name: String, _ type: SettingValueSyntax<Value>, default value: Value, shownAs: String? = nil,
    reload: ReloadPolicy = .never, help: String
  ) {
    self.init(
      name: name, type: type, value: value, text: shownAs ?? type.format(value), reload: reload,
      help: help)
  }

  /// A key that is nil if absent; `unset` describes the behaviour in that case.
  convenience init<Wrapped: Sendable>(
    _ name: String, _ type: SettingValueSyntax<Wrapped>, unset: String,
    reload: ReloadPolicy = .never,
    ignoresFeature: Bool = false, help: String
  ) where Value == Wrapped? {
    self.init(
      name: name, type: type.optional, value: nil, text: unset, reload: reload,
      ignoresFeature: ignoresFeature, help: help)
  }

  /// A key whose absence is an error. The value is nil only after an error was reported.
  convenience init<Wrapped: Sendable>(
    required name: String, _ type: SettingValueSyntax<Wrapped>, help: String
  ) where Value == Wrapped? {
    self.init(name: name, type: type.optional, value: nil, text: nil, reload: .never, help: help)
  }

  func value(in storage: SectionStorage) -> Value {
    guard let stored = storage.values[name], let value = stored as? Value else {
      return defaultValue
    }
    return value
  }

  func parse(_ node: TOMLNode) -> SettingParseResult<any Sendable> { type.parse(node).map { $0 } }

  func isEqual(_ left: SectionStorage, _ right: SectionStorage) -> Bool {
    value(in: left) == value(in: right)
  }
}

/// A `Setting` with its value type erased.
protocol AnySetting: Sendable {
  var name: String { get }
  var typeName: String { get }
  var shape: ValueShape { get }
  /// The default as the reference shows it; nil for a required key.
  var defaultText: String? { get }
  var accepted: String { get }
  var reload: ReloadPolicy { get }
  /// Whether the key has an effect even if the `feature` of its section is off.
  var ignoresFeature: Bool { get }
  var help: String { get }

  func parse(_ node: TOMLNode) -> SettingParseResult<any Sendable>
  func isEqual(_ left: SectionStorage, _ right: SectionStorage) -> Bool
}

/// Whether a reload applies a changed value. A value that is not applied needs a restart.
enum ReloadPolicy: Sendable {
  case never
  case always
  /// A reload applies the value unless the closure returns true.
  case unless(@Sendable (_ running: Configuration, _ file: Configuration) -> Bool)

  var isPossible: Bool { if case .never = self { false } else { true } }

  func applies(from running: Configuration, to file: Configuration) -> Bool {
    if case .unless(let needsRestart) = self { !needsRestart(running, file) } else { isPossible }
  }
}
