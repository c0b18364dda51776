// SPDX-License-Identifier: Apache-2.0

import CLaboratory
import Glibc

/// The results of a series of pings.
package struct RoundTripTimes: Equatable, Sendable {
  package var sent = 0
  /// The round-trip times of the answered requests.
  package var nanoseconds: [Double] = []

  package var median: Double? { SampleStatistics(nanoseconds)?.median }

  /// Returns the RTT quantile for `share` (0 to 1), or nil if there were no replies.
  package func within(_ share: Double) -> Double? {
    let sorted = nanoseconds.sorted()
    guard !sorted.isEmpty else { return nil }
    return sorted[min(sorted.count - 1, Int(Double(sorted.count) * share))]
  }

  package static func query(
    _ socket: Int32, _ length: UInt32, pause: Double, period: Double = 0, seconds: Double,
    in run: ScenarioRun
  ) throws -> RoundTripTimes {
    var times = RoundTripTimes()
    let start: UInt64 = Stopwatch.now
    let end = start + UInt64(seconds * 1e9)
    while Stopwatch.now < end || times.sent < 16 {
      try run.check()
      let wait: Double = max(
        pause, Double(times.sent) * period - Double(Stopwatch.now - start) / 1e9)
      if wait > 0 { usleep(UInt32(wait * 1e6)) }
      times.sent += 1
      let time = claboratory_ping(socket, UInt64(times.sent), length)
      if time == -Int64(ETIMEDOUT) { continue }
      guard time >= 0 else { throw error("send", time) }
      times.nanoseconds.append(Double(time))
    }
    return times
  }

  /// Times one GET after another. One that times out counts with its wait, and ends the series.
  package static func queryRedis(
    _ socket: Int32, seconds: Double, in run: ScenarioRun
  ) throws -> RoundTripTimes {
    var times = RoundTripTimes()
    let end: UInt64 = Stopwatch.now + UInt64(seconds * 1e9)
    var result: Int32
    repeat {
      try run.check()
      let start: UInt64 = Stopwatch.now
      result = claboratory_redis_get(socket)
      guard result == 0 || result == -ETIMEDOUT else { throw error("GET", Int64(result)) }
      times.sent += 1
      times.nanoseconds.append(Double(Stopwatch.now - start))
    } while result == 0 && Stopwatch.now < end
    return times
  }

  package static func error(_ call: String, _ result: Int64) -> ScenarioError {
    ScenarioError(.failed, "round trip: \(call): errno \(-result)")
  }
}
