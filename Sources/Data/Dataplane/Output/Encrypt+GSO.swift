// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Sealing
internal import Tables
internal import Wire

/// Sleeve records in a receive buffer. All have the same length, though the last may be shorter.
protocol SleeveRecordSequence: ~Copyable {
  var buffer: BorrowedBuffer { get }
  var count: Int { get }
  /// The length of the longest record, with its header.
  var lengthMax: Int { get }
  /// The length of all records, with their headers.
  var totalLength: Int { get }

  /// Returns a record's range in the buffer, or an empty range if encrypting the record failed.
  /// Call once for each record, in order.
  mutating func record(_ number: Int, _ memory: borrowing FrameMemory) -> Range<Int>
}

/// Sends large packets over encrypted sleeve, one datagram per segment. Only the cipher copies the
/// payload: it reads each record from the receive buffer and writes the datagram.
extension EncryptStage {
  /// Encrypts and sends a packet's segments. The caller keeps ownership of the packet.
  ///
  /// Returns false, sending nothing, unless the payload is borrowed, the link is encrypted sleeve
  /// and the segments fit its MTU.
  @inline(never)
  mutating func sealSegments(
    of packet: Frame, _ offload: GSOMetadata, to receiver: Location, from source: PeerName,
    _ endToEnd: inout EndToEndStage, _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) -> Bool {
    // Short segments take the normal path, which packs several into a datagram.
    guard let borrowed = offload.borrowed, offload.segmentSize >= CoalescedSegments.sizeMin,
      let record = snapshot.record(of: receiver)
    else { return false }
    let (length, destination): (Int, PeerName) = (offload.frameLengthMax, .init(bits: record.name))
    guard record.endToEnd.contains(.encrypts) else {
      var records = SleeveSegmenter(
        packet: packet, offload: offload, borrowed: borrowed, source: source,
        destination: record.finishesChecksums ? nil : destination)
      return record.sealsSleeve(frameLength: length)
        && send(&records, SleeveHop(record, for: packet, &io), &io, snapshot: snapshot)
    }
    let label = EnvelopeLabel(for: packet, record, &io)
    guard length <= record.ownFrameLengthMax,
      record.sealsSleeve(frameLength: length &+ EndToEndState.overhead),
      let sealer = endToEnd.sealer(for: offload, to: record, lane: label.lane)
    else { return false }
    var envelope: Frame = packet
    endToEnd.prependHeader(to: &envelope, label, record, &io.memory)
    var records = EnvelopeSegmenter(
      envelope: envelope, offload: offload, borrowed: borrowed, source: source,
      destination: destination, sealer: sealer)
    let isSent: Bool =
      send(&records, SleeveHop(record, for: label, &io), &io, snapshot: snapshot)
    // Destroying `records` as a whole would call the Swift runtime through a value witness.
    _ = consume records.sealer
    return isSent
  }

  /// Encrypts and sends records, one in each datagram. Returns false, doing nothing, without a key.
  @inline(always)
  mutating func send(
    _ records: inout some SleeveRecordSequence & ~Copyable, _ hop: SleeveHop,
    _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) -> Bool {
    guard
      var sealer = keys.sealer(
        for: records.count, textLength: records.totalLength, key: hop.sealing, lane: hop.lane.number
      )
    else { return false }
    let buffer: BorrowedBuffer = records.buffer
    var next: Int = 0
    while let end = sendAsGSO(&records, from: next, sealedBy: &sealer, hop, &io, snapshot: snapshot)
    {
      next = end
    }
    for number in next..<records.count {
      let range: Range<Int> = records.record(number, io.memory)
      sendRecord(buffer.bytes(range), sealedBy: &sealer, hop, &io, snapshot: snapshot)
      if _slowPath(hop.template.avoidsSegmentation) { io.flushPorts() }
    }
    return true
  }

  /// Transmits everything that is queued, so that no driver joins it with the next datagram.
  @inline(never)
  mutating func transmitNow(_ io: inout StageResources) {
    flush(&io)
    io.flushPorts()
  }

  /// Encrypts records from number `first` on into one buffer and sends them as one UDP GSO packet,
  /// without a chunk or outer headers for each. Returns the number of the next record.
  ///
  /// Returns nil, doing nothing, if too few records are left or the path has no UDP GSO.
  @inline(never)
  private mutating func sendAsGSO(
    _ records: inout some SleeveRecordSequence & ~Copyable, from first: Int,
    sealedBy sealer: inout DatagramEncryptor, _ hop: SleeveHop, _ io: inout StageResources,
    snapshot: ForwardingSnapshot
  ) -> Int? {
    let overhead: Int = FrameKey.Layout.sleeveTextOffset
    let size: Int = overhead &+ records.lengthMax
    let count: Int = min(
      min(min(sealer.remainingCount, records.count &- first), CoalescedSegments.countMax),
      (Int(UInt16.max) &- hop.outerLength) / size)
    let slot: UInt16 = io.ports.slot(for: hop.port)
    guard AFPacketTransmitter.isLongEnoughForUnderlay(count: count, size: size),
      !hop.template.avoidsSegmentation,
      slot < PortTable.capacity, case .afPacket(let driver) = io.ports.driver(of: slot),
      driver.queue.supportsUDPGSO, hop.outerLength &+ size <= io.ports.frameLengthMax(of: slot),
      let headers = io.memory.allocateFrame(length: hop.outerLength)
    else { return nil }
    let (input, sender): (BorrowedBuffer, SleeveFields) =
      (records.buffer, SleeveFields(sender: snapshot.name))
    let ring: TransmitRing? = sealer.copiesPlaintext ? nil : driver.queue.ring
    var output: BorrowedBuffer =
      ring?.lend(count &* size, after: hop.outerLength) ?? io.scratch.lend()
    var (length, isEncrypted): (Int, Bool) = (0, true)
    for number in first..<(first &+ count) {
      let record: Range<Int> = records.record(number, io.memory)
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

extension StageResources {
  /// A queue that cannot finish stays pending for the flush that ends the iteration.
  @inline(never)
  mutating func flushPorts() { _ = ports.flushQueues(memory: &memory) }
}

extension EndpointRecord {
  /// Whether the next hop is reached by encrypted sleeve, and takes a frame of that length whole.
  @inline(__always)
  func sealsSleeve(frameLength: Int) -> Bool {
    isResolved && overlay == .sleeve && sealing != Self.noKey
      && frameLength <= min(frameLengthMax, SleeveHop(self, isFragmentable: false).frameLengthMax)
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
