// SPDX-License-Identifier: Apache-2.0

/// Tells a part of the daemon that is stuck from one that is slow or short of processor time.
///
/// It compares successive samples and reads no clock, so a suspend cannot mislead it.
struct StallDetector {
  struct Sample {
    /// A count of the part's steps, which also rises while it is idle.
    var steps: UInt64
    /// The processor time of the thread that takes the current step, in nanoseconds.
    var runTime: UInt64 = 0
    /// Whether that thread runs or waits for a core. Only asked if the other values stand still.
    var isRunnable: () -> Bool
  }

  /// A step that has used so much processor time counts as an endless loop.
  static let stepNanosecondsMax: UInt64 = 5_000_000_000

  /// Each part's current step, with the processor time at the step's first and latest sample.
  private var seen: [String: (steps: UInt64, first: UInt64, last: UInt64)] = [:]

  /// Returns the names of the parts that have been stuck since the last call.
  mutating func stuckParts(among samples: [String: Sample]) -> [String] {
    let before = exchange(&seen, with: samples.mapValues { ($0.steps, $0.runTime, $0.runTime) })
    var stuck: [String] = []
    for (name, new) in samples {
      guard let old = before[name], old.steps == new.steps, old.last <= new.runTime else {
        continue
      }
      seen[name]?.first = old.first
      let isLooping: Bool = new.runTime - old.first >= Self.stepNanosecondsMax
      if isLooping || new.runTime == old.last && !new.isRunnable() { stuck.append(name) }
    }
    return stuck.sorted()
  }
}
