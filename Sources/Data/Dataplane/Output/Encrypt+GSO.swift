// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Sealing
internal import Tables
internal import Wire

/// Sends a GSO packet over encrypted sleeve, one datagram per segment. Only the cipher copies the
/// payload.
///
/// The cipher reads each record from the receive buffer and writes the datagram. The record's
/// headers are built in front of the payload, overwriting the end of the previous segment:
///
///     … previous payload │ record header 14 │ segment headers │ payload │ next payload …
extension EncryptStage {
  /// Encrypts and sends a packet's segments. The caller keeps ownership of the packet.
  ///
  /// Returns false, doing nothing, unless the payload is borrowed, the link is encrypted sleeve and
  /// the segments fit its MTU.
  @inline(never)
  mutating func sealSegments(
    of packet: Frame, _ offload: GSOMetadata, to receiver: EndpointIndex, from source: PeerName,
    _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) -> Bool {
    let endpoint = Int(receiver.number)
    // Short segments take the normal path, which packs several into a datagram.
    guard let borrowed = offload.borrowed, offload.segmentSize >= CoalescedSegments.sizeMin,
      endpoint < snapshot.endpoints.count
    else { return false }
    let record: EndpointRecord = snapshot.endpoints[endpoint]
    let hop: SleeveHop = hop(for: packet, record, in: io.memory)
    guard record.isResolved, record.overlay == .sleeve,
      offload.frameLengthMax <= min(record.frameLengthMax, hop.frameLengthMax)
    else { return false }
    let records = SleeveSegmenter(
      packet: packet, offload: offload, borrowed: borrowed, source: source,
      destination: record.finishesChecksums ? nil : PeerName(bits: record.name))
    guard
      var sealer = keys.sealer(for: offload.segmentCount, key: hop.sealing, lane: hop.lane.number)
    else {
      return false
    }
    let buffer: BorrowedBuffer = borrowed.buffer
    var next: Int = 0
    while let end = sendAsGSO(records, from: next, sealedBy: &sealer, hop, &io, snapshot: snapshot)
    {
      next = end
    }
    for number in next..<offload.segmentCount {
      let range: Range<Int> = records.write(number, from: io.memory)
      sendRecord(buffer.bytes(range), sealedBy: &sealer, hop, &io, snapshot: snapshot)
    }
    return true
  }

  /// Encrypts segments from number `first` on into one buffer and sends them as one UDP GSO
  /// packet, without a chunk or outer headers for each. Returns the number of the next segment.
  ///
  /// Returns nil, doing nothing, if too few segments are left or the port is not a packet socket.
  @inline(never)
  private mutating func sendAsGSO(
    _ records: SleeveSegmenter, from first: Int, sealedBy sealer: inout DatagramEncryptor,
    _ hop: SleeveHop, _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) -> Int? {
    let overhead: Int = FrameKey.Layout.sleeveTextOffset
    let size: Int = overhead &+ SleeveRecordHeader.length &+ records.offload.frameLengthMax
    let count: Int = min(
      min(sealer.remainingCount, CoalescedSegments.countMax),
      (Int(UInt16.max) &- hop.outerLength) / size)
    let slot: UInt16 = io.ports.slot(for: hop.port)
    guard AFPacketTransmitter.isLongEnoughForUnderlay(count: count, size: size),
      slot < PortTable.capacity, case .afPacket(let driver) = io.ports.driver(of: slot),
      hop.outerLength &+ size <= io.ports.frameLengthMax(of: slot),
      let headers = io.memory.allocateFrame(length: hop.outerLength)
    else { return nil }
    let (input, sender): (BorrowedBuffer, SleeveFields) =
      (records.borrowed.buffer, SleeveFields(sender: snapshot.name))
    let ring: TransmitRing? = sealer.copiesPlaintext ? nil : driver.queue.ring
    var output: BorrowedBuffer =
      ring?.lend(count &* size, after: hop.outerLength) ?? io.scratch.lend()
    var (length, isEncrypted): (Int, Bool) = (0, true)
    for number in first..<(first &+ count) {
      let record: Range<Int> = records.write(number, from: io.memory)
      var datagram = output.mutableBytes(length..<(length &+ overhead &+ record.count))
      sender.encode(into: &datagram)
      if !sealer.seal(input.bytes(record), into: &datagram) { isEncrypted = false }
      length &+= datagram.count
    }
    var header = io.memory.mutableBytes(at: headers.address, length: hop.outerLength)
    hop.write(into: &header, payloadLength: length, meshPort: snapshot.sleevePort)
    if isEncrypted,
      let offload = GSOMetadata(udpHeaders: header.span, output, length: length, segmentSize: size),
      io.ports.send(headers, as: offload, slot, memory: &io.memory)
    {
      io.counters.add(count, .sent)
    } else {
      io.counters.add(count, dropped: isEncrypted ? .tooLongForPort : .keyMissing)
      io.memory.give(headers)
    }
    return first &+ count
  }

  /// Encrypts one record into a new datagram and sends it.
  @inline(__always)
  private mutating func sendRecord(
    _ record: Span<UInt8>, sealedBy sealer: inout DatagramEncryptor, _ hop: SleeveHop,
    _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) {
    let length: Int = FrameKey.Layout.sleeveTextOffset &+ record.count
    guard let frame = io.memory.allocateFrame(length: hop.outerLength &+ length) else {
      return io.counters.add(1, dropped: .noFrameForCopy)
    }
    var header = io.memory.mutableBytes(at: frame.address, length: hop.outerLength)
    hop.write(into: &header, payloadLength: length, meshPort: snapshot.sleevePort)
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

extension GSOMetadata {
  /// Describes the UDP payloads in the first `length` bytes of a buffer.
  fileprivate init?(
    udpHeaders: Span<UInt8>, _ buffer: BorrowedBuffer, length: Int, segmentSize: Int
  ) {
    let transport: Int = udpHeaders.count &- UDPHeader.headerLength
    guard let layout = OffloadHeaderOffsets(udpHeaders, transport: transport, isUDP: true) else {
      return nil
    }
    self.init(layout, segmentSize: segmentSize, packetLength: udpHeaders.count &+ length)
    borrowed = BorrowedPayload(buffer: buffer, start: 0, stride: segmentSize)
  }
}

extension ScratchMemory {
  /// Builds an encrypted single-record datagram at offset 0. Returns false if encryption fails.
  fileprivate mutating func seal(
    _ record: Span<UInt8>, by sealer: inout DatagramEncryptor, from sender: PeerName
  ) -> Bool {
    var datagram = mutableBytes(0..<(FrameKey.Layout.sleeveTextOffset &+ record.count))
    SleeveFields(sender: sender).encode(into: &datagram)
    return sealer.seal(record, into: &datagram)
  }
}

/// Converts GSO segments into sleeve records in the borrowed buffer. Must be used in segment order.
private struct SleeveSegmenter {
  /// The GSO packet's headers, as modified by the stages.
  let packet: Frame
  let offload: GSOMetadata
  let borrowed: BorrowedPayload
  /// The peer that originated the packet.
  let source: PeerName
  /// The final peer. Nil if that is the next hop itself and it accepts partial checksums.
  let destination: PeerName?

  /// Writes a segment's record, overwriting part of the previous one. Returns its range in the
  /// buffer.
  @inline(__always)
  func write(_ number: Int, from memory: borrowing FrameMemory) -> Range<Int> {
    let (layout, data): (OffloadHeaderOffsets, Range<Int>) =
      (offload.layout, borrowed.range(of: number, offload))
    let frameStart: Int = data.lowerBound &- layout.headerLength
    let start: Int = frameStart &- SleeveRecordHeader.length
    var buffer: BorrowedBuffer = borrowed.buffer
    // Only the first and the last segment have flags or lengths of their own.
    if case nil = destination, number > 1, (number &+ 1) &* offload.segmentSize < offload.dataLength
    {
      buffer.copy(from: start &- borrowed.stride, to: start..<data.lowerBound)
      var head = buffer.mutableBytes(frameStart..<data.lowerBound)
      layout.advance(&head, by: offload.segmentSize)
      return start..<data.upperBound
    }
    var header = buffer.mutableBytes(start..<frameStart)
    SleeveRecordFields(
      source: source, destination: destination ?? SleeveRecordFields.partialChecksumDestination,
      frameLength: UInt16(truncatingIfNeeded: data.upperBound &- frameStart)
    ).encode(into: &header)
    var head = buffer.mutableBytes(frameStart..<data.lowerBound)
    memory.read(packet, from: 0, into: &head)
    layout.cut(&head, piece: number, data: offload.data(of: number), of: offload.dataLength)
    if case .some = destination {
      var covered = buffer.mutableBytes((frameStart &+ layout.transport)..<data.upperBound)
      let checksum: UInt16 = finishedChecksum(of: longSum(covered.span))
      covered.store(checksum, at: layout.checksumOffset &- layout.transport)
    }
    return start..<data.upperBound
  }
}
