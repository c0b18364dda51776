// SPDX-License-Identifier: Apache-2.0

package import APICore

/// Generates a JSON Schema (draft 7) of the TOML files, with which editors complete and check keys.
package enum ConfigurationJSONSchema {
  package static var document: JSONValue {
    var root: JSONValue = table(of: ConfigurationSchema.shared.general.settings)
    root["$schema"] = .text("http://json-schema.org/draft-07/schema#")
    root["title"] = .text("weft.toml and weft.d/*.toml")
    for (header, settings) in ConfigurationSchema.sections where !header.name.isEmpty {
      var section: JSONValue = table(of: settings)
      if header.kind == .repeated { section = .object(["type": .text("array"), "items": section]) }
      section["description"] = .text(header.help)
      root["properties"][header.name] = section
    }
    return root
  }

  private static func table(of settings: [any AnySetting]) -> JSONValue {
    var table: JSONValue = .object(["type": .text("object"), "additionalProperties": .flag(false)])
    for setting in settings {
      var key: JSONValue = schema(of: setting.shape)
      let fallback: String = setting.defaultText.map { " Default: \($0)." } ?? ""
      key["description"] = .text("\(setting.help)\n\nAccepted: \(setting.accepted).\(fallback)")
      table["properties"][setting.name] = key
    }
    let required: [JSONValue] = settings.filter { $0.defaultText == nil }.map { .text($0.name) }
    if !required.isEmpty { table["required"] = .list(required) }
    return table
  }

  private static func schema(of shape: ValueShape) -> JSONValue {
    switch shape {
    case .any: return .object([:])
    case .text: return .object(["type": .text("string")])
    case .boolean: return .object(["type": .text("boolean")])
    case .percentage:
      return .object(["type": .text("number"), "minimum": .integer(0), "maximum": .integer(100)])
    case .tableOfTexts:
      return .object(["type": .text("object"), "additionalProperties": schema(of: .text)])
    case .choice(let words): return .object(["enum": .list(words.map { .text($0) })])
    case .either(let shapes): return .object(["anyOf": .list(shapes.map(schema))])
    case .integer(let range):
      var number: JSONValue = .object(["type": .text("integer")])
      number["minimum"] = .integer(Int128(range.lowerBound))
      number["maximum"] = .integer(Int128(range.upperBound))
      return number
    case .list(let element, let countMax):
      var list: JSONValue = .object(["type": .text("array"), "uniqueItems": .flag(true)])
      list["items"] = schema(of: element)
      if countMax < .max { list["maxItems"] = .integer(Int128(countMax)) }
      return list
    }
  }
}
