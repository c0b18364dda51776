// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import FoundationEssentials

/// A CNI error result.
struct PluginError: Error, Decodable {
  /// The error codes of the CNI specification; 100 and above are Weft's own.
  enum Code: Int {
    /// The CNI version is not supported.
    case version = 1
    /// A `CNI_*` environment variable is missing or invalid.
    case environment = 4
    /// An I/O operation failed.
    case system = 5
    /// JSON could not be decoded or encoded.
    case unreadable = 6
    case configuration = 7
    /// A transient failure; the runtime should retry.
    case later = 11
    case unavailable = 50
    /// The plugin is unavailable and existing containers may have lost connectivity.
    case cutOff = 51
    /// weftd rejected the request.
    case refused = 100
    /// `CHECK` found that the container's networking has changed.
    case changed = 101
  }

  /// A `Code`, or a delegated plugin's error code.
  let code: Int
  var msg: String
  var details: String?

  init(_ code: Code, _ message: String) {
    self.code = code.rawValue
    msg = message
  }

  /// Maps an API failure to a CNI error.
  init(_ error: APIClientError) {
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

  /// Returns the error's JSON for standard output.
  func answer(in version: String) -> String {
    // Sanitise both strings, because runtimes display and log them verbatim.
    let answer = ErrorResponse(
      cniVersion: version, code: code, msg: TerminalSanitiser.line(msg),
      details: details.map(TerminalSanitiser.lines))
    return String(decoding: (try? JSONCoding.compact(answer)) ?? Data(), as: UTF8.self)
  }
}
