// SPDX-License-Identifier: Apache-2.0

import CLaboratory
import Foundation
import Glibc
import Workloads

/// CPU time since boot, summed over all cores, from `/proc/stat`.
struct ProcessorTimes: Equatable, Sendable {
  /// User (including guest), nice, system, IRQ and softirq time.
  let busySeconds: Double
  /// Idle and iowait time.
  let idleSeconds: Double
  /// Hypervisor steal time.
  let stolenSeconds: Double

  /// Parses the `cpu` line of `/proc/stat`. Returns nil if it is malformed or `ticksPerSecond` is
  /// not positive.
  init?(stat: String, ticksPerSecond: Double) {
    // The file can be long, and only the first line is needed.
    guard let line = stat.prefix(512).split(separator: "\n").first, ticksPerSecond > 0 else {
      return nil
    }
    let words = line.split(separator: " ")
    guard words.first == "cpu", words.count >= 9 else { return nil }
    let ticks = words.dropFirst().prefix(8).compactMap { UInt64($0).map { Double($0) } }
    guard ticks.count == 8 else { return nil }
    let (user, nice, system, idle) = (ticks[0], ticks[1], ticks[2], ticks[3])
    let (wait, interrupt, softirq, steal) = (ticks[4], ticks[5], ticks[6], ticks[7])
    busySeconds = (user + nice + system + interrupt + softirq) / ticksPerSecond
    idleSeconds = (idle + wait) / ticksPerSecond
    stolenSeconds = steal / ticksPerSecond
  }

  private init(busy: Double, idle: Double, stolen: Double) {
    busySeconds = busy
    idleSeconds = idle
    stolenSeconds = stolen
  }

  /// Reads the current times of all cores or of one, if available.
  static func now(core: Int? = nil) -> ProcessorTimes? {
    guard let bytes = FileManager.default.contents(atPath: "/proc/stat") else { return nil }
    var stat = String(decoding: bytes, as: UTF8.self)
    if let core {
      guard let title = stat.firstRange(of: "\ncpu\(core) ") else { return nil }
      stat = "cpu " + stat[title.upperBound...]
    }
    return ProcessorTimes(stat: stat, ticksPerSecond: Double(sysconf(Int32(_SC_CLK_TCK))))
  }

  /// Returns the difference from an earlier reading, clamped at zero.
  func since(_ earlier: ProcessorTimes) -> ProcessorTimes {
    ProcessorTimes(
      busy: max(0, busySeconds - earlier.busySeconds),
      idle: max(0, idleSeconds - earlier.idleSeconds),
      stolen: max(0, stolenSeconds - earlier.stolenSeconds))
  }

  /// Steal time as a fraction of the total.
  var stolenShare: Double {
    let all = busySeconds + idleSeconds + stolenSeconds
    return all > 0 ? stolenSeconds / all : 0
  }
}

/// Measures the actual CPU frequency, which turbo modes and virtual machines obscure.
enum CPUFrequencyProbe {
  /// Times chains of dependent one-cycle additions and returns the best rate.
  static func gigahertz() -> Double {
    let rates: [Double] = (0..<20).map { _ in
      let start: UInt64 = Stopwatch.now
      let cycles: UInt64 = cprobe_spend_cycles(1_000_000)
      return Double(cycles) / Double(max(1, Stopwatch.now - start))
    }
    return rates.max() ?? 0
  }
}
