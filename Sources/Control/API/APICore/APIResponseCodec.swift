// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials

/// An HTTP response, independent of the server library.
package struct APIResponse: Sendable {
  package let status: Int
  /// The body's media type; nil if the response has no body.
  package let contentType: String?
  package let body: Data

  package static let noContent = APIResponse(status: 204)

  package init(status: Int = 200, contentType: String? = nil, body: Data = Data()) {
    self.status = status
    self.contentType = contentType
    self.body = body
  }

  package static func json(_ value: some Encodable, status: Int = 200) throws -> Self {
    Self(status: status, contentType: "application/json", body: try JSONCoding.compact(value))
  }

  /// Plain text with its control characters escaped.
  package static func text(_ text: String, status: Int = 200) -> Self {
    Self(
      status: status, contentType: "text/plain; charset=utf-8",
      body: Data(TerminalSanitiser.lines(text).utf8))
  }
}

/// How the server writes the output of an `APIRequest`, and how the client parses it.
package struct APIResponseCodec<Output>: Sendable {
  package let encode: @Sendable (Output) throws -> APIResponse
  package let decode: @Sendable (Data) throws -> Output
}

extension APIResponseCodec where Output: Codable & Sendable {
  package static var json: Self {
    Self(encode: { try .json($0) }, decode: { try JSONCoding.decode(Output.self, from: $0) })
  }
}

extension APIResponseCodec<Void> {
  /// A status code without a body.
  package static func status(_ code: Int) -> Self {
    Self(encode: { _ in APIResponse(status: code) }, decode: { _ in })
  }
}

extension APIResponseCodec<String> {
  package static var text: Self {
    Self(encode: { .text($0) }, decode: { String(decoding: $0, as: UTF8.self) })
  }
}

extension APIResponseCodec<Data> {
  package static func bytes(_ contentType: String) -> Self {
    Self(encode: { APIResponse(contentType: contentType, body: $0) }, decode: { $0 })
  }
}
