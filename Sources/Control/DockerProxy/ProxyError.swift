// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Reports

/// Why the proxy does not do what a client asks.
package struct ProxyError: Error {
  /// That of HTTP.
  let status: Int
  /// A sentence, which Docker's clients show as it is.
  package let message: String

  init(_ status: Int, _ message: String) {
    self.status = status
    self.message = message
  }

  /// In the form of Docker's own errors; the connection ends after it.
  var answer: [UInt8] {
    let body: Data = (try? JSONCoding.compact(["message": "weft: \(message)"])) ?? Data()
    let head: String =
      "HTTP/1.1 \(status) Refused\r\nContent-Type: application/json\r\nConnection: close\r\n"
      + "Content-Length: \(body.count)\r\n\r\n"
    return Array(head.utf8) + body
  }
}
