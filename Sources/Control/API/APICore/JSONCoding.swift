// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials

/// The JSON coding options shared by the API's client and server.
package enum JSONCoding {
  /// JSON on one line with sorted keys, as the API sends it.
  package static func compact(_ value: some Encodable) throws -> Data {
    let encoder = JSONEncoder()
    encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
    return try encoder.encode(value)
  }

  /// Like `compact`, for files that users may print: terminal controls are escaped too.
  package static func printable(_ value: some Encodable) throws -> Data {
    let json: Data = try compact(value)
    guard json.contains(where: { $0 >= 0x7F }) else { return json }
    return Data(TerminalSanitiser.line(String(decoding: json, as: UTF8.self)).utf8)
  }

  /// Returns indented JSON with terminal controls escaped, and without a trailing newline.
  package static func pretty(_ value: some Encodable) throws -> String {
    let encoder = JSONEncoder()
    encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
    return TerminalSanitiser.lines(String(decoding: try encoder.encode(value), as: UTF8.self))
  }

  package static func decode<Value: Decodable>(_ type: Value.Type, from data: Data) throws -> Value
  {
    try JSONDecoder().decode(type, from: data)
  }

  /// Like `decode`, but a `StrictRequest` skips unknown fields too, at any depth.
  package static func decodeLeniently<Value: Decodable>(
    _ type: Value.Type, from data: Data
  ) throws -> Value {
    let decoder = JSONDecoder()
    if let key = lenientKey { decoder.userInfo[key] = true }
    return try decoder.decode(type, from: data)
  }

  static func isLenient(_ decoder: any Decoder) -> Bool {
    lenientKey.map(decoder.userInfo.keys.contains) == true
  }

  private static let lenientKey = CodingUserInfoKey(rawValue: "lenient")
}
