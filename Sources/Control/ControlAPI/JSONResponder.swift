// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials
import Reports

/// A request as somebody sees it who has no need of HTTP.
package struct BufferedRequest: Sendable {
  /// The path, without parameters.
  package let path: String
  /// The whole body.
  package let body: [UInt8]

  /// Describes a request.
  package init(path: String, body: [UInt8]) {
    self.path = path
    self.body = body
  }
}

/// An answer whose body is JSON.
package struct JSONResponse: Sendable {
  /// The status code, such as 200.
  package let status: Int
  /// The whole body.
  package let body: Data

  /// Describes an answer.
  package init(_ status: Int, _ body: Data) {
    self.status = status
    self.body = body
  }
}

extension RequestHandler {
  /// Accepts bodies of up to 16 MiB, because Docker lists each published port.
  static func plain(
    path: String, _ answer: @escaping @Sendable (BufferedRequest) async -> JSONResponse
  ) -> Self {
    Self(bodyLengthMax: 16 << 20) { body in
      guard let body else { return APIResponse(status: 413, contentType: "application/json") }
      let plain: JSONResponse = await answer(BufferedRequest(path: path, body: Array(body)))
      return APIResponse(status: plain.status, contentType: "application/json", body: plain.body)
    }
  }
}
