// SPDX-License-Identifier: Apache-2.0

/// Fault injection rates for frames received on a port, similar to netem.
///
/// Faults are drawn independently, so a frame that is not dropped can be truncated, corrupted,
/// duplicated and delayed at once.
public struct FaultInjectionRates: BitwiseCopyable, Sendable, Hashable {
  /// The random seed. The same seed and traffic produce the same faults.
  public var seed: UInt64
  /// Frames per million dropped as `DropReason.faultInjected`.
  public var loss: UInt32
  /// Frames per million that are duplicated. The duplicate counts as `copied`.
  public var duplication: UInt32
  /// Frames per million delayed behind one to eight later frames.
  public var reordering: UInt32
  /// Frames per million with one to three bytes corrupted.
  public var corruption: UInt32
  /// Frames per million that are truncated.
  public var truncation: UInt32

  /// The rate that means every frame.
  @inlinable public static var scale: UInt32 { 1_000_000 }

  public init(
    seed: UInt64, loss: UInt32 = 0, duplication: UInt32 = 0, reordering: UInt32 = 0,
    corruption: UInt32 = 0, truncation: UInt32 = 0
  ) {
    self.seed = seed
    self.loss = loss
    self.duplication = duplication
    self.reordering = reordering
    self.corruption = corruption
    self.truncation = truncation
  }

  public var isNone: Bool { loss | duplication | reordering | corruption | truncation == 0 }

  /// Returns the settings with a per-queue seed, so that queues do not fail in the same pattern.
  public func derived(for port: PortIndex, queue: UInt32) -> FaultInjectionRates {
    var derived = self
    let place = UInt64(port.number) << 32 | UInt64(queue)
    derived.seed = seed &+ place &* 0x9E37_79B9_7F4A_7C15
    return derived
  }
}
