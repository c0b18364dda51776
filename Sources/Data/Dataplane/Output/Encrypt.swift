// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Sealing
internal import Tables
internal import Wire

/// Encrypts and sends ESP packets and sleeve datagrams, in order.
///
/// Packets in one chunk are queued with their headers, and `flush` encrypts them in place with one
/// call. Chains are encrypted in scratch memory.
struct EncryptStage: ~Copyable {
  let keys: FrameKeys
  private var cryptoBatch = CryptoBatch()
  /// The queued packets; only `frames` and `verdicts` are used.
  private var packets = Batch()
  /// One bit for each queued packet that needs a UDP checksum over IPv6 after encryption.
  private var checksumRows: UInt64 = 0

  init(keys: FrameKeys) { self.keys = keys }

  @inline(__always)
  var queuedCount: Int { packets.count }

  /// Queues a packet for encryption from offset `outerLength`. The queue must not be full.
  @inline(__always)
  private mutating func append(
    _ packet: Frame, sealedFrom outerLength: Int, key: UInt16, isFragmentable: Bool = false,
    lane: UInt8 = 0, port: PortIndex
  ) {
    let outer = UInt32(truncatingIfNeeded: outerLength)
    var sealed = CryptoBatch.Packet(
      offset: packet.address &+ outer, length: packet.length &- outer, key: key)
    (sealed.isFragmentable, sealed.lane) = (isFragmentable, lane)
    cryptoBatch.append(sealed)
    let row = packets.count
    packets.frames[row] = packet
    packets.verdicts[row] = .forward(Location(port))
    packets.count = row &+ 1
  }

  /// Encrypts and sends the queued packets. A packet whose key is gone is dropped.
  @inline(never)
  mutating func flush(_ io: inout StageResources) {
    guard packets.count > 0 else { return }
    // The driver's own prefetches suffice for short frames.
    let slot: UInt16 = io.ports.slot(for: Location(bits: packets.verdicts[0].bits).port)
    if packets.frames[0].length > 192, slot < PortTable.capacity,
      case .memif(let driver) = io.ports.driver(of: slot)
    {
      driver.queue.predictDestinations(of: &cryptoBatch)
    }
    seal(in: &io.memory)
    let end: Int = packets.rows.upperBound
    var row: Int = 0
    while row < end {
      let sentCount: Int = io.sendRun(of: &packets, from: row)
      if let reason = packets.verdicts[row].dropReason {
        io.drop(packets.frames[row], reason)
      } else if sentCount == 0 {
        io.send(packets.frames[row], to: Location(bits: packets.verdicts[row].bits).port)
      }
      row &+= max(sentCount, 1)
    }
    cryptoBatch.removeAll()
    packets.count = 0
  }

  private mutating func seal(in memory: inout FrameMemory) {
    var bytes = memory.allBytes
    keys.seal(&cryptoBatch, in: &bytes)
    for row in packets.rows where cryptoBatch.outcome(of: row) != .done {
      packets.verdicts[row] = .drop(.keyMissing)
    }
    while checksumRows != 0 {
      memory.finishOuterChecksum(of: packets.frames[checksumRows.trailingZeroBitCount])
      checksumRows &= checksumRows &- 1
    }
  }

  // MARK: Sleeve

  /// Queues the datagram `frame`, whose UDP payload is `payload`.
  @inline(__always)
  mutating func enqueue(
    _ payload: Frame, outer frame: Frame, _ hop: SleeveHop, _ io: inout StageResources
  ) {
    guard !frame.isChained else { return sendLong(payload, outer: frame, hop, &io) }
    if packets.count == Batch.capacity { flush(&io) }
    if io.needsChecksum(hop) { checksumRows |= 1 &<< UInt64(packets.count) }
    append(
      frame, sealedFrom: hop.outerLength, key: hop.sealing, isFragmentable: hop.isFragmentable,
      lane: hop.lane.number, port: hop.port)
  }

  /// Flushes the queue, then encrypts a multi-buffer datagram in scratch memory and sends it.
  @inline(never)
  private mutating func sendLong(
    _ payload: Frame, outer frame: Frame, _ hop: SleeveHop, _ io: inout StageResources
  ) {
    flush(&io)
    let range = 0..<Int(payload.length)
    io.memory.gather(payload, into: &io.scratch, at: 0)
    guard
      io.scratch.seal(
        range, hop.sealing, of: keys, isFragmentable: hop.isFragmentable, lane: hop.lane.number)
    else { return io.drop(frame, .keyMissing) }
    io.memory.write(io.scratch, length: range.count, into: payload)
    io.send(frame, by: hop)
  }

  // MARK: VXLAN in ESP

  /// Encapsulates consecutive local frames for one endpoint in ESP, with a single record lookup.
  /// Returns their count.
  @inline(never)
  mutating func packEncryptedRun(
    from first: Int, for endpoint: EndpointIndex, _ batch: inout Batch, _ io: inout StageResources,
    snapshot: ForwardingSnapshot
  ) -> Int {
    let endpoints = snapshot.endpoints
    guard Int(endpoint.number) < endpoints.count else { return 0 }
    let (record, verdict) = (endpoints[Int(endpoint.number)], batch.verdicts[first])
    guard record.isResolved, record.overlay == .vxlan else { return 0 }
    var (row, mayRepeat): (Int, Bool) = (first, !record.template.isIPv6)
    while row < batch.count, batch.verdicts[row] == verdict,
      !Location(bits: batch.origins[row]).isPeer
    {
      packEncrypted(batch.frames[row], record, from: .own(snapshot), &io)
      let next: Int = mayRepeat ? packFlow(after: row, &batch, &io.memory) : row &+ 1
      // Interleaved flows pay for one attempt only.
      (row, mayRepeat) = (next, next > row &+ 1)
    }
    return row &- first
  }

  /// Gives the next frames of one IPv4 flow and length a copy of the headers and the trailer that
  /// the frame in `first` has just got. Returns the row of the first other frame.
  @inline(never)
  private mutating func packFlow(
    after first: Int, _ batch: inout Batch, _ memory: inout FrameMemory
  ) -> Int {
    let (model, last): (Frame, Int) = (batch.frames[first], packets.count &- 1)
    let headerLength = UInt32(ESPEncapsulation.length)
    var row: Int = first &+ 1
    guard last >= 0, packets.frames[last].address &+ headerLength == model.address,
      model.length >= HeaderWords.length, row < batch.count
    else { return row }
    var (packet, sealed): (Frame, CryptoBatch.Packet) = (packets.frames[last], cryptoBatch[last])
    let end: Int = min(batch.rows.upperBound, first &+ Batch.capacity &- last)
    while row < end, case let frame = batch.frames[row], frame.length == model.length,
      memory.isSameFlow(frame, as: model), batch.verdicts[row] == batch.verdicts[first],
      batch.origins[row] == batch.origins[first],
      packet.length &- headerLength <= Frame.roomToChunkEnd(from: frame.address)
    {
      packet.address = frame.address &- headerLength
      sealed.offset = packet.address &+ UInt32(ESPEncapsulation.outerLength)
      memory.copy(ESPEncapsulation.length, from: model.address &- headerLength, to: packet.address)
      // The trailer has at most 5 bytes, and the tag will replace the rest.
      memory.copy(8, from: model.address &+ model.length, to: frame.address &+ frame.length)
      cryptoBatch.append(sealed)
      packets.verdicts[packets.count] = packets.verdicts[last]
      packets.frames[packets.count] = packet
      (packets.count, row) = (packets.count &+ 1, row &+ 1)
    }
    return row
  }

  /// Encapsulates a frame in VXLAN and ESP. It is encrypted and sent no later than `flush`.
  @inline(__always)
  mutating func packEncrypted(
    _ frame: Frame, _ record: EndpointRecord, from source: IngressPeer, _ io: inout StageResources
  ) {
    let extra = Int(record.template.extraLength)
    let headerLength: Int = ESPEncapsulation.length &+ extra
    let longest = min(record.frameLengthMax, UInt32(ESPEncapsulation.innerLengthMax &- extra))
    guard frame.length <= longest else { return io.drop(frame, .tooLongForUnderlay) }
    let trailerLength = ESPEncapsulation.trailerLength(innerLength: Int(frame.length))
    let behind = UInt32(truncatingIfNeeded: trailerLength &+ ESPEncapsulation.tagLength)
    guard frame.length &+ behind <= Frame.roomToChunkEnd(from: frame.address) else {
      return sendLongEncrypted(frame, record, from: source, &io)
    }
    let sourcePort = EncapsulateStage.sourcePort(of: frame, in: io.memory)
    let packet = Frame(
      address: frame.address &- UInt32(truncatingIfNeeded: headerLength),
      length: frame.length &+ UInt32(truncatingIfNeeded: headerLength) &+ behind)
    var header = io.memory.mutableBytes(at: packet.address, length: headerLength)
    record.writeESP(
      into: &header, innerLength: Int(frame.length), sourcePort: sourcePort,
      source: source.shortID)
    var trailer = io.memory.mutableBytes(
      at: frame.address &+ frame.length, length: trailerLength)
    ESPEncapsulation.writeTrailer(into: &trailer)
    if io.memory.mayPassClass(frame, by: record.template) {
      io.memory.copyClass(
        record.template.copiedClass, outwardsOf: packet, headerLength: headerLength)
    }
    if packets.count == Batch.capacity { flush(&io) }
    append(
      packet, sealedFrom: ESPEncapsulation.outerLength &+ extra, key: record.sealing,
      port: record.port)
  }

  /// Flushes the queue, then builds and encrypts a multi-buffer ESP packet in scratch memory and
  /// sends it.
  @inline(never)
  private mutating func sendLongEncrypted(
    _ frame: Frame, _ record: EndpointRecord, from source: IngressPeer, _ io: inout StageResources
  ) {
    flush(&io)
    let extra = Int(record.template.extraLength)
    let length = ESPEncapsulation.packetLength(innerLength: Int(frame.length)) &+ extra
    let sourcePort = EncapsulateStage.sourcePort(of: frame, in: io.memory)
    io.memory.gather(frame, into: &io.scratch, at: ESPEncapsulation.length &+ extra)
    io.scratch.writeESP(
      around: Int(frame.length), record, sourcePort: sourcePort, source: source.shortID)
    io.memory.give(frame)
    guard let packet = io.memory.allocateFrame(length: length) else {
      return io.counters.add(1, dropped: .noFrameForCopy)
    }
    guard
      io.scratch.seal((ESPEncapsulation.outerLength &+ extra)..<length, record.sealing, of: keys)
    else {
      return io.drop(packet, .keyMissing)
    }
    io.memory.write(io.scratch, length: length, into: packet)
    io.send(packet, to: record.port)
  }
}

extension FrameMemory {
  /// Whether both frames are IPv4 without options, and are equal up to their ports except for the
  /// identification and the checksum.
  @inline(__always)
  fileprivate func isSameFlow(_ frame: Frame, as other: Frame) -> Bool {
    @inline(__always)
    func difference(at offset: Int) -> UInt64 {
      word(of: frame, at: offset) ^ word(of: other, at: offset)
    }
    guard difference(at: 30) | difference(at: 24) >> 16 == 0 else { return false }
    return difference(at: 0) | difference(at: 8) | difference(at: 16) & ~0xFFFF_0000 == 0
      && word(of: other, at: 8) >> 32 & 0xFF_FFFF == 0x45_0008
  }
}

extension EndpointRecord {
  /// Writes the outer headers of an ESP packet for the endpoint's address family.
  @inline(__always)
  @_lifetime(header: copy header)
  fileprivate func writeESP(
    into header: inout MutableSpan<UInt8>, innerLength: Int, sourcePort: UInt16, source: ShortID?
  ) {
    if template.isIPv6 {
      ipv6.writeESP(
        template, into: &header, innerLength: innerLength, sourcePort: sourcePort, source: source)
    } else {
      template.writeESP(
        into: &header, innerLength: innerLength, sourcePort: sourcePort, source: source)
    }
  }
}

extension ScratchMemory {
  /// Writes ESP headers and trailer around an inner frame that is already at its final offset.
  mutating func writeESP(
    around innerLength: Int, _ record: EndpointRecord, sourcePort: UInt16, source: ShortID?
  ) {
    let headerLength: Int = ESPEncapsulation.length &+ Int(record.template.extraLength)
    var header = mutableBytes(0..<headerLength)
    record.writeESP(
      into: &header, innerLength: innerLength, sourcePort: sourcePort, source: source)
    let end = headerLength &+ innerLength
    var packet = mutableBytes(0..<end)
    passClass(record.template.copiedClass, outwardsOf: &packet, headerLength: headerLength)
    let length = ESPEncapsulation.trailerLength(innerLength: innerLength)
    var trailer = mutableBytes(end..<(end &+ length))
    ESPEncapsulation.writeTrailer(into: &trailer)
  }
}
