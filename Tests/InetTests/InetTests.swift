// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

/// Expects `value` to encode to, and decode from, the JSON string `text`.
func expectCodedAsText<Value: Codable & Equatable>(
  _ value: Value, _ text: String, sourceLocation: SourceLocation = #_sourceLocation
) throws {
  let encoder = JSONEncoder()
  encoder.outputFormatting = .withoutEscapingSlashes
  let json = String(decoding: try encoder.encode([value]), as: UTF8.self)
  #expect(json == "[\"\(text)\"]", sourceLocation: sourceLocation)
  let decoded = try JSONDecoder().decode([Value].self, from: Data(json.utf8))
  #expect(decoded == [value], sourceLocation: sourceLocation)
}

/// Expects decoding `text` to fail with a message that quotes it and `example`. Decoding a number
/// must fail too.
func expectNotDecoded<Value: Decodable>(
  _: Value.Type, _ text: String, saying example: String,
  sourceLocation: SourceLocation = #_sourceLocation
) {
  let error = #expect(throws: DecodingError.self, sourceLocation: sourceLocation) {
    try JSONDecoder().decode([Value].self, from: Data("[\"\(text)\"]".utf8))
  }
  if case .dataCorrupted(let context) = error {
    #expect(context.debugDescription.contains("'\(text)'"), sourceLocation: sourceLocation)
    #expect(context.debugDescription.contains(example), sourceLocation: sourceLocation)
  } else {
    Issue.record("another error than corrupted data", sourceLocation: sourceLocation)
  }
  #expect(throws: DecodingError.self, sourceLocation: sourceLocation) {
    try JSONDecoder().decode([Value].self, from: Data("[1]".utf8))
  }
}
