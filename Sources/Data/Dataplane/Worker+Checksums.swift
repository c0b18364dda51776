// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Tables
internal import Wire

/// Finishes checksums that hosts next to us left to a NIC (`UnfinishedChecksum`).
///
/// A kernel's VXLAN device does so if its packets go to a veth or to a virtual machine of the same
/// host: there no NIC comes between, and what says so travels beside the packet, where neither an
/// XDP program nor a UDP socket sees it. Containers would drop such frames.
///
/// Most hosts never get one. So there is a look at each frame that opens a TCP connection, at the
/// first that comes after a breath without frames, which on a quiet host is nearly every one, and
/// on a busy host at some thousand others a second. Once one was found all are looked at, until
/// none came for long.
extension Worker {
  /// Looks at what came over the overlay; to be called when look-up is done.
  @inline(__always)
  mutating func finishArrivals() {
    guard isRested || unfinishedPatience > 0 || breathNumber & Worker.checksumMask == 0 else {
      return
    }
    lookAtChecksums()
  }

  /// Breaths of a busy worker from one look at a checksum to the next, less one.
  private static var checksumMask: UInt32 { 7 }

  @inline(never)
  private mutating func lookAtChecksums() {
    isRested = false
    if unfinishedPatience > 0 || memory.mayBeUnfinished(batch.frames[0]) { finishAll() }
  }

  /// Batches without an unfinished checksum after which not all frames are looked at any more.
  private static var unfinishedPatienceMax: UInt32 { 1 << 20 }

  /// Finishes the checksums of all frames of the batch that need it, but for those that do not fit
  /// their port: they may be cut into segments yet (`Lengths/Worker+TooLong.swift`).
  private mutating func finishAll() {
    unfinishedPatience = max(unfinishedPatience, 1) &- 1
    for row in batch.rows where batch.verdicts[row].isAlive && batch.verdicts[row].isFrame {
      let frame = batch.frames[row]
      guard memory.mayBeUnfinished(frame), fits(frame, batch.verdicts[row]),
        memory.finishChecksum(of: frame)
      else { continue }
      unfinishedPatience = Worker.unfinishedPatienceMax
    }
  }

  /// Whether a frame is not too long for the port it goes to, if it goes to one.
  private func fits(_ frame: Frame, _ verdict: Verdict) -> Bool {
    guard verdict.isForPort else { return true }
    let slot = ports.slot(for: Location(bits: verdict.bits).port)
    return slot >= PortTable.capacity || frame.length <= ports.frameLengthMax(of: slot)
  }

  /// Finishes the checksum of one frame, and if that was needed those of the batch's others.
  mutating func finish(_ frame: Frame) {
    if memory.finishChecksum(of: frame) { finishAll() }
  }
}

extension FrameMemory {
  /// Whether a frame is worth a look at its checksum.
  @inline(__always)
  func mayBeUnfinished(_ frame: Frame) -> Bool {
    guard frame.length >= FrameMemory.datagramFrameLengthMin else { return false }
    let words = leadingWords(of: frame)
    guard let offset = words.checksumWordOffset else { return words.mayHaveOtherChecksum }
    guard Int(frame.length) >= offset &+ 8 else { return false }
    return words.mayBeUnfinished(word(of: frame, at: offset))
  }

  /// Ethernet, IPv4 and UDP.
  private static var datagramFrameLengthMin: Int { 42 }

  /// Finishes a frame's checksum; false, with nothing done, if it needs nothing.
  @inline(never)
  mutating func finishChecksum(of frame: Frame) -> Bool {
    guard let found = UnfinishedChecksum(bytes(of: frame), frameLength: Int(frame.length)),
      let checksum = found.finished(sum(of: frame, found.covered))
    else { return false }
    let place = frame.address &+ UInt32(truncatingIfNeeded: found.place)
    var field = mutableBytes(at: place, length: 2)
    field.store(checksum, at: 0)
    return true
  }

  /// The sum of a frame's bytes in `range`, which begins in its head.
  func sum(of frame: Frame, _ range: Range<Int>) -> UInt64 {
    var piece = firstPiece(of: frame)
    var skipped = UInt32(truncatingIfNeeded: range.lowerBound)
    var left = UInt32(truncatingIfNeeded: range.count)
    var sum: UInt64 = 0
    var isOdd = false
    repeat {
      let count = min(piece.length &- skipped, left)
      let part = InternetChecksum.fold(
        longSum(bytes(of: Frame(address: piece.address &+ skipped, length: count))))
      // Behind an odd number of bytes each word's two have changed places (RFC 1071, section 2).
      sum &+= UInt64(isOdd ? part.byteSwapped : part)
      isOdd = isOdd != (count & 1 == 1)
      left &-= count
      skipped = 0
    } while left > 0 && advance(&piece)
    return sum
  }
}
