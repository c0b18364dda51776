// SPDX-License-Identifier: Apache-2.0

import Forwarding

/// Tracks the delivery of frames sent by containers.
///
/// `SimulatedEngine.problem` verifies the workers' own accounting, so an undelivered frame must be
/// a counted drop or an underlay loss.
struct FrameLedger {
  struct Frame {
    let from: Int
    let to: Int
    let isAnswerWanted: Bool
    /// Deliveries to the destination.
    var arrivalCount = 0
    /// Deliveries elsewhere, as by flooding.
    var strayCount = 0
  }

  /// Frames since the last `close`, in ID order.
  private(set) var frames: [Frame] = []
  /// The ID of `frames[0]`.
  private var first = 0
  /// Drops by the workers of terminated daemons.
  private(set) var pastDrops: UInt64 = 0
  /// Losses already accounted for.
  var settledLosses: UInt64 = 0

  var count: Int { first + frames.count }

  /// Records a sent frame and returns its ID.
  mutating func record(from source: Int, to destination: Int, isAnswerWanted: Bool) -> Int {
    frames.append(Frame(from: source, to: destination, isAnswerWanted: isAnswerWanted))
    return count - 1
  }

  /// Records a delivery; `exists` means that it reached its destination. Returns the frame if a
  /// reply is now due.
  mutating func recordArrival(_ number: Int, exists: Bool) -> Frame? {
    let place = number - first
    guard frames.indices.contains(place) else { return nil }
    guard exists else {
      frames[place].strayCount += 1
      return nil
    }
    frames[place].arrivalCount += 1
    return frames[place].isAnswerWanted && frames[place].arrivalCount == 1 ? frames[place] : nil
  }

  /// Preserves a terminated daemon's drop count.
  mutating func recordEnd(of engine: SimulatedEngine) { pastDrops += engine.drops.reduce(0, +) }

  /// Returns and clears the frames. Call when none are in flight.
  mutating func close() -> [Frame] {
    defer {
      first += frames.count
      frames = []
    }
    return frames
  }
}
