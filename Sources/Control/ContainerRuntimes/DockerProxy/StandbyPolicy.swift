// SPDX-License-Identifier: Apache-2.0

/// Decides how `PluginStandby` answers Docker's calls to Weft's drivers.
struct StandbyPolicy {
  enum Answer: Equatable {
    case acknowledge, refuse
    /// Has Docker repeat the call on a new connection, which reaches weftd.
    case redirect

    func response(to path: String) -> [UInt8] {
      let (status, body): (String, String) =
        switch self {
        case .acknowledge: ("200 OK", "{}")
        case .redirect: ("307 Temporary Redirect\r\nLocation: \(path)", "")
        case .refuse:
          ("503 Service Unavailable", #"{"Err":"weftd: not running; run 'weft start'"}"#)
        }
      let fields: String = "Connection: close\r\nContent-Length: \(body.utf8.count)"
      return Array("HTTP/1.1 \(status)\r\n\(fields)\r\n\r\n\(body)".utf8)
    }
  }

  enum Daemon { case absent, starting, listening }

  /// As long as Docker itself waits for an absent driver.
  static let holdTime: Duration = .seconds(15)
  /// A starting weftd may wait indefinitely, for its interface.
  private static let teardownHoldTime: Duration = .seconds(2)
  /// The calls of a container that stops. weftd finds out by itself what they would have told it.
  private static let teardownCalls: Set<String> = [
    "/NetworkDriver.Leave", "/NetworkDriver.DeleteEndpoint", "/IpamDriver.ReleaseAddress",
    "/NetworkDriver.RevokeExternalConnectivity", "/NetworkDriver.ProgramExternalConnectivity",
  ]

  private var lastRefusal: Duration?

  /// Returns nil while the call is to wait for weftd.
  mutating func answer(
    _ path: String, since arrival: Duration, at now: Duration, daemon: Daemon
  ) -> Answer? {
    guard daemon != .listening else { return .redirect }
    if Self.teardownCalls.contains(path) {
      return daemon == .absent || now - arrival >= Self.teardownHoldTime ? .acknowledge : nil
    }
    let isOverdue: Bool = now - arrival >= Self.holdTime
    // A starting Docker makes many calls in a row, of which only the first has to wait.
    let isInSeries: Bool = lastRefusal.map { now - $0 < Self.holdTime } ?? false
    guard isOverdue || isInSeries && daemon == .absent else { return nil }
    lastRefusal = now
    return .refuse
  }
}
