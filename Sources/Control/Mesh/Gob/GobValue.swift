// SPDX-License-Identifier: Apache-2.0

/// A dynamically typed gob value. Gob does not transmit the widths of numbers.
public enum GobValue: Sendable, Equatable {
  case bool(Bool)
  case int(Int64)
  case uint(UInt64)
  case float(Double)
  case complex(real: Double, imaginary: Double)
  /// `[]byte`, or a value with custom marshalling.
  case bytes([UInt8])
  /// A string, with invalid UTF-8 replaced.
  case string(String)
  case structure(GobStructure)
  /// A slice or an array.
  case sequence([GobValue])
  /// A map's entries in stream order.
  case map([GobMapEntry])
  /// A Go interface value. A nil interface has an empty type name.
  indirect case interface(typeName: String, GobValue?)
}

/// A key-value pair of a Go map.
public struct GobMapEntry: Sendable, Equatable {
  public var key: GobValue
  public var value: GobValue

  public init(_ key: GobValue, _ value: GobValue) {
    self.key = key
    self.value = value
  }
}

extension GobValue {
  /// Returns the Boolean value. These accessors throw an error at `offset` on a type mismatch.
  public func bool(at offset: Int) throws(GobError) -> Bool {
    guard case .bool(let value) = self else { throw unexpected("a truth value", offset) }
    return value
  }

  public func int(at offset: Int) throws(GobError) -> Int64 {
    guard case .int(let value) = self else { throw unexpected("a signed number", offset) }
    return value
  }

  public func uint(at offset: Int) throws(GobError) -> UInt64 {
    guard case .uint(let value) = self else { throw unexpected("an unsigned number", offset) }
    return value
  }

  public func bytes(at offset: Int) throws(GobError) -> [UInt8] {
    guard case .bytes(let value) = self else { throw unexpected("bytes", offset) }
    return value
  }

  public func string(at offset: Int) throws(GobError) -> String {
    guard case .string(let value) = self else { throw unexpected("text", offset) }
    return value
  }

  public func structure(at offset: Int) throws(GobError) -> GobStructure {
    guard case .structure(let value) = self else { throw unexpected("a structure", offset) }
    return value
  }

  public func sequence(at offset: Int) throws(GobError) -> [GobValue] {
    guard case .sequence(let value) = self else { throw unexpected("a sequence", offset) }
    return value
  }

  public func map(at offset: Int) throws(GobError) -> [GobMapEntry] {
    guard case .map(let value) = self else { throw unexpected("a map", offset) }
    return value
  }

  private func unexpected(_ expected: String, _ offset: Int) -> GobError {
    GobError(.unexpectedType(expected: expected), offset: offset)
  }
}
