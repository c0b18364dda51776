// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials

/// A JSON request body that rejects unknown fields.
package protocol StrictRequest: Codable, Sendable, Equatable {
  /// Each JSON key with a description of its valid values, in documentation order.
  static var fields: [(name: String, accepted: String)] { get }
}

extension StrictRequest {
  package static var fieldNames: String {
    fields.map(\.name).joined(separator: ", ")
  }

  /// Describes the valid values of a field, or lists all fields if `name` is unknown.
  package static func accepted(_ name: String) -> String {
    fields.first { $0.name == name }?.accepted ?? "only the fields \(fieldNames)"
  }

  /// Returns an error about a field, with the description of its valid values.
  package static func invalid(_ field: String, _ message: String) -> RequestValidationError {
    RequestValidationError(message, field: field, accepted: accepted(field))
  }

  /// Throws a `RequestValidationError` for the alphabetically first unknown key.
  ///
  /// `RequestDecoder` calls this for a whole body. A type that is also nested or stored calls it in
  /// its own `init(from:)`.
  package static func rejectUnknownFields(_ decoder: any Decoder) throws {
    guard !JSONCoding.isLenient(decoder) else { return }
    let known = Set(fields.map(\.name))
    let given = try decoder.container(keyedBy: AnyKey.self).allKeys.map(\.stringValue)
    guard let unknown = given.filter({ !known.contains($0) }).min() else { return }
    let name = String(unknown.prefix(64))
    throw RequestValidationError(
      "there is no field '\(name)'", field: name, accepted: "only the fields \(fieldNames)")
  }
}

extension KeyedDecodingContainer {
  /// Decodes an integer and names the field if it overflows. Foundation would report the whole body
  /// as corrupt.
  package func decodeNumber<Number: FixedWidthInteger & Decodable, Request: StrictRequest>(
    _ type: Number.Type, forKey key: Key, of request: Request.Type
  ) throws -> Number? {
    do {
      return try decodeIfPresent(type, forKey: key)
    } catch {
      let name = key.stringValue
      throw request.invalid(name, "invalid value for '\(name)'")
    }
  }
}

/// A JSON key of any name.
private struct AnyKey: CodingKey {
  let stringValue: String
  var intValue: Int? { nil }

  init(stringValue: String) {
    self.stringValue = stringValue
  }

  init?(intValue: Int) {
    nil
  }
}

/// Decodes request bodies, converting decoding failures to `RequestValidationError`.
enum RequestDecoder {
  private struct Body<Request: StrictRequest>: Decodable {
    let request: Request

    init(from decoder: any Decoder) throws {
      try Request.rejectUnknownFields(decoder)
      request = try Request(from: decoder)
    }
  }

  /// Rejects unknown fields, wrong types and trailing data.
  static func decode<Request: StrictRequest>(
    _ type: Request.Type, from body: Data
  ) throws(RequestValidationError) -> Request {
    do {
      return try JSONCoding.decode(Body<Request>.self, from: body).request
    } catch let error as RequestValidationError {
      throw error
    } catch let error as DecodingError {
      throw validationError(error, in: type)
    } catch {
      throw notAnObject(type)
    }
  }

  private static func validationError<Request: StrictRequest>(
    _ error: DecodingError, in type: Request.Type
  ) -> RequestValidationError {
    switch error {
    case .keyNotFound(let key, _):
      let name = key.stringValue
      return type.invalid(name, "the field '\(name)' is missing")
    case .typeMismatch(_, let context), .valueNotFound(_, let context),
      .dataCorrupted(let context):
      guard let name = context.codingPath.first?.stringValue else { return notAnObject(type) }
      let field = fieldName(context.codingPath)
      return RequestValidationError(
        "invalid value for '\(field)'", field: field, accepted: type.accepted(name))
    @unknown default:
      return notAnObject(type)
    }
  }

  private static func notAnObject<Request: StrictRequest>(
    _ type: Request.Type
  ) -> RequestValidationError {
    RequestValidationError(
      "the body is not a JSON object", accepted: "a JSON object with the fields \(type.fieldNames)")
  }

  /// Formats a coding path, like `addresses[1]`.
  private static func fieldName(_ path: [any CodingKey]) -> String {
    path.reduce(into: "") { name, key in
      if let index = key.intValue {
        name += "[\(index)]"
      } else {
        name += name.isEmpty ? key.stringValue : ".\(key.stringValue)"
      }
    }
  }
}
