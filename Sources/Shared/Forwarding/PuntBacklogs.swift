// SPDX-License-Identifier: Apache-2.0

public import Tables

/// How far the workers have read what each port has sent on the punt path.
///
/// All containers share one queue to each worker. So that none fills it, its tc program adds up
/// what it punts, puts the sum into the upper 20 bits of each frame's mark, and drops while the
/// last mark that a worker has drawn is more than the port's share behind (`bpf/punt.h`). A frame
/// that is lost on the way leaves nothing to mend: the next one says where the port is.
///
/// A port has 16 words, as `cprograms_backlog`. Behind those of all ports are the marks of frames
/// that were sent, by which a flow changes to the kernel in its order (`bpf/order.h`).
public struct PuntBacklogs: BitwiseCopyable, Sendable {
  private static var portCount: Int { 2048 }
  private static var stride: Int { 16 }
  private static var sentMarkCount: Int { 8192 }

  private let words: SharedWords

  /// Those in the words of a `memory(in:)`.
  public init(_ words: SharedWords) { self.words = words }

  /// Maps them.
  public static func memory(in place: WordMemory.Backing) throws(MemoryError) -> WordMemory {
    try WordMemory(count: portCount * stride + sentMarkCount, in: place)
  }

  /// A worker has drawn the frame with this mark.
  public func recordConsumed(_ mark: UInt32) {
    let port = Int(PortIndex(mark: mark).number)
    if port < Self.portCount { words[port &* Self.stride &+ 8] = UInt64(mark >> 12) }
  }

  /// A worker has sent, or dropped, the frame with this mark.
  public func recordSent(_ mark: UInt32) {
    let slot: Int = (Int(mark >> 12) &+ Int(mark & 0xFFF) &* 613) & (Self.sentMarkCount &- 1)
    words[Self.portCount &* Self.stride &+ slot] = UInt64(mark)
  }

  /// Frames and GSO packets of a port's number that were dropped for want of a larger share.
  public func refusedCount(of port: PortIndex) -> UInt64 {
    port.number < Self.portCount ? words[Int(port.number) &* Self.stride &+ 3] : 0
  }
}
