// SPDX-License-Identifier: Apache-2.0

import APICore
import DockerClient
import FoundationEssentials

extension DockerError {
  /// The HTTP response, in Docker's error format and with `Connection: close`.
  var response: [UInt8] {
    let body: Data = (try? JSONCoding.compact(["message": "weft: \(message)"])) ?? Data()
    let head: String =
      "HTTP/1.1 \(status) Refused\r\nContent-Type: application/json\r\nConnection: close\r\n"
      + "Content-Length: \(body.count)\r\n\r\n"
    return Array(head.utf8) + body
  }
}
