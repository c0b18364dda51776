// SPDX-License-Identifier: Apache-2.0

import CLaboratory
import Inet

/// The MAC table contents and lookup sequence shared by Weft and the C baseline.
package struct LookupWorkload: Sendable {
  /// Distinct, nonzero MAC addresses.
  let stations: [MACAddress]
  /// The lookup sequence, as indices into `stations`.
  let wanted: [Int]

  /// Lookups per pass.
  static let wantedCount = Int(CPROBE_WANTED)

  /// Generates random addresses and a uniformly random lookup sequence.
  package init(entries: Int, seed: UInt64) {
    var random = SeededRandom(seed: seed)
    var known: Set<UInt64> = []
    var stations: [MACAddress] = []
    while stations.count < entries {
      // Make the address unicast and nonzero.
      let bits = random.next() & 0xFEFF_FFFF_FFFF | 1
      if known.insert(bits).inserted { stations.append(MACAddress(bits: bits)) }
    }
    self.stations = stations
    wanted = (0..<LookupWorkload.wantedCount).map { _ in random.number(below: entries) }
  }
}

/// The `c-probe` baseline: a minimal hash table in C.
package final class CTableBaseline {
  package static let name = "c-probe"
  /// Frames in one pass of `writeHeaders()`.
  package static let frameCount = Int(CPROBE_FRAMES)

  private let handle: UInt64
  private let expected: UInt64
  private let expectedOfFrames: UInt64

  package init(_ workload: LookupWorkload) throws {
    handle = cprobe_make(UInt64(workload.stations.count))
    guard handle != 0 else {
      throw ScenarioError(.unavailable, "there is no memory for \(workload.stations.count) entries")
    }
    for (number, mac) in workload.stations.enumerated() {
      cprobe_put(handle, mac.bits, CTableBaseline.value(number))
    }
    for (place, number) in workload.wanted.enumerated() {
      cprobe_want(handle, UInt64(place), workload.stations[number].bits)
    }
    expected = workload.wanted.reduce(0) { $0 + CTableBaseline.value($1) }
    expectedOfFrames = workload.wanted.prefix(CTableBaseline.frameCount).reduce(0) {
      $0 + CTableBaseline.value($1)
    }
  }

  deinit {
    if handle != 0 { cprobe_free(handle) }
  }

  /// Repeats the lookup sequence for `seconds` and returns the median pass.
  package func lookUp(seconds: Double, in run: ScenarioRun) throws -> Sample {
    try MedianTimer.measure(seconds: seconds, items: LookupWorkload.wantedCount, in: run) {
      guard cprobe_look_up(handle) == expected else { throw CTableBaseline.isWrong }
    }
  }

  /// Repeats lookup and encapsulation of all frames for `seconds` and returns the median pass.
  package func writeHeaders(seconds: Double, in run: ScenarioRun) throws -> Sample {
    try MedianTimer.measure(seconds: seconds, items: CTableBaseline.frameCount, in: run) {
      guard cprobe_write_headers(handle) == expectedOfFrames else { throw CTableBaseline.isWrong }
    }
  }

  private static func value(_ number: Int) -> UInt64 { UInt64(number & 63) }

  private static let isWrong = ScenarioError(
    .failed, "the C probe returned a wrong value; this is a bug")
}

/// Times repeated passes of a workload. Passes are much shorter than a time slice, so their median
/// excludes preemption.
enum MedianTimer {
  /// Runs `pass`, which processes `items`, for a total of `seconds`. `prepare` runs untimed before
  /// each.
  static func measure(
    seconds: Double, items: Int, in run: ScenarioRun, prepare: () throws -> Void = {},
    pass: () throws -> Void
  ) throws -> Sample {
    let wanted = UInt64(seconds * 1e9)
    var spent: UInt64 = 0
    var times: [UInt64] = []
    repeat {
      try run.check()
      try prepare()
      let started = Stopwatch.now
      try pass()
      let took = Stopwatch.now - started
      spent += took
      times.append(took)
    } while spent < wanted
    times.sort()
    return Sample(frames: items, seconds: Double(times[times.count / 2]) / 1e9)
  }
}
