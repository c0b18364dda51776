// SPDX-License-Identifier: Apache-2.0

import APICore
import FoundationEssentials
import NIOHTTP1

/// How to answer one HTTP request; chosen from its head, before the body is read.
struct RequestHandler: Sendable {
  /// Added to the response.
  var headers: HTTPHeaders = [:]
  /// In bytes; nil to respond at once and discard the body.
  var bodyLengthMax: Int?
  /// Whether `respond` is cancelled when the client disconnects or the server stops.
  var isCancellable: Bool = false
  /// The body is nil if it was too long or discarded. An error results in status 500.
  let respond: @Sendable (_ body: Data?) async throws -> APIResponse

  static func text(_ text: String, status: Int, headers: HTTPHeaders = [:]) -> Self {
    Self(headers: headers) { _ in .text(text, status: status) }
  }
}

extension HTTPRequestHead {
  /// The path of a target in origin form or absolute form (RFC 9112, section 3.2).
  var path: String {
    let target: Substring = uri.prefix { $0 != "?" }
    guard target.first != "/", let scheme = target.firstRange(of: "://") else {
      return String(target)
    }
    return "/" + target[scheme.upperBound...].drop { $0 != "/" }.dropFirst()
  }

  var query: String { String(uri.drop { $0 != "?" }.dropFirst().prefix { $0 != "#" }) }

  /// The `Host` header in lower case, without the port.
  var host: String? { headers.first(name: "Host")?.prefix { $0 != ":" }.lowercased() }

  /// All values of a header as one list (RFC 9110, section 5.3).
  func header(_ name: String) -> String? {
    headers.contains(name: name) ? headers[name].joined(separator: ", ") : nil
  }
}
