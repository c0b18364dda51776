// SPDX-License-Identifier: Apache-2.0

/// Parses a test literal, trapping if it is invalid.
public func read<Value: LosslessStringConvertible>(_ text: String) -> Value {
  guard let value = Value(text) else { preconditionFailure("\(text) is no \(Value.self)") }
  return value
}
