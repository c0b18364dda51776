// SPDX-License-Identifier: Apache-2.0

/// JSON with ordered object members, formatted like Go's encoder with a four-space indent. Used
/// only for Weave-compatible reports.
indirect enum OrderedJSON: Sendable {
  case null
  case boolean(Bool)
  case integer(Int)
  case counter(UInt64)
  case text(String)
  case list([OrderedJSON])
  case object([(key: String, value: OrderedJSON)])

  /// Encodes an empty list as null, as Go does for a nil slice.
  static func listOrNull(_ elements: [OrderedJSON]) -> OrderedJSON {
    elements.isEmpty ? .null : .list(elements)
  }

  /// The indented JSON text, without a trailing newline.
  var written: String {
    var text = ""
    write(to: &text, indent: "")
    return text
  }

  private func write(to text: inout String, indent: String) {
    switch self {
    case .null: text += "null"
    case .boolean(let flag): text += "\(flag)"
    case .integer(let number): text += "\(number)"
    case .counter(let number): text += "\(number)"
    case .text(let string): text += OrderedJSON.quoted(string)
    case .list(let elements):
      OrderedJSON.write(elements, between: ("[", "]"), to: &text, indent: indent) {
        $0.write(to: &$1, indent: $2)
      }
    case .object(let members):
      OrderedJSON.write(members, between: ("{", "}"), to: &text, indent: indent) {
        $1 += OrderedJSON.quoted($0.key) + ": "
        $0.value.write(to: &$1, indent: $2)
      }
    }
  }

  private static func write<Element>(
    _ elements: [Element], between brackets: (String, String), to text: inout String,
    indent: String, each: (Element, inout String, String) -> Void
  ) {
    text += brackets.0
    let inner = indent + "    "
    for (index, element) in elements.enumerated() {
      text += (index == 0 ? "\n" : ",\n") + inner
      each(element, &text, inner)
    }
    text += (elements.isEmpty ? "" : "\n" + indent) + brackets.1
  }

  /// Quotes a string, with the HTML-safe escapes that Go uses.
  private static func quoted(_ string: String) -> String {
    var text = "\""
    for scalar in string.unicodeScalars {
      switch scalar {
      case "\"", "\\": text += "\\\(scalar)"
      case "\n": text += "\\n"
      case "\r": text += "\\r"
      case "\t": text += "\\t"
      case "\u{0}"..."\u{1F}", "<", ">", "&", "\u{2028}", "\u{2029}":
        let digits = String(scalar.value, radix: 16)
        text += "\\u" + String(repeating: "0", count: 4 - digits.count) + digits
      default: text.unicodeScalars.append(scalar)
      }
    }
    return text + "\""
  }
}
