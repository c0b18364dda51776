// SPDX-License-Identifier: Apache-2.0

internal import CCounting
internal import Glibc

/// Runs a workload repeatedly and measures its instruction count or time.
///
/// Proof of safety: callgrind copies the name, and `clock_gettime` writes one local value.
struct Meter {
  enum Quantity {
    /// Machine instructions; callgrind counts them and writes them to a file.
    case instructions
    /// Wall-clock time, which depends on the machine and its load.
    case time
  }

  /// The workload failed its `isAsExpected` check.
  struct Unexpected: Error, CustomStringConvertible {
    let description = "a run left a state that it should not; see isAsExpected of its workload"
  }

  /// The number of unmeasured runs needed for rings and buffers to reach a steady state.
  static var warmUpCount: Int { 32 }

  private let quantity: Quantity
  private let name: String

  init(_ quantity: Quantity, name: String) {
    self.quantity = quantity
    self.name = name
  }

  /// Measures `work`, which processes `items` per run. Returns the number of items counted, or the
  /// time per item.
  func measure<Work: Workload & ~Copyable>(_ work: inout Work, items: Int) throws -> String {
    for _ in 0..<Meter.warmUpCount {
      work.prepare()
      perform(&work)
    }
    guard work.isAsExpected else { throw Unexpected() }
    switch quantity {
    case .instructions: return count(&work, items: items)
    case .time: return time(&work, items: items)
    }
  }

  /// Counts instructions over enough runs to amortise one-time costs.
  private func count<Work: Workload & ~Copyable>(_ work: inout Work, items: Int) -> String {
    let runs = max(32, 1024 / items)
    ccounting_watch()
    for _ in 0..<runs {
      work.prepare()
      ccounting_toggle()
      perform(&work)
      ccounting_toggle()
    }
    unsafe ccounting_report(name)
    return "\(runs * items)"
  }

  /// Returns the median time per item over 11 rounds.
  private func time<Work: Workload & ~Copyable>(_ work: inout Work, items: Int) -> String {
    let runs = max(256, 65_536 / items)
    var rounds: [Double] = []
    for _ in 0..<11 {
      var nanoseconds: Int64 = 0
      for _ in 0..<runs {
        work.prepare()
        let start = Meter.now()
        perform(&work)
        nanoseconds += Meter.now() - start
      }
      rounds.append(Double(nanoseconds) / Double(runs * items))
    }
    let median = rounds.sorted()[rounds.count / 2]
    return "\(Meter.rounded(median)) ns, \(Meter.rounded(1000 / median)) million a second"
  }

  /// Not inlined, so that the compiler cannot move work out of the measured region.
  @inline(never)
  private func perform<Work: Workload & ~Copyable>(_ work: inout Work) { work.run() }

  private static func now() -> Int64 {
    var time = timespec()
    unsafe clock_gettime(CLOCK_MONOTONIC, &time)
    return Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec)
  }

  private static func rounded(_ number: Double) -> Double { (number * 10).rounded() / 10 }
}
