// SPDX-License-Identifier: Apache-2.0

import APICore
import FoundationEssentials

/// An error that the proxy returns to a Docker client.
package struct ProxyError: Error {
  /// The HTTP status code.
  let status: Int
  /// Docker clients show this message verbatim.
  package let message: String

  init(_ status: Int, _ message: String) {
    self.status = status
    self.message = message
  }

  /// The HTTP response, in Docker's error format and with `Connection: close`.
  var answer: [UInt8] {
    let body: Data = (try? JSONCoding.compact(["message": "weft: \(message)"])) ?? Data()
    let head: String =
      "HTTP/1.1 \(status) Refused\r\nContent-Type: application/json\r\nConnection: close\r\n"
      + "Content-Length: \(body.count)\r\n\r\n"
    return Array(head.utf8) + body
  }
}
