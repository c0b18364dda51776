// SPDX-License-Identifier: Apache-2.0

import APICore
package import FoundationEssentials
import HTTPServer

/// An HTTP request reduced to its path (without the query) and complete body.
package struct BufferedRequest: Sendable {
  package let path: String
  package let body: [UInt8]

  package init(path: String, body: [UInt8]) {
    self.path = path
    self.body = body
  }
}

/// An HTTP status code with a JSON body.
package struct JSONResponse: Sendable {
  package let status: Int
  package let body: Data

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
