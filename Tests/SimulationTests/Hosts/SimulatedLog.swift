// SPDX-License-Identifier: Apache-2.0

import Logging
import Mesh

/// The simulation's virtual clock.
final class WorldClock: @unchecked Sendable {
  var now = MeshInstant(nanoseconds: 1_000_000_000)
  /// Wall clock offsets in seconds, by host.
  var skews: [Int: Int] = [:]

  /// Returns the host's Unix time.
  func timeOfDay(on host: Int) -> Int { 1_700_000_000 + skews[host, default: 0] + Int(seconds) }

  /// Seconds since the simulation started.
  var seconds: Double { Double(now.nanoseconds) / 1e9 - 1 }
}

/// The combined log of all simulated daemons.
final class SimulatedLog: @unchecked Sendable {
  private static let lineCountMax = 200

  private let clock: WorldClock
  private var lines: [String] = []
  private(set) var firstError: String?
  /// By host.
  fileprivate(set) var lineCounts: [Int: Int] = [:]

  /// Hosts that are expected to log errors.
  var excused: Set<Int> = []

  init(_ clock: WorldClock) { self.clock = clock }

  var text: String { lines.joined(separator: "\n") }

  func record(_ line: String, isError: Bool = false) {
    let line = "\(clock.seconds) \(line)"
    if isError, firstError == nil { firstError = line }
    if lines.count == Self.lineCountMax { lines.removeFirst(Self.lineCountMax / 2) }
    lines.append(line)
  }

  struct Handler: LogHandler {
    let log: SimulatedLog
    let host: Int
    var metadata: Logger.Metadata = [:]
    var logLevel = Logger.Level.info

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
      get { metadata[key] }
      set { metadata[key] = newValue }
    }

    func log(event: LogEvent) {
      let details = (event.metadata ?? [:]).sorted { $0.key < $1.key }
        .map { " \($0.key)=\($0.value)" }.joined()
      log.lineCounts[host, default: 0] += 1
      log.record(
        "host \(host): \(event.level) \(event.message)\(details)",
        isError: event.level >= .error && !log.excused.contains(host))
    }
  }
}
