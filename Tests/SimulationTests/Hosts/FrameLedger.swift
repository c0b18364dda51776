// SPDX-License-Identifier: Apache-2.0

import Forwarding

/// What containers sent, and where it came to an end.
///
/// Workers keep books of their own, which `SimulatedEngine.problem` compares with what came and
/// left. So a frame that no station saw is among the drops of some worker, or was lost between
/// hosts.
struct FrameLedger {
  /// A frame from one container to another.
  struct Frame {
    let from: Int
    let to: Int
    let isAnswerWanted: Bool
    /// Times that it came to where it was sent.
    var arrivalCount = 0
    /// Times that it came to others, as floods do.
    var strayCount = 0
  }

  /// Those since the last `close`, by number.
  private(set) var frames: [Frame] = []
  /// The number of the first of them.
  private var first = 0
  /// What workers dropped that are gone.
  private(set) var pastDrops: UInt64 = 0
  /// Losses that were looked at.
  var settledLosses: UInt64 = 0

  /// Frames so far.
  var count: Int { first + frames.count }

  /// A frame is sent; returns its number.
  mutating func record(from source: Int, to destination: Int, isAnswerWanted: Bool) -> Int {
    frames.append(Frame(from: source, to: destination, isAnswerWanted: isAnswerWanted))
    return count - 1
  }

  /// A frame comes to a station, which may be the one it was sent to; returns it if it came there
  /// for the first time and an answer is wanted.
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

  /// The workers of a daemon that is gone keep no books any more.
  mutating func recordEnd(of engine: SimulatedEngine) { pastDrops += engine.drops.reduce(0, +) }

  /// All frames have come to their ends; begins anew, and returns them.
  mutating func close() -> [Frame] {
    defer {
      first += frames.count
      frames = []
    }
    return frames
  }
}
