// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Telemetry

/// Drops, truncates, corrupts, duplicates and reorders a queue's frames before the first stage.
///
/// Because of duplicates, one input batch can yield several output batches. A reordered frame is
/// held until one to eight later frames have passed, or for `idleIterationsMax` idle iterations. At
/// most eight frames are delayed at once, so at most 16 are held including due frames and a
/// duplicate.
struct FaultInjector: BitwiseCopyable {
  /// A frame held back for reordering.
  private struct DelayedFrame: BitwiseCopyable {
    var frame: Frame
    /// The number of frames that must still arrive before this one is released.
    var arrivals: UInt32
  }

  private var settings: FaultInjectionRates
  private var random: FaultRandomGenerator
  private var arrived = [64 of Frame](repeating: Frame(address: 0, length: 0))
  private var arrivedCount = 0
  /// The index of the next unprocessed frame in `arrived`.
  private var next = 0
  /// The delayed frames, in arrival order. Only the first `heldCount` entries are valid.
  private var waiting = [16 of DelayedFrame](
    repeating: DelayedFrame(frame: Frame(address: 0, length: 0), arrivals: 0))
  private(set) var heldCount = 0
  private var emptyPollCount = 0

  /// The maximum reordering distance in frames.
  static var reorderDistanceMax: UInt32 { 8 }
  /// Idle iterations after which held frames are released.
  static var idleIterationsMax: Int { 256 }

  init(_ settings: FaultInjectionRates) {
    self.settings = settings
    random = FaultRandomGenerator(seed: settings.seed)
  }

  /// Whether faults are disabled and no frames are held.
  var isDone: Bool { settings.isNone && heldCount == 0 }

  /// Applies new settings and reseeds the generator. Held frames are kept.
  mutating func change(to settings: FaultInjectionRates) {
    self.settings = settings
    random = FaultRandomGenerator(seed: settings.seed)
  }

  /// Takes all frames out of a batch, which may be empty.
  mutating func take(_ batch: inout Batch) {
    arrived = batch.frames
    arrivedCount = batch.count
    next = 0
    batch.count = 0
    emptyPollCount = arrivedCount == 0 ? emptyPollCount &+ 1 : 0
    guard emptyPollCount >= FaultInjector.idleIterationsMax || settings.isNone else { return }
    for index in 0..<heldCount { waiting[index].arrivals = 0 }
  }

  /// Fills the batch with the next output frames. Call repeatedly until it returns false.
  mutating func fill(
    _ batch: inout Batch, memory: inout FrameMemory, counters: CounterBlock
  ) -> Bool {
    batch.count = 0
    while batch.count < Batch.capacity {
      if let frame = takeDue() {
        batch.append(frame)
      } else if next < arrivedCount {
        let frame = arrived[next]
        next &+= 1
        pass(frame, into: &batch, memory: &memory, counters: counters)
      } else {
        break
      }
    }
    return batch.count > 0
  }

  /// Drops and counts all held frames.
  mutating func discardHeld(memory: inout FrameMemory, counters: CounterBlock) {
    for index in 0..<heldCount { lose(waiting[index].frame, &memory, counters) }
    heldCount = 0
  }

  /// Applies the faults to one frame. No held frame may be due, and the batch must have space.
  private mutating func pass(
    _ arrived: Frame, into batch: inout Batch, memory: inout FrameMemory, counters: CounterBlock
  ) {
    for index in 0..<heldCount { waiting[index].arrivals &-= 1 }
    guard !random.happens(settings.loss) else { return lose(arrived, &memory, counters) }
    var frame = arrived
    if random.happens(settings.truncation), frame.length > 0 {
      memory.truncate(&frame, to: Int(random.number(below: frame.length)))
    }
    if random.happens(settings.corruption) { corrupt(frame, &memory) }
    if random.happens(settings.duplication) { duplicate(frame, &memory, counters) }
    if random.happens(settings.reordering) {
      hold(frame, for: 1 &+ random.number(below: FaultInjector.reorderDistanceMax))
    } else {
      batch.append(frame)
    }
  }

  private mutating func corrupt(_ frame: Frame, _ memory: inout FrameMemory) {
    guard frame.length > 0 else { return }
    var firstPlace: Int?
    for _ in 0...Int(random.number(below: 3)) {
      let place = Int(random.number(below: frame.length))
      // A second change could undo the first, and leave the frame intact.
      if place == firstPlace { continue }
      firstPlace = firstPlace ?? place
      memory.flip(UInt8(truncatingIfNeeded: 1 &+ random.number(below: 255)), of: frame, at: place)
    }
  }

  /// Queues a copy for immediate release. As with flooding, a failed copy counts as copied and
  /// dropped.
  private mutating func duplicate(
    _ frame: Frame, _ memory: inout FrameMemory, _ counters: CounterBlock
  ) {
    counters.add(1, to: WorkerCounter.copied.rawValue)
    guard let copy = memory.copy(frame) else {
      return counters.add(1, to: WorkerCounter.index(of: .noFrameForCopy))
    }
    hold(copy, for: 0)
  }

  private func lose(_ frame: Frame, _ memory: inout FrameMemory, _ counters: CounterBlock) {
    counters.add(1, to: WorkerCounter.index(of: .faultInjected))
    memory.give(frame)
  }

  private mutating func hold(_ frame: Frame, for arrivals: UInt32) {
    waiting[heldCount] = DelayedFrame(frame: frame, arrivals: arrivals)
    heldCount &+= 1
  }

  /// Removes and returns the oldest held frame that is due.
  private mutating func takeDue() -> Frame? {
    var index = 0
    while index < heldCount, waiting[index].arrivals > 0 { index &+= 1 }
    guard index < heldCount else { return nil }
    let frame = waiting[index].frame
    heldCount &-= 1
    while index < heldCount {
      waiting[index] = waiting[index &+ 1]
      index &+= 1
    }
    return frame
  }
}

/// A deterministic SplitMix64 generator for reproducible faults.
struct FaultRandomGenerator: BitwiseCopyable {
  private var state: UInt64

  init(seed: UInt64) { state = seed }

  @inline(__always)
  mutating func next() -> UInt64 {
    state &+= 0x9E37_79B9_7F4A_7C15
    var word = state
    word = (word ^ word >> 30) &* 0xBF58_476D_1CE4_E5B9
    word = (word ^ word >> 27) &* 0x94D0_49BB_1331_11EB
    return word ^ word >> 31
  }

  /// Returns a number in `0..<bound`. `bound` must be positive.
  ///
  /// Uses multiply-shift instead of division, with a bias of at most 1 in 2³².
  @inline(__always)
  mutating func number(below bound: UInt32) -> UInt32 {
    UInt32(truncatingIfNeeded: ((next() >> 32) &* UInt64(bound)) >> 32)
  }

  /// Returns true with probability `rate / scale`. A rate of 0 does not advance the
  /// state.
  @inline(__always)
  mutating func happens(_ rate: UInt32) -> Bool {
    rate > 0 && number(below: FaultInjectionRates.scale) < rate
  }
}
