// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Tables
internal import Wire

/// Finishes checksums that hosts next to us left to a NIC (`PartialChecksum`).
///
/// A kernel's VXLAN device does so if its packets go to a veth or to a virtual machine of the same
/// host: there no NIC comes between, and what says so travels beside the packet, where neither an
/// XDP program nor a UDP socket sees it. Containers would drop such frames.
///
/// Most hosts never get one. So there is a look at each frame that opens a TCP connection, at the
/// first that comes after a breath without frames, which on a quiet host is nearly every one, and
/// on a busy host at some thousand others a second. Once one was found all are looked at, until
/// none came for long.
struct FinishStage {
  /// Batches of which all checksums are looked at, as one was unfinished lately.
  private var unfinishedTimeout: UInt32 = 0
  /// Whether a breath found nothing since a checksum was looked at.
  var isRested: Bool = true

  /// Finishes checksums and clamps the MSS of frames from the overlay; runs after look-up.
  @inline(__always)
  mutating func process(_ batch: inout Batch, _ io: inout FrameIO, iterationNumber: UInt32) {
    if isRested || unfinishedTimeout > 0 || iterationNumber & Self.checksumMask == 0 {
      inspectChecksums(&batch, &io)
    }
    for row in batch.rows
    where batch.verdicts[row].isForPort && io.memory.mayBeSYN(batch.frames[row]) {
      clampArrival(
        batch.frames[row], to: Location(bits: batch.verdicts[row].bits).port, &batch, &io)
    }
  }

  /// Breaths of a busy worker from one look at a checksum to the next, less one.
  private static var checksumMask: UInt32 { 7 }

  @inline(never)
  private mutating func inspectChecksums(_ batch: inout Batch, _ io: inout FrameIO) {
    isRested = false
    if unfinishedTimeout > 0 || io.memory.mayBePartial(batch.frames[0]) {
      finishAll(&batch, &io)
    }
  }

  /// Batches without an unfinished checksum after which not all frames are looked at any more.
  private static var unfinishedTimeoutMax: UInt32 { 1 << 20 }

  /// Finishes the checksums of all frames of the batch that need it, but for those that do not fit
  /// their port: they may be cut into segments yet (`Output+MTU.swift`).
  private mutating func finishAll(_ batch: inout Batch, _ io: inout FrameIO) {
    unfinishedTimeout = max(unfinishedTimeout, 1) &- 1
    for row in batch.rows where batch.verdicts[row].isAlive && batch.verdicts[row].isFrame {
      let frame = batch.frames[row]
      guard io.memory.mayBePartial(frame), fits(frame, batch.verdicts[row], &io),
        io.memory.finishChecksum(of: frame)
      else { continue }
      unfinishedTimeout = Self.unfinishedTimeoutMax
    }
  }

  /// Whether a frame is not too long for the port it goes to, if it goes to one.
  private func fits(_ frame: Frame, _ verdict: Verdict, _ io: inout FrameIO) -> Bool {
    guard verdict.isForPort else { return true }
    let slot = io.ports.slot(for: Location(bits: verdict.bits).port)
    return slot >= PortTable.capacity || frame.length <= io.ports.frameLengthMax(of: slot)
  }

  @inline(never)
  private mutating func clampArrival(
    _ frame: Frame, to port: PortIndex, _ batch: inout Batch, _ io: inout FrameIO
  ) {
    // A checksum is changed by what changes in the packet, and has to be one before.
    if io.memory.finishChecksum(of: frame) { finishAll(&batch, &io) }
    let slot = io.ports.slot(for: port)
    guard slot < PortTable.capacity else { return }
    io.memory.clampSegmentSize(of: frame, to: io.ports.frameLengthMax(of: slot))
  }
}

extension FrameMemory {
  /// Whether a frame is worth a look at its checksum.
  @inline(__always)
  func mayBePartial(_ frame: Frame) -> Bool {
    guard frame.length >= FrameMemory.datagramFrameLengthMin else { return false }
    let words = leadingWords(of: frame)
    guard let offset = words.checksumWordOffset else { return words.mayHaveOtherChecksum }
    guard Int(frame.length) >= offset &+ 8 else { return false }
    return words.mayBePartial(word(of: frame, at: offset))
  }

  /// Ethernet, IPv4 and UDP.
  private static var datagramFrameLengthMin: Int { 42 }

  /// Finishes a frame's checksum; false, with nothing done, if it needs nothing.
  @inline(never)
  mutating func finishChecksum(of frame: Frame) -> Bool {
    guard let found = PartialChecksum(bytes(of: frame), frameLength: Int(frame.length)),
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

/// Has TCP ask for segments that fit, where a connection is opened over the overlay.
///
/// Between two ports of this host nothing is done: there both ends know what they carry.
extension FrameMemory {
  /// Whether a frame may open a TCP connection, told by its first 48 bytes.
  @inline(__always)
  func mayBeSYN(_ frame: Frame) -> Bool {
    guard frame.length >= FrameMemory.segmentSizeFrameLengthMin else { return false }
    return leadingWords(of: frame).mayBeSYN(word(of: frame, at: HeaderWords.length))
  }

  /// Ethernet, IPv4 and TCP with an option.
  private static var segmentSizeFrameLengthMin: Int { 58 }

  /// Lowers the segment size that a TCP SYN asks for to what fits `limit`, in bytes with the
  /// Ethernet header; leaves every other frame alone.
  @inline(never)
  mutating func clampSegmentSize(of frame: Frame, to limit: UInt32) {
    let length = bytes(of: frame).count
    var head = mutableBytes(at: frame.address, length: length)
    _ = Wire.clampSegmentSize(
      of: &head, frameLength: Int(frame.length), mtu: Int(limit) &- InnerPacket.untaggedOffset)
  }
}
