// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Sealing
internal import Tables
internal import Wire

/// A cursor over encrypted sleeve datagrams coalesced by the kernel (GRO).
///
/// Datagrams are decrypted in the receive buffer. Consecutive segments of one flow with partial
/// checksums become one GSO packet, whose payload is not copied. It passes the stages once and is
/// checksummed only if it must be segmented, since the AEAD tag guarantees integrity. No record is
/// read before authentication. Other datagrams are copied into chunks and take the normal path.
struct SleeveGROCursor {
  private let offload: GSOMetadata
  private let borrowed: BorrowedPayload
  private let link: EndpointIndex
  private let keys: ReceiveKeyIndices
  private let sender: UnderlaySocketAddress
  /// The indices of the most recently decrypted datagrams.
  private var opened: Range<Int> = 0..<0
  /// The index of the first unread datagram.
  private var next: Int = 0

  /// Consecutive segments of one flow.
  struct Segments {
    fileprivate let run: CoalescedSegments
    fileprivate let offload: GSOMetadata
    /// The offset of the first segment's Ethernet header in the buffer.
    fileprivate let start: Int
    fileprivate let source: PeerName
  }

  /// Returns nil unless all datagrams belong to the same encrypted sleeve link.
  init?(
    _ packet: Frame, _ offload: GSOMetadata, _ io: inout StageResources,
    snapshot: ForwardingSnapshot
  ) {
    guard let borrowed = offload.borrowed, let outer = io.memory.joinedDatagram(packet),
      snapshot.sleevePort != 0,
      outer.destinationPort == snapshot.sleevePort
        || TraversalPorts.range.contains(outer.destinationPort),
      let name = Self.sender(ofAll: borrowed, offload),
      let link = snapshot.link(to: name, by: .sleeve),
      let record = snapshot.record(of: Location(link)), record.isReceiving,
      record.opening != EndpointRecord.noKey
    else { return nil }
    (self.offload, self.borrowed, self.link) = (offload, borrowed, link)
    (keys, sender) = (ReceiveKeyIndices(record), outer.source)
  }

  /// Returns the common sender of all datagrams, or nil if senders differ or a datagram is too
  /// short.
  private static func sender(ofAll borrowed: BorrowedPayload, _ offload: GSOMetadata) -> PeerName? {
    let buffer: BorrowedBuffer = borrowed.buffer
    var name: PeerName?
    for number in 0..<offload.segmentCount {
      let datagram: Span<UInt8> = buffer.bytes(borrowed.range(of: number, offload))
      guard datagram.count >= FrameKey.Layout.sleeveTextOffset &+ SleeveRecordHeader.length,
        let sender = SleeveHeader(datagram)?.sender, sender == name ?? sender
      else { return nil }
      name = sender
    }
    return name
  }

  /// Decrypts the next datagrams; returns false if none is left.
  mutating func openNext(_ decrypt: inout DecryptStage) -> Bool {
    guard next < offload.segmentCount else { return false }
    opened = next..<min(next &+ CryptoBatch.capacity, offload.segmentCount)
    decrypt.open(opened, of: offload, borrowed, keys)
    return true
  }

  /// Finds the next two or more decrypted datagrams that form a GSO packet. The datagrams before
  /// them are queued in `unpack`, which the caller must drain first to keep the order.
  @inline(never)
  mutating func nextSegments(
    _ decrypt: inout DecryptStage, _ unpack: inout SleeveUnpackStage, _ io: inout StageResources
  ) -> Segments? {
    let buffer: BorrowedBuffer = borrowed.buffer
    while next < opened.upperBound {
      if let reason = decrypt.failure(at: next &- opened.lowerBound) {
        io.counters.add(1, dropped: reason)
      } else if let segments = join(&decrypt) {
        next &+= segments.run.count
        return segments
      } else if let copy = io.memory.allocateFrame(length: records(of: next).count) {
        io.memory.scatter(buffer.bytes(records(of: next)), into: copy, at: 0)
        unpack.append(DecryptedDatagram(records: copy, link: link, sender: sender))
      } else {
        io.counters.add(1, dropped: .noFrameForCopy)
      }
      next &+= 1
    }
    return nil
  }

  /// Replaces the batch with one GSO packet; the batch is empty if too few chunks are free.
  func fill(
    _ batch: inout Batch, with segments: Segments, _ io: inout StageResources,
    snapshot: ForwardingSnapshot
  ) {
    (batch.count, batch.relayCount) = (0, 0)
    let (run, start): (CoalescedSegments, Int) = (segments.run, segments.start)
    let (header, buffer): (Int, BorrowedBuffer) = (run.layout.headerLength, borrowed.buffer)
    guard let packet = io.memory.allocateFrame(length: header &+ run.dataLength) else {
      return io.counters.add(run.count, dropped: .noFrameForCopy)
    }
    // The stages load whole words, possibly past the headers.
    io.memory.scatter(buffer.bytes(start..<(start &+ header &+ 64)), into: packet, at: 0)
    var head = io.memory.mutableBytes(at: packet.address, length: header)
    run.join(&head)
    let fields = SleeveRecordFields(
      source: segments.source, destination: snapshot.name, frameLength: 0)
    batch.append(
      packet, SleeveRecordVerdict(fields, from: snapshot.endpoints[Int(link.number)], snapshot),
      via: link)
    batch.offload = segments.offload
  }

  /// Coalesces the authenticated datagram `next` with the following segments of its flow.
  @inline(__always)
  private func join(_ decrypt: inout DecryptStage) -> Segments? {
    let buffer: BorrowedBuffer = borrowed.buffer
    // Coalesce across PSH: the sender's bursts are not aligned with its GSO packets.
    guard let (first, source) = segment(in: next),
      var run = CoalescedSegments(buffer.bytes(first), passesPush: true)
    else { return nil }
    for number in (next &+ 1)..<opened.upperBound {
      guard case nil = decrypt.failure(at: number &- opened.lowerBound),
        let (frame, peer) = segment(in: number), peer == source,
        let longer = run.continued(by: buffer.bytes(frame), after: buffer.bytes(first))
      else { break }
      run = longer
    }
    let header: Int = run.layout.headerLength
    guard run.count > 1,
      var joined = GSOMetadata(
        run.layout, segmentSize: run.size, packetLength: header &+ run.dataLength)
    else { return nil }
    joined.borrowed = BorrowedPayload(
      buffer: buffer, start: first.lowerBound &+ header, stride: borrowed.stride)
    return Segments(run: run, offload: joined, start: first.lowerBound, source: source)
  }

  @inline(__always)
  private func records(of number: Int) -> Range<Int> {
    let datagram: Range<Int> = borrowed.range(of: number, offload)
    return (datagram.lowerBound &+ FrameKey.Layout.sleeveTextOffset)..<datagram.upperBound
  }

  /// Returns nil unless the datagram holds exactly one frame with a partial checksum.
  @inline(__always)
  private func segment(in number: Int) -> (frame: Range<Int>, source: PeerName)? {
    let (records, buffer): (Range<Int>, BorrowedBuffer) = (records(of: number), borrowed.buffer)
    let frame: Range<Int> = (records.lowerBound &+ SleeveRecordHeader.length)..<records.upperBound
    guard let fields = SleeveRecordFields(beginning: buffer.bytes(records)),
      fields.destination == SleeveRecordFields.partialChecksumDestination,
      Int(fields.frameLength) == frame.count
    else { return nil }
    return (frame, fields.source)
  }
}

extension FrameMemory {
  /// Parses the outer headers of a UDP GRO packet.
  fileprivate func joinedDatagram(_ packet: Frame) -> ParsedUDP? {
    let length = Int(packet.length)
    guard isIPv6(packet) else { return ParsedUDP(leadingWords(of: packet), frameLength: length) }
    let head: Span<UInt8> = bytes(of: packet)
    return ParsedIPv6(head, frameLength: length)?.datagram(head)
  }
}
