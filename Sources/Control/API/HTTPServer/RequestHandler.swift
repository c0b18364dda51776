// SPDX-License-Identifier: Apache-2.0

package import APICore
package import FoundationEssentials
package import NIOHTTP1

/// How to answer one HTTP request; chosen from its head, before the body is read.
package struct RequestHandler: Sendable {
  /// Added to the response.
  package var headers: HTTPHeaders
  /// The maximum request body size in bytes; nil to respond at once and discard the body.
  var bodyLengthMax: Int?
  /// Whether `respond` is cancelled when the client disconnects or the server stops.
  var isCancellable: Bool
  /// Handles the request. The body is nil if too long or discarded. Errors result in status 500.
  package let respond: @Sendable (_ body: Data?) async throws -> APIResponse
  /// Supplies the body in chunks, in place of `respond`. The connection ends with the last chunk.
  var stream: (@Sendable () async -> AsyncStream<Data>)?

  package init(
    headers: HTTPHeaders = [:], bodyLengthMax: Int? = nil, isCancellable: Bool = false,
    respond: @escaping @Sendable (_ body: Data?) async throws -> APIResponse
  ) {
    (self.headers, self.bodyLengthMax) = (headers, bodyLengthMax)
    (self.isCancellable, self.respond) = (isCancellable, respond)
  }

  /// Responds with status 200 and each chunk as it comes, until the client or the server leaves.
  package static func streaming(
    headers: HTTPHeaders, _ chunks: @escaping @Sendable () async -> AsyncStream<Data>
  ) -> Self {
    // Input that waits unread would hide the client's departure, so the body is read.
    var handler = Self(headers: headers, bodyLengthMax: 0, isCancellable: true) { _ in .noContent }
    handler.stream = chunks
    return handler
  }

  package static func text(_ text: String, status: Int, headers: HTTPHeaders = [:]) -> Self {
    Self(headers: headers) { _ in .text(text, status: status) }
  }
}

extension HTTPRequestHead {
  /// The path of a target in origin form or absolute form (RFC 9112, section 3.2).
  package var path: String {
    let target: Substring = uri.prefix { $0 != "?" }
    guard target.first != "/", let scheme = target.firstRange(of: "://") else {
      return String(target)
    }
    return "/" + target[scheme.upperBound...].drop { $0 != "/" }.dropFirst()
  }

  package var query: String { String(uri.drop { $0 != "?" }.dropFirst().prefix { $0 != "#" }) }

  /// The `Host` header in lower case, without the port.
  package var host: String? { headers.first(name: "Host")?.prefix { $0 != ":" }.lowercased() }

  /// All values of a header as one list (RFC 9110, section 5.3).
  package func header(_ name: String) -> String? {
    headers.contains(name: name) ? headers[name].joined(separator: ", ") : nil
  }
}
