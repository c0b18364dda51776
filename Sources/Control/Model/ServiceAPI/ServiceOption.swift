// SPDX-License-Identifier: Apache-2.0

/// An option of a `BalancedService`, as commands and files take it.
package struct ServiceOption: Sendable {
  package enum Syntax: Sendable {
    case flag
    case number(ClosedRange<Int>, unit: String?)
    case choice([String])
    /// The forms that the text can have, and a noun for the value.
    case text([String], String)
  }

  package let name: String
  package let syntax: Syntax
  /// The valid values in words, for the API's errors.
  package let accepted: String
  package let defaultValue: String
  package let help: String
  /// Sets the option from its text. Returns false if the text is invalid.
  package let set: @Sendable (inout BalancedService, String) -> Bool
}

extension ServiceOption {
  typealias Field<Value> = any WritableKeyPath<BalancedService, Value> & Sendable

  /// False is stored as nil, which older hosts read.
  static func flag(_ name: String, _ field: Field<Bool?>, help: String) -> Self {
    Self(name: name, syntax: .flag, accepted: "true or false", defaultValue: "false", help: help) {
      $0[keyPath: field] = $1 == "true" ? true : nil
      return true
    }
  }

  /// `BalancedService.validate` checks the range.
  static func number(
    _ name: String, _ field: Field<UInt16>, _ range: ClosedRange<Int>, unit: String? = nil,
    help: String
  ) -> Self {
    Self(
      name: name, syntax: .number(range, unit: unit),
      accepted: "\(range.lowerBound) to \(range.upperBound)" + (unit.map { " \($0)" } ?? ""),
      defaultValue: "\(BalancedService(name: "")[keyPath: field])", help: help
    ) { service, text in UInt16(text).map { service[keyPath: field] = $0 } != nil }
  }

  static func choice<Value: CaseIterable & RawRepresentable<String> & Sendable>(
    _ name: String, _ field: Field<Value>, help: String
  ) -> Self {
    let words: [String] = Value.allCases.map(\.rawValue)
    return Self(
      name: name, syntax: .choice(words),
      accepted: words.dropLast().joined(separator: ", ") + " or \(words.last ?? "")",
      defaultValue: BalancedService(name: "")[keyPath: field].rawValue, help: help
    ) { service, text in Value(rawValue: text).map { service[keyPath: field] = $0 } != nil }
  }
}
