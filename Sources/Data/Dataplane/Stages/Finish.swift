// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Tables
internal import Wire

/// Completes checksums that an adjacent host left to offload (`PartialChecksum`).
///
/// A kernel VXLAN device sends such packets over a veth or to a local VM. Neither XDP nor a UDP
/// socket sees the offload metadata, and containers would drop the frames.
///
/// This is rare, so the stage samples: every TCP SYN, the first frame after an idle iteration, and
/// a few thousand frames per second under load. After a hit it checks all frames until none has
/// been found for a long time.
struct ChecksumStage {
  /// The remaining number of batches in which every frame is checked.
  private var unfinishedTimeout: UInt32 = 0
  /// Whether an idle iteration has occurred since the last check.
  var wasIdle: Bool = true

  /// Completes checksums and clamps the MSS of overlay frames. Runs after the lookup stage.
  @inline(__always)
  mutating func process(_ batch: inout Batch, _ io: inout StageResources, iterationNumber: UInt32) {
    if wasIdle || unfinishedTimeout > 0 || iterationNumber & Self.checksumMask == 0 {
      inspectChecksums(&batch, &io)
    }
    for row in batch.rows
    where batch.verdicts[row].isForPort && io.memory.mayBeSYN(batch.frames[row]) {
      clampArrival(
        batch.frames[row], to: Location(bits: batch.verdicts[row].bits).port, &batch, &io)
    }
  }

  /// A busy worker samples a checksum every eighth iteration.
  private static var checksumMask: UInt32 { 7 }

  @inline(never)
  private mutating func inspectChecksums(_ batch: inout Batch, _ io: inout StageResources) {
    wasIdle = false
    if unfinishedTimeout > 0 || io.memory.mayBePartial(batch.frames[0]) {
      finishAll(&batch, &io)
    }
  }

  /// Batches without a partial checksum after which the stage returns to sampling.
  private static var unfinishedTimeoutMax: UInt32 { 1 << 20 }

  /// Completes all partial checksums, except in oversized frames, which may still be segmented
  /// (`Output+MTU.swift`).
  private mutating func finishAll(_ batch: inout Batch, _ io: inout StageResources) {
    unfinishedTimeout = max(unfinishedTimeout, 1) &- 1
    for row in batch.rows where batch.verdicts[row].isAlive && batch.verdicts[row].isFrame {
      let frame = batch.frames[row]
      guard io.memory.mayBePartial(frame), fits(frame, batch.verdicts[row], &io),
        io.memory.finishChecksum(of: frame)
      else { continue }
      unfinishedTimeout = Self.unfinishedTimeoutMax
    }
  }

  /// Returns false only if the frame exceeds the MTU of its local egress port.
  private func fits(_ frame: Frame, _ verdict: Verdict, _ io: inout StageResources) -> Bool {
    guard verdict.isForPort else { return true }
    let slot = io.ports.slot(for: Location(bits: verdict.bits).port)
    return slot >= PortTable.capacity || frame.length <= io.ports.frameLengthMax(of: slot)
  }

  @inline(never)
  private mutating func clampArrival(
    _ frame: Frame, to port: PortIndex, _ batch: inout Batch, _ io: inout StageResources
  ) {
    // Clamping updates the checksum incrementally, so it must be complete first.
    if io.memory.finishChecksum(of: frame) { finishAll(&batch, &io) }
    let slot = io.ports.slot(for: port)
    guard slot < PortTable.capacity else { return }
    io.memory.clampSegmentSize(of: frame, to: io.ports.frameLengthMax(of: slot))
  }
}

extension FrameMemory {
  /// A quick test for whether a frame may have a partial checksum.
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

  /// Completes a partial checksum. Returns false if the frame has none.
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

  /// Returns the Internet checksum sum of `range`, which must start in the first buffer.
  func sum(of frame: Frame, _ range: Range<Int>) -> UInt64 {
    var piece = firstBuffer(of: frame)
    var skipped = UInt32(truncatingIfNeeded: range.lowerBound)
    var left = UInt32(truncatingIfNeeded: range.count)
    var sum: UInt64 = 0
    var isOdd = false
    repeat {
      let count = min(piece.length &- skipped, left)
      let part = InternetChecksum.fold(
        longSum(bytes(of: Frame(address: piece.address &+ skipped, length: count))))
      // A sum that starts at an odd offset must be byte-swapped (RFC 1071, section 2).
      sum &+= UInt64(isOdd ? part.byteSwapped : part)
      isOdd = isOdd != (count & 1 == 1)
      left &-= count
      skipped = 0
    } while left > 0 && advance(&piece)
    return sum
  }
}

/// TCP MSS clamping for connections across the overlay. Local connections need none, because both
/// ends know their MTU.
extension FrameMemory {
  /// A quick test on the first 48 bytes for whether a frame may be a TCP SYN.
  @inline(__always)
  func mayBeSYN(_ frame: Frame) -> Bool {
    guard frame.length >= FrameMemory.segmentSizeFrameLengthMin else { return false }
    return leadingWords(of: frame).mayBeSYN(word(of: frame, at: HeaderWords.length))
  }

  /// Ethernet, IPv4 and TCP with an option.
  private static var segmentSizeFrameLengthMin: Int { 58 }

  /// Lowers the MSS of a TCP SYN to fit frames of `limit` bytes, including the Ethernet header.
  @inline(never)
  mutating func clampSegmentSize(of frame: Frame, to limit: UInt32) {
    let length = bytes(of: frame).count
    var head = mutableBytes(at: frame.address, length: length)
    _ = Wire.clampSegmentSize(
      of: &head, frameLength: Int(frame.length),
      mtu: Int(limit) &- InnerPacketMTUInfo.untaggedOffset)
  }
}
