// SPDX-License-Identifier: Apache-2.0

/// The Go type of a value to encode. Decoders match on kinds and field names, never on type names.
public indirect enum GobType: Sendable, Hashable {
  case bool
  case int
  case uint
  case float
  case complex
  case bytes
  case string
  case structure(name: String, fields: [GobField])
  /// A Go slice; `name` is empty for an unnamed type.
  case sequence(name: String = "", element: GobType)
  case map(name: String = "", key: GobType, element: GobType)

  /// Leaves out the fields, which an encoder would hash again for each level of nesting.
  public func hash(into hasher: inout Hasher) {
    switch self {
    case .structure(let name, _): hasher.combine(name)
    case .sequence(_, let element), .map(_, _, let element): hasher.combine(element)
    default: hasher.combine(builtInNumber)
    }
  }

  /// The predefined gob type ID, or nil for a type that the stream must define.
  var builtInNumber: Int64? {
    switch self {
    case .bool: 1
    case .int: 2
    case .uint: 3
    case .float: 4
    case .bytes: 5
    case .string: 6
    case .complex: 7
    case .structure, .sequence, .map: nil
    }
  }

  /// The field, key and element types.
  var parts: [GobType] {
    switch self {
    case .structure(_, let fields): fields.map(\.type)
    case .sequence(_, let element): [element]
    case .map(_, let key, let element): [key, element]
    default: []
    }
  }

  var isStructure: Bool {
    if case .structure = self { true } else { false }
  }
}

public struct GobField: Sendable, Hashable {
  public var name: String
  public var type: GobType

  public init(_ name: String, _ type: GobType) {
    self.name = name
    self.type = type
  }
}
