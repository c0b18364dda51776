// SPDX-License-Identifier: Apache-2.0

import ControlClient
import FoundationEssentials
import Reports

/// Why something cannot be done, as whoever asked reads it.
struct PluginError: Error, Decodable {
  /// What went wrong, by the numbers of the specification.
  enum Code: Int {
    case version = 1
    case environment = 4
    case system = 5
    case unreadable = 6
    case configuration = 7
    case later = 11
    case unavailable = 50
    /// Unavailable, and containers that are there reach nobody.
    case cutOff = 51
    /// Weft's own: `weftd` refused.
    case refused = 100
    /// Weft's own: the container is not as it was left.
    case changed = 101
  }

  /// A `Code`, or that of another plugin.
  let code: Int
  var msg: String
  var details: String?

  init(_ code: Code, _ message: String) {
    self.code = code.rawValue
    msg = message
  }

  /// What `weftd` says, or that it does not.
  init(_ error: ControlClientError) {
    switch error {
    case .notRunning(let path):
      self.init(.later, "weftd does not answer on \(path): start it, or set the key \"socket\"")
    case .timedOut, .broken, .refused(status: 503, _): self.init(.later, "\(error)")
    case .unusablePath: self.init(.configuration, "socket: \(error)")
    default: self.init(.refused, "\(error)")
    }
  }

  private struct ErrorResponse: Encodable {
    let cniVersion: String
    let code: Int
    let msg: String
    let details: String?
  }

  /// The error on standard output.
  func answer(in version: String) -> String {
    // Runtimes decode both texts, and show or log them as they are.
    let answer = ErrorResponse(
      cniVersion: version, code: code, msg: TerminalSanitiser.line(msg),
      details: details.map(TerminalSanitiser.lines))
    return String(decoding: (try? JSONCoding.compact(answer)) ?? Data(), as: UTF8.self)
  }
}

/// Calls `weftd`.
func asking<Value>(
  _ body: () throws(ControlClientError) -> Value
) throws(PluginError) -> Value {
  do { return try body() } catch { throw PluginError(error) }
}
