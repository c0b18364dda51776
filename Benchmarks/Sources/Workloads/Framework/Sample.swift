// SPDX-License-Identifier: Apache-2.0

/// One measurement of Weft or of a competitor.
package struct Sample: Equatable, Sendable {
  /// The number of frames delivered, or of bytes or requests, depending on the unit.
  package var frames: Int
  package var seconds: Double
  /// Machine-wide CPU time, if measured.
  var cpuSeconds: Double?
  /// The fraction of idle worker iterations. Nil for competitors.
  package var idleShare: Double?
  /// The forwarding core's busy time, if known.
  package var busySeconds: Double?
  /// Frames processed by the forwarding core, if different from `frames`.
  package var forwarded: Int?
  /// Frames sent by the generator, if recorded.
  package var offered: Int?
  /// Frames delivered, including those still in flight when the sample ended.
  package var delivered: Int?
  /// The result to compare, if it is not the rate.
  package var value: Double?
  /// Frames neither delivered nor counted as dropped.
  package var lost: Int
  /// A description of where frames were dropped.
  package var drops: String?

  package init(
    frames: Int, seconds: Double, cpuSeconds: Double? = nil, idleShare: Double? = nil,
    lost: Int = 0
  ) {
    self.frames = frames
    self.seconds = seconds
    self.cpuSeconds = cpuSeconds
    self.idleShare = idleShare
    self.lost = lost
  }

  package init(value: Double) {
    self.init(frames: 0, seconds: 0)
    self.value = value
  }

  /// Frames per second.
  package var rate: Double { seconds > 0 ? Double(frames) / seconds : 0 }

  /// Forwarding core nanoseconds per frame, if known.
  package var busyPerFrame: Double? {
    let frames = forwarded ?? frames
    return busySeconds.flatMap { frames > 0 ? $0 * 1e9 / Double(frames) : nil }
  }

  /// Frames per CPU second, if measured.
  package var perCPUSecond: Double? { cpuSeconds.flatMap { $0 > 0 ? Double(frames) / $0 : nil } }
}

/// The median and range of a set of values.
package struct SampleStatistics: Equatable, Sendable {
  package let median: Double
  package let min: Double
  package let max: Double
  package let count: Int

  /// Returns nil if there are no values or any is not finite.
  package init?(_ figures: [Double]) {
    let sorted = figures.sorted()
    guard let first = sorted.first, let last = sorted.last, figures.allSatisfy(\.isFinite) else {
      return nil
    }
    let middle = sorted.count / 2
    median =
      sorted.count % 2 == 1 ? sorted[middle] : (sorted[middle - 1] + sorted[middle]) / 2
    min = first
    max = last
    count = sorted.count
  }
}
