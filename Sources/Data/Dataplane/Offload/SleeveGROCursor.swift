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
/// read before authentication. Segments in envelopes are coalesced too, and envelopes in transit
/// are relayed together. Other datagrams are copied into chunks and take the normal path.
struct SleeveGROCursor {
  private let offload: GSOMetadata
  private let borrowed: BorrowedPayload
  private let link: EndpointIndex
  private let keys: ReceiveKeyIndices
  private let sender: UnderlaySocketAddress
  private let outerClass: UInt8
  /// The indices of the most recently decrypted datagrams.
  private var opened: Range<Int> = 0..<0
  /// The index of the first unread datagram.
  private var next: Int = 0
  /// A bitmap of the `opened` datagrams that failed decryption and were counted as dropped.
  private var failed: UInt64 = 0
  /// A bitmap of the `opened` datagrams whose envelope has been replaced with its frame.
  private var envelopes: UInt64 = 0

  /// Consecutive segments of one flow.
  struct Segments {
    fileprivate let run: CoalescedSegments
    fileprivate let offload: GSOMetadata
    /// The offset of the first segment's Ethernet header in the buffer.
    fileprivate let start: Int
    fileprivate let source: PeerName
    /// Whether the source peer itself has authenticated the segments.
    fileprivate let areFromEnvelopes: Bool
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
    outerClass = io.memory.outerClass(of: packet, copying: ecnMask)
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

  /// Decrypts the next datagrams, and the envelopes for this host in them. Returns false if no
  /// datagram is left.
  @inline(never)
  mutating func openNext(
    _ decrypt: inout DecryptStage, _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) -> Bool {
    guard next < offload.segmentCount else { return false }
    (opened, envelopes) = (next..<min(next &+ CryptoBatch.capacity, offload.segmentCount), 0)
    failed = decrypt.open(count: opened.count, in: borrowed.buffer, &io) { place in
      (borrowed.range(of: next &+ place, offload), keys)
    }
    if snapshot.endToEndRules.contains(.decrypts) { openEnvelopes(&decrypt, &io, snapshot) }
    return true
  }

  /// Replaces each envelope that fills a datagram with a record of the frame inside. An envelope
  /// whose congestion mark the outer header lacks is left to `EndToEndStage`.
  @inline(never)
  private mutating func openEnvelopes(
    _ decrypt: inout DecryptStage, _ io: inout StageResources, _ snapshot: ForwardingSnapshot
  ) {
    var (buffer, found): (BorrowedBuffer, UInt64) = (borrowed.buffer, 0)
    failed |= decrypt.open(count: opened.count, in: buffer, &io) { [self] place in
      guard let (frame, fate) = envelope(in: next &+ place, snapshot), fate.isIndirect,
        envelopeECN(of: frame) != ecnMask || outerClass == ecnMask,
        let peer = snapshot.record(of: fate.origin), peer.endToEnd.contains(.decrypts)
      else { return nil }
      found |= bit(next &+ place)
      return (EndToEndStage.datagram(in: frame), ReceiveKeyIndices(peer))
    }
    for number in opened where found & bit(number) != 0 {
      guard let (frame, fields) = onlyFrame(in: number) else { continue }
      envelopes |= bit(number)
      _ = buffer.prependRecordHeader(
        to: frame.dropFirst(EndToEndState.overhead), from: fields.source, to: fields.destination)
    }
  }

  /// Whether decrypted datagrams are still unread.
  var hasOpened: Bool { next < opened.upperBound }

  /// Finds the next two or more decrypted datagrams that form a GSO packet. The datagrams before
  /// them are queued in `unpack`, which the caller must drain first to keep the order.
  ///
  /// If `bypassesStages`, envelopes in transit also end the search, and are stored in `relayed`.
  @inline(never)
  mutating func nextSegments(
    bypassesStages: Bool, relayed: inout RelayedEnvelopes?, _ unpack: inout SleeveUnpackStage,
    _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) -> Segments? {
    let buffer: BorrowedBuffer = borrowed.buffer
    while hasOpened {
      if let segments = join() {
        next &+= segments.run.count
        return segments
      }
      if bypassesStages, let envelopes = relayedEnvelopes(snapshot) {
        (next, relayed) = (next &+ envelopes.count, envelopes)
        return nil
      }
      defer { next &+= 1 }
      guard failed & bit(next) == 0 else { continue }
      guard let copy = io.memory.allocateFrame(length: records(of: next).count) else {
        io.counters.add(1, dropped: .noFrameForCopy)
        continue
      }
      io.memory.scatter(buffer.bytes(records(of: next)), into: copy, at: 0)
      unpack.append(
        DecryptedDatagram(
          records: copy, link: link, sender: sender, isFromEnvelope: isFromEnvelope(next),
          outerClass: outerClass))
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
    var fate = SleeveRecordVerdict(fields, from: snapshot.endpoints[Int(link.number)], snapshot)
    if segments.areFromEnvelopes { fate.isIndirect = false }
    DecapStage.recordMark(outerClass, &batch, 0)
    batch.append(packet, fate, via: link)
    batch.offload = segments.offload
  }

  /// Merges the first unread datagram and the following segments of its flow into a GSO packet.
  ///
  /// A packet socket sees merged UDP as one long datagram. UDP is therefore merged only if it has
  /// partial checksums, which show that the application itself has sent GSO packets.
  ///
  /// Frames from envelopes have complete checksums. They are verified, because coalescing would
  /// hide a checksum that was already wrong at the sender.
  @inline(__always)
  private func join() -> Segments? {
    let (buffer, areFromEnvelopes): (BorrowedBuffer, Bool) = (borrowed.buffer, isFromEnvelope(next))
    // Coalesce across PSH: the sender's bursts are not aligned with its GSO packets.
    guard let (first, source) = segment(in: next),
      var run = CoalescedSegments(buffer.bytes(first), passesPush: true),
      !areFromEnvelopes || !run.layout.isUDP && hasValidChecksum(buffer.bytes(first), run.layout)
    else { return nil }
    for number in (next &+ 1)..<opened.upperBound {
      // A relay must not be able to add a segment of its own to those from envelopes.
      guard isFromEnvelope(number) == areFromEnvelopes,
        let (frame, peer) = segment(in: number), peer == source,
        let longer = run.continued(by: buffer.bytes(frame), after: buffer.bytes(first)),
        !areFromEnvelopes || hasValidChecksum(buffer.bytes(frame), run.layout)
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
    return Segments(
      run: run, offload: joined, start: first.lowerBound, source: source,
      areFromEnvelopes: areFromEnvelopes)
  }

  /// Returns the envelopes in transit from datagram `next` on that have the same source peer,
  /// destination peer and label. Envelopes whose label must change are left to the stages.
  @inline(never)
  private func relayedEnvelopes(_ snapshot: ForwardingSnapshot) -> RelayedEnvelopes? {
    guard let (first, fate) = envelope(in: next, snapshot), let receiver = fate.verdict.relayed,
      first.count >= CoalescedSegments.sizeMin,
      snapshot.endpoints[Int(receiver.number)].sealsSleeve(frameLength: first.count),
      outerClass != ecnMask,
      envelopeECN(of: first) & ~snapshot.endpoints[Int(receiver.number)].envelopeClassMask == 0
    else { return nil }
    let (buffer, fields): (BorrowedBuffer, SleeveRecordFields?) =
      (borrowed.buffer, onlyFrame(in: next)?.fields)
    var (end, last): (Int, Range<Int>) = (next &+ 1, first)
    while end < opened.upperBound, let (frame, other) = onlyFrame(in: end),
      other.source == fields?.source, other.destination == fields?.destination,
      EndToEndStage.isEnvelope(buffer.bytes(frame)),
      buffer.bytes(frame).loadUInt48(at: 6) == buffer.bytes(first).loadUInt48(at: 6)
    { (end, last) = (end &+ 1, frame) }
    guard end &- next > 1 else { return nil }
    return RelayedEnvelopes(
      buffer: buffer, first: records(of: next), stride: borrowed.stride, count: end &- next,
      end: last.upperBound, origin: fate.origin, receiver: receiver)
  }

  // MARK: One datagram

  /// Returns a decrypted datagram's bit in `failed` and `envelopes`.
  @inline(__always)
  private func bit(_ number: Int) -> UInt64 {
    1 &<< UInt64(truncatingIfNeeded: number &- opened.lowerBound)
  }

  @inline(__always)
  private func isFromEnvelope(_ number: Int) -> Bool { envelopes & bit(number) != 0 }

  @inline(__always)
  private func envelopeECN(of envelope: Range<Int>) -> UInt8 {
    let buffer: BorrowedBuffer = borrowed.buffer
    return EnvelopeLabel(header: buffer.bytes(envelope)).trafficClass & ecnMask
  }

  @inline(__always)
  private func records(of number: Int) -> Range<Int> {
    let datagram: Range<Int> = borrowed.range(of: number, offload)
    let skipped: Int =
      FrameKey.Layout.sleeveTextOffset &+ (isFromEnvelope(number) ? EndToEndState.overhead : 0)
    return (datagram.lowerBound &+ skipped)..<datagram.upperBound
  }

  /// Returns nil unless the datagram is authentic and holds exactly one frame.
  @inline(__always)
  private func onlyFrame(in number: Int) -> (frame: Range<Int>, fields: SleeveRecordFields)? {
    let (records, buffer): (Range<Int>, BorrowedBuffer) = (records(of: number), borrowed.buffer)
    let frame: Range<Int> = (records.lowerBound &+ SleeveRecordHeader.length)..<records.upperBound
    guard failed & bit(number) == 0,
      let fields = SleeveRecordFields(beginning: buffer.bytes(records)),
      Int(fields.frameLength) == frame.count
    else { return nil }
    return (frame, fields)
  }

  /// Returns the datagram's only frame if it has a partial checksum or came out of an envelope.
  @inline(__always)
  private func segment(in number: Int) -> (frame: Range<Int>, source: PeerName)? {
    guard let (frame, fields) = onlyFrame(in: number),
      fields.destination == SleeveRecordFields.partialChecksumDestination || isFromEnvelope(number)
    else { return nil }
    return (frame, fields.source)
  }

  /// Returns the datagram's only frame if it is an envelope that is still encrypted.
  @inline(__always)
  private func envelope(
    in number: Int, _ snapshot: ForwardingSnapshot
  ) -> (frame: Range<Int>, fate: SleeveRecordVerdict)? {
    let buffer: BorrowedBuffer = borrowed.buffer
    guard let (frame, fields) = onlyFrame(in: number),
      EndToEndStage.isEnvelope(buffer.bytes(frame))
    else { return nil }
    let neighbour: EndpointRecord = snapshot.endpoints[Int(link.number)]
    return (frame, SleeveRecordVerdict(fields, from: neighbour, snapshot))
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
