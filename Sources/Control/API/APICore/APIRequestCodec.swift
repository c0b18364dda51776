// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials

/// The parts of an HTTP request that carry its input.
package struct RequestParts: Sendable {
  /// One decoded value for each placeholder of the path template.
  package let path: [String]
  /// The query string, percent-encoded and without the question mark.
  package let query: String
  /// The HTTP body; empty if there is none.
  package let body: Data
  package private(set) var contentType: String = "application/json"

  package init(path: [String] = [], query: String = "", body: Data = Data()) {
    self.path = path
    self.query = query
    self.body = body
  }

  package init(path: [String] = [], json value: some Encodable) throws {
    self.init(path: path, body: try JSONCoding.compact(value))
  }

  package init(path: [String] = [], form: [(name: String, value: String)]) {
    self.init(path: path, body: Data(FormParameters(form).encoded.utf8))
    contentType = FormParameters.contentType
  }

  /// Decodes the body, rejecting unknown fields.
  package func json<Body: StrictRequest>(_ type: Body.Type) throws(RequestValidationError) -> Body {
    try RequestDecoder.decode(type, from: body)
  }

  /// Returns the parameters of the body and then of the query, rejecting unknown names.
  fileprivate func form(accepting names: [String]) throws(RequestValidationError) -> FormParameters
  {
    let accepted: String = "\(names.joined(separator: " and ")), as the fields of a form"
    guard let text = String(validating: body, as: UTF8.self),
      let inBody = FormParameters(encoded: text), let inQuery = FormParameters(encoded: query)
    else { throw RequestValidationError("the parameters cannot be read", accepted: accepted) }
    let form = FormParameters(inBody.pairs + inQuery.pairs)
    for pair in form.pairs where !names.contains(pair.name) {
      let name: String = TerminalSanitiser.line(String(pair.name.prefix(64)))
      throw RequestValidationError(
        "there is no parameter '\(name)'", field: name, accepted: accepted)
    }
    return form
  }
}

/// How the client writes the input of an `APIRequest`, and how the server parses and validates it.
package struct APIRequestCodec<Input>: Sendable {
  /// The keys of the JSON body.
  let fields: [String]
  /// The names of the query or form parameters.
  let parameters: [String]
  package let encode: @Sendable (Input) throws -> RequestParts
  /// Parses a request. A `RequestValidationError` or an `ErrorReport` results in status 400.
  package let decode: @Sendable (RequestParts) throws -> Input

  package init(
    fields: [String] = [], parameters: [String] = [],
    encode: @escaping @Sendable (Input) throws -> RequestParts,
    decode: @escaping @Sendable (RequestParts) throws -> Input
  ) {
    self.fields = fields
    self.parameters = parameters
    self.encode = encode
    self.decode = decode
  }

  /// Adds form parameters, which are parsed after this format's input.
  package func form<Combined>(
    _ names: [String], encode: @escaping @Sendable (Combined) throws -> RequestParts,
    decode combine: @escaping @Sendable (Input, FormParameters) throws -> Combined
  ) -> APIRequestCodec<Combined> {
    APIRequestCodec<Combined>(
      parameters: names, encode: encode,
      decode: { try combine(decode($0), $0.form(accepting: names)) })
  }

  /// Adds form parameters, which the handler interprets.
  package func form(_ names: [String]) -> APIRequestCodec<(Input, FormParameters)> {
    form(
      names, encode: { RequestParts(path: try encode($0.0).path, form: $0.1.pairs) },
      decode: { ($0, $1) })
  }

  /// Accepts form parameters that have no effect, and rejects all others.
  package func ignoring(_ names: [String]) -> Self {
    form(names, encode: encode, decode: { input, _ in input })
  }
}

extension APIRequestCodec<Void> {
  package static var empty: Self { Self(encode: { _ in RequestParts() }, decode: { _ in }) }
}

extension APIRequestCodec<String> {
  /// The value of the path's only placeholder.
  package static var path: Self {
    Self(encode: { RequestParts(path: [$0]) }, decode: { $0.path[0] })
  }
}

extension APIRequestCodec<[String]> {
  /// The values of all placeholders, which the handler parses.
  package static var segments: Self {
    Self(encode: { RequestParts(path: $0) }, decode: { $0.path })
  }

  /// All values of one query parameter. Other parameters and a malformed query are ignored.
  package static func values(of name: String) -> Self {
    Self(
      parameters: [name],
      encode: { RequestParts(query: FormParameters($0.map { (name, $0) }).encoded) },
      decode: { FormParameters(encoded: $0.query)?.values(of: name) ?? [] })
  }
}

extension APIRequestCodec where Input: StrictRequest {
  /// A JSON body. The server calls `validate` before the handler.
  package static func json(validate: @escaping @Sendable (Input) throws -> Void = { _ in }) -> Self
  {
    Self(
      fields: Input.fields.map(\.name), encode: { try RequestParts(json: $0) },
      decode: { parts in
        let input: Input = try parts.json(Input.self)
        try validate(input)
        return input
      })
  }
}
