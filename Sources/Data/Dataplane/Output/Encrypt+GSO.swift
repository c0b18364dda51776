// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Sealing
internal import Tables
internal import Wire

/// Sends a GSO packet by sealed sleeve, a datagram for each segment, with no copy but the cipher's.
///
/// The cipher reads a record where the segment's data were received, and writes into the chunk that
/// is sent. The record's headers are written before the data for that, over the end of the segment
/// that was sealed last:
///
///     … data that are sealed │ record's header 14 │ the segment's headers │ its data │ data …
extension EncryptStage {
  /// Sends a packet to an endpoint; false, with nothing done, unless its data
  /// are lent and its segments go by sealed sleeve as they are.
  ///
  /// The packet stays the caller's.
  @inline(never)
  mutating func sealSegments(
    of packet: Frame, _ offload: GSOMetadata, to receiver: EndpointIndex, from source: PeerName,
    _ io: inout FrameIO, snapshot: ForwardingSnapshot
  ) -> Bool {
    let endpoint = Int(receiver.number)
    // Short segments share their datagrams.
    guard let borrowed = offload.borrowed, offload.segmentSize >= CoalescedSegments.sizeMin,
      endpoint < snapshot.endpoints.count
    else { return false }
    let record: EndpointRecord = snapshot.endpoints[endpoint]
    let hop = SleeveHop(record, isFragmentable: false)
    guard record.isResolved, record.overlay == .sleeve,
      offload.frameLengthMax <= min(record.frameLengthMax, hop.frameLengthMax)
    else { return false }
    let records = SleeveSegmenter(
      packet: packet, offload: offload, borrowed: borrowed, source: source,
      destination: record.finishesChecksums ? nil : PeerName(bits: record.name))
    guard var sealer = keys.sealer(for: offload.segmentCount, key: hop.sealing) else {
      return false
    }
    let buffer: BorrowedBuffer = borrowed.buffer
    for number in 0..<offload.segmentCount {
      let range: Range<Int> = records.write(number, from: io.memory)
      sendRecord(buffer.bytes(range), sealedBy: &sealer, hop, &io, snapshot: snapshot)
    }
    return true
  }

  /// Seals a record into a datagram of its own, and sends that.
  @inline(__always)
  private mutating func sendRecord(
    _ record: Span<UInt8>, sealedBy sealer: inout DatagramEncryptor, _ hop: SleeveHop,
    _ io: inout FrameIO, snapshot: ForwardingSnapshot
  ) {
    let length: Int = FrameKey.Layout.sleeveTextOffset &+ record.count
    guard let frame = io.memory.takeChain(length: hop.outerLength &+ length) else {
      return io.counters.add(1, dropped: .noFrameForCopy)
    }
    var header = io.memory.mutableBytes(at: frame.address, length: hop.outerLength)
    hop.write(into: &header, payloadLength: length, sourcePort: snapshot.sleevePort)
    let isEncrypted: Bool
    if frame.isChained {
      isEncrypted = io.scratch.seal(record, by: &sealer, from: snapshot.name)
      io.memory.write(io.scratch, length: length, into: frame, at: hop.outerLength)
    } else {
      var datagram = io.memory.mutableBytes(
        at: frame.address &+ UInt32(truncatingIfNeeded: hop.outerLength), length: length)
      SleeveFields(sender: snapshot.name).encode(into: &datagram)
      isEncrypted = sealer.seal(record, into: &datagram)
    }
    guard isEncrypted else { return io.drop(frame, .keyMissing) }
    io.send(frame, by: hop)
  }
}

extension ScratchMemory {
  /// Makes the first bytes a datagram of `sender` with a record; false if it cannot be sealed.
  fileprivate mutating func seal(
    _ record: Span<UInt8>, by sealer: inout DatagramEncryptor, from sender: PeerName
  ) -> Bool {
    var datagram = mutableBytes(0..<(FrameKey.Layout.sleeveTextOffset &+ record.count))
    SleeveFields(sender: sender).encode(into: &datagram)
    return sealer.seal(record, into: &datagram)
  }
}

/// Makes the segments of a GSO packet records of sleeve where its lent data are, in their order.
private struct SleeveSegmenter {
  /// It has the headers, as the stages have left them.
  let packet: Frame
  let offload: GSOMetadata
  let borrowed: BorrowedPayload
  let source: PeerName
  /// Nil for the neighbour, if that finishes checksums.
  let destination: PeerName?

  /// Writes a segment's record, which spoils the one before; returns where it is in the buffer.
  @inline(__always)
  func write(_ number: Int, from memory: borrowing FrameMemory) -> Range<Int> {
    let (layout, data): (SegmentLayout, Range<Int>) =
      (offload.layout, borrowed.range(of: number, offload))
    let frameStart: Int = data.lowerBound &- layout.headerLength
    let start: Int = frameStart &- SleeveRecordHeader.length
    var buffer: BorrowedBuffer = borrowed.buffer
    var header = buffer.mutableBytes(start..<frameStart)
    SleeveRecordFields(
      source: source, destination: destination ?? SleeveRecordFields.unfinishedDestination,
      frameLength: UInt16(truncatingIfNeeded: data.upperBound &- frameStart)
    ).encode(into: &header)
    var head = buffer.mutableBytes(frameStart..<data.lowerBound)
    memory.read(packet, from: 0, into: &head)
    layout.cut(&head, piece: number, data: offload.data(of: number), of: offload.dataLength)
    if case .some = destination {
      var covered = buffer.mutableBytes((frameStart &+ layout.transport)..<data.upperBound)
      let checksum: UInt16 = finishedChecksum(of: longSum(covered.span))
      covered.store(checksum, at: layout.checksumPlace &- layout.transport)
    }
    return start..<data.upperBound
  }
}
