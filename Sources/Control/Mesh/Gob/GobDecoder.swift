// SPDX-License-Identifier: Apache-2.0

/// Decodes the values of one gob stream.
///
/// Type definitions may arrive in any order before their first use, and type IDs are local to the
/// stream. Decoding cannot continue after an error.
public struct GobDecoder: Sendable {
  private var input: GobPrimitiveReader
  private let limits: GobLimits
  private var definitions = GobTypeDefinition.builtIn
  private var definitionCount = 0
  private var valueCount = 0
  private var depth = 0

  /// The byte offset of the message that held the last value.
  public private(set) var valueOffset = 0

  public var offset: Int { input.position }

  public init(_ stream: [UInt8], limits: GobLimits = GobLimits()) {
    input = GobPrimitiveReader(stream)
    self.limits = limits
  }

  /// Decodes the next top-level value. Returns nil at the end of the stream.
  public mutating func next() throws(GobError) -> GobValue? {
    guard let type = try enterValue() else { return nil }
    let value = try topLevelValue(type)
    try input.leave()
    return value
  }

  /// Skips the next top-level value. Returns false at the end of the stream.
  public mutating func skip() throws(GobError) -> Bool {
    guard try enterValue() != nil else { return false }
    input.skip()
    try input.leave()
    return true
  }

  /// Consumes type definitions up to the next value and returns its type ID, or nil at the end.
  private mutating func enterValue() throws(GobError) -> Int64? {
    let definitionsBefore = definitionCount
    while input.remaining > 0 {
      valueOffset = input.position
      try enterMessage()
      let type = try input.int()
      if type >= 0 { return type }
      try define(type)
      try input.leave()
    }
    guard definitionCount == definitionsBefore else {
      throw GobError(.truncated, offset: input.position)
    }
    return nil
  }

  private mutating func enterMessage() throws(GobError) {
    let length = try input.uint()
    guard length <= UInt64(max(0, limits.messageLength)) else {
      throw input.tooLarge("a message of \(length) bytes")
    }
    guard length > 0 else { throw input.malformed("an empty message") }
    guard length <= UInt64(input.remaining) else {
      throw GobError(.truncated, offset: input.position)
    }
    input.enter(Int(length))
  }

  /// Decodes a top-level value, which has a leading zero byte unless it is a struct.
  private mutating func topLevelValue(_ type: Int64) throws(GobError) -> GobValue {
    if case .structure? = definitions[type] { return try value(type) }
    guard try input.byte() == 0 else { throw input.malformed("no zero before a single value") }
    return try value(type)
  }

  private mutating func define(_ negated: Int64) throws(GobError) {
    guard negated <= -GobTypeDefinition.firstNumber, negated > Int64.min else {
      throw input.malformed("a definition of the type number \(negated.magnitude)")
    }
    guard definitions[-negated] == nil else {
      throw input.malformed("a second definition of the type number \(-negated)")
    }
    definitionCount += 1
    guard definitionCount <= limits.definitionCount else {
      throw input.tooLarge("more than \(limits.definitionCount) definitions")
    }
    let offset = input.position
    let body = try value(GobTypeDefinition.describing)
    definitions[-negated] = try GobTypeDefinition(body.structure(at: offset))
  }

  private mutating func value(_ type: Int64) throws(GobError) -> GobValue {
    valueCount += 1
    guard valueCount <= limits.valueCount else {
      throw input.tooLarge("more than \(limits.valueCount) values")
    }
    switch type {
    case 1: return .bool(try bool())
    case 2: return .int(try input.int())
    case 3: return .uint(try input.uint())
    case 4: return .float(try input.float())
    case 5: return .bytes(Array(try input.bytes(lengthMax: limits.textLength)))
    case 6: return .string(try text())
    case 7: return .complex(real: try input.float(), imaginary: try input.float())
    default: return try nestedValue(type)
    }
  }

  private mutating func nestedValue(_ type: Int64) throws(GobError) -> GobValue {
    depth += 1
    defer { depth -= 1 }
    guard depth <= limits.depth else {
      throw input.tooLarge("more than \(limits.depth) values within values")
    }
    if type == 8 { return try interface() }
    switch definitions[type] {
    case .structure(let fields): return .structure(try structure(fields))
    case .sequence(let element): return .sequence(try sequence(element))
    case .map(let key, let element): return .map(try map(key, element))
    case .opaque: return .bytes(Array(try input.bytes(lengthMax: limits.textLength)))
    case nil: throw input.malformed("the type number \(type), which nothing defines")
    }
  }

  private mutating func bool() throws(GobError) -> Bool {
    let number = try input.uint()
    guard number <= 1 else { throw input.malformed("the truth value \(number)") }
    return number == 1
  }

  private mutating func text() throws(GobError) -> String {
    String(decoding: try input.bytes(lengthMax: limits.textLength), as: UTF8.self)
  }

  /// Decodes a struct. Each field is preceded by its index delta; a delta of 0 ends the struct.
  private mutating func structure(
    _ definitions: [GobTypeDefinition.Field]
  ) throws(GobError) -> GobStructure {
    var structure = GobStructure(fields: [], offset: input.position)
    var unused = definitions[...]
    while true {
      let delta = try input.uint()
      guard delta > 0 else { return structure }
      guard delta <= UInt64(unused.count) else {
        throw input.malformed("a field beyond a structure's end")
      }
      unused = unused.dropFirst(Int(delta) - 1)
      guard let field = unused.popFirst() else { return structure }
      structure.fields.append(.init(name: field.name, value: try value(field.type)))
    }
  }

  // Do not reserve capacity: nested untrusted counts would multiply.
  private mutating func sequence(_ element: Int64) throws(GobError) -> [GobValue] {
    var values: [GobValue] = []
    for _ in 0..<(try input.count()) { values.append(try value(element)) }
    return values
  }

  private mutating func map(_ key: Int64, _ element: Int64) throws(GobError) -> [GobMapEntry] {
    var entries: [GobMapEntry] = []
    for _ in 0..<(try input.count(size: 2)) {
      let key = try value(key)
      entries.append(GobMapEntry(key, try value(element)))
    }
    return entries
  }

  /// Decodes a Go interface value: type name, inline definitions, type ID, length and value.
  private mutating func interface() throws(GobError) -> GobValue {
    let name = try text()
    guard !name.isEmpty else { return .interface(typeName: "", nil) }
    var type = try input.int()
    while type < 0 {
      try define(type)
      try continueAfterDefinition()
      type = try input.int()
    }
    input.enter(try input.count())
    let value = try topLevelValue(type)
    try input.leave()
    return .interface(typeName: name, value)
  }

  /// Resumes a value after an inline type definition, which ends the current length-prefixed
  /// section and starts a new one.
  private mutating func continueAfterDefinition() throws(GobError) {
    let isMessage = input.isMessage
    try input.leave()
    if isMessage {
      try enterMessage()
    } else {
      input.enter(try input.count())
    }
  }
}
