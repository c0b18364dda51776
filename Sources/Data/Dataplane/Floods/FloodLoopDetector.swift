// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet

/// Recognises a flood that returns to a host which has already relayed it.
///
/// While hosts disagree about the topology, their broadcast trees can form cycles. Frames have no
/// TTL, so one flood would multiply until the load delays the gossip that ends the disagreement.
/// The host at which a frame enters a cycle receives that frame from two neighbours, whereas a
/// sender's own repetitions all come from one neighbour.
///
/// All workers share the table. A race or a collision lets a duplicate pass.
struct FloodLoopDetector {
  /// An entry is one word: 24 bits of the frame's hash, 16 of the previous hop's, and 24 of time.
  static var entryCount: Int { 4096 }
  /// About a second. After a route change, identical floods are dropped for this long.
  static var lifetimeTicks: UInt64 { 1 << 31 }

  private static var timeShift: UInt64 { 26 }
  private static var timeMask: UInt64 { 0xFF_FFFF }
  /// Covers the transport checksum, which stands for the payload.
  private static var hashedLengthMax: Int { 96 }

  /// The recently relayed floods, indexed by frame hash.
  let entries: SharedAtomicWords

  /// Hashes a frame together with the peer at which the frame entered the mesh.
  static func hash(
    of frame: Frame, from source: ShortID, in memory: borrowing FrameMemory
  )
    -> UInt64
  {
    let last: Int = min(Int(frame.length), hashedLengthMax) &- 8
    var hash: UInt64 = mix(UInt64(source.number) << 32 | UInt64(frame.length))
    for offset in stride(from: 0, to: last, by: 8) {
      hash = mix(hash ^ memory.word(of: frame, at: offset))
    }
    return mix(hash ^ memory.word(of: frame, at: last))
  }

  /// Records a flood. Returns false instead if the same flood recently came from another hop.
  func admits(_ hash: UInt64, from previousHop: UInt32, at ticks: UInt64) -> Bool {
    let index: Int = Int(truncatingIfNeeded: hash) & (Self.entryCount &- 1)
    let hop: UInt64 = Self.mix(UInt64(previousHop)) >> 48
    let new: UInt64 = (hash >> 40) << 40 | hop << 24 | (ticks >> Self.timeShift) & Self.timeMask
    let old: UInt64 = entries[index]
    let isRecent: Bool = (new &- old) & Self.timeMask < Self.lifetimeTicks >> Self.timeShift
    if isRecent, old >> 40 == new >> 40, old >> 24 != new >> 24 { return false }
    entries[index] = new
    return true
  }

  private static func mix(_ word: UInt64) -> UInt64 {
    let product = word.multipliedFullWidth(by: 0x9E37_79B9_7F4A_7C15)
    return product.high ^ product.low
  }
}
