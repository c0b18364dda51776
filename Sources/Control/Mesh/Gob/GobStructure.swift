// SPDX-License-Identifier: Apache-2.0

/// A Go struct value. Gob transmits only non-zero fields.
///
/// The typed accessors return zero for a missing field, as Go does, and throw on a type mismatch.
/// Unknown fields are ignored.
public struct GobStructure: Sendable {
  public struct Field: Sendable, Equatable {
    public var name: String
    public var value: GobValue

    public init(name: String, value: GobValue) {
      self.name = name
      self.value = value
    }
  }

  public var fields: [Field]
  /// The struct's offset in the stream, for error messages.
  public var offset: Int

  public init(_ fields: KeyValuePairs<String, GobValue>) {
    self.init(fields: fields.map { Field(name: $0.key, value: $0.value) }, offset: 0)
  }

  init(fields: [Field], offset: Int) {
    self.fields = fields
    self.offset = offset
  }

  /// The named field, or nil if it was not transmitted.
  public subscript(name: String) -> GobValue? {
    fields.first { $0.name == name }?.value
  }

  public func bool(_ name: String) throws(GobError) -> Bool {
    try self[name]?.bool(at: offset) ?? false
  }

  public func int(_ name: String) throws(GobError) -> Int64 {
    try self[name]?.int(at: offset) ?? 0
  }

  public func uint(_ name: String) throws(GobError) -> UInt64 {
    try self[name]?.uint(at: offset) ?? 0
  }

  public func bytes(_ name: String) throws(GobError) -> [UInt8] {
    try self[name]?.bytes(at: offset) ?? []
  }

  public func string(_ name: String) throws(GobError) -> String {
    try self[name]?.string(at: offset) ?? ""
  }

  /// Returns a struct or struct pointer field, or nil if it was not transmitted.
  public func structure(_ name: String) throws(GobError) -> GobStructure? {
    try self[name]?.structure(at: offset)
  }

  public func sequence(_ name: String) throws(GobError) -> [GobValue] {
    try self[name]?.sequence(at: offset) ?? []
  }

  /// Returns a map field, or nil if it was not transmitted, which differs from an empty map.
  public func map(_ name: String) throws(GobError) -> [GobMapEntry]? {
    try self[name]?.map(at: offset)
  }
}

extension GobStructure: Equatable {
  /// Compares the fields, ignoring `offset`.
  public static func == (left: GobStructure, right: GobStructure) -> Bool {
    left.fields == right.fields
  }
}
