// SPDX-License-Identifier: Apache-2.0

import CProbe

/// How fast the processor really runs, which turbo and virtual machines hide.
enum ProcessorClock {
  /// Cycles in a nanosecond: the best of a few chains of additions, of which each takes one cycle.
  static func gigahertz() -> Double {
    let rates: [Double] = (0..<20).map { _ in
      let start: UInt64 = Stopwatch.now
      let cycles: UInt64 = cprobe_spend_cycles(1_000_000)
      return Double(cycles) / Double(max(1, Stopwatch.now - start))
    }
    return rates.max() ?? 0
  }
}
