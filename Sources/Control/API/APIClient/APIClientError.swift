// SPDX-License-Identifier: Apache-2.0

package import APICore

/// A failed request to weftd.
package enum APIClientError: Error, Equatable, Sendable, CustomStringConvertible {
  /// The socket does not exist or has no listener.
  case notRunning(path: String)
  case permissionDenied(path: String)
  /// The path is empty, too long or contains a NUL byte.
  case unusablePath(String)
  case timedOut(path: String, seconds: Int64)
  /// The daemon returned an error response.
  case refused(status: UInt, ErrorReport)
  /// The connection failed or the response was malformed.
  case broken(path: String, reason: String)

  package static func notRunningMessage(_ path: String, advice: String) -> String {
    "weftd does not answer on \(path): \(advice), or give --socket or WEFT_SOCKET"
  }

  package var description: String {
    switch self {
    case .notRunning(let path):
      Self.notRunningMessage(path, advice: "start Weft on this host")
    case .permissionDenied(let path):
      "no permission to open \(path): run as root"
    case .unusablePath(let path):
      "'\(path)' cannot be a socket: give a path of at most \(APIClient.pathLengthMax) bytes"
    case .timedOut(let path, let seconds):
      "weftd on \(path) did not answer within \(seconds) s"
    case .refused(_, let report):
      report.accepted.map { "\(report.error): give \($0)" } ?? report.error
    case .broken(let path, let reason):
      "the request to weftd on \(path) failed: \(reason)"
    }
  }
}
