// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Sealing
internal import Tables
internal import Telemetry
internal import Wire

/// VXLAN in ESP.
///
/// A frame that is sent stays where it is: headers are written before it, where every chunk has
/// room, and ESP's trailer behind it. One for which its chunk has no room there, or that is in
/// several, is sealed elsewhere and goes on as a chain.
extension Worker {
  // MARK: Sending

  /// Packs the frames from row `first` on that are our own and go to one endpoint in ESP, with one
  /// look at its record; returns how many they were.
  @inline(never)
  mutating func packSealedRun(
    from first: Int, for endpoint: EndpointIndex, snapshot: ForwardingSnapshot
  ) -> Int {
    let endpoints = snapshot.endpoints
    guard Int(endpoint.number) < endpoints.count else { return 0 }
    let (record, verdict) = (endpoints[Int(endpoint.number)], batch.verdicts[first])
    guard record.isResolved, record.overlay == .vxlan else { return 0 }
    var row = first
    while row < batch.count, batch.verdicts[row] == verdict,
      !Location(bits: batch.origins[row]).isPeer
    {
      packSealed(batch.frames[row], record, from: .own(snapshot))
      row &+= 1
    }
    return row &- first
  }

  /// Makes a frame a packet that is sealed and sent at the latest by `flush`.
  @inline(__always)
  mutating func packSealed(_ frame: Frame, _ record: EndpointRecord, from source: MeshEntry) {
    let extra: Int = Int(record.template.extraLength)
    let headerLength: Int = ESPEnvelope.length &+ extra
    let longest = min(record.frameLengthMax, UInt32(ESPEnvelope.innerLengthMax &- extra))
    guard frame.length <= longest else { return drop(frame, .tooLongForUnderlay) }
    let trailerLength = ESPEnvelope.trailerLength(innerLength: Int(frame.length))
    let behind = UInt32(truncatingIfNeeded: trailerLength &+ ESPEnvelope.tagLength)
    guard frame.length &+ behind <= Frame.roomToChunkEnd(from: frame.address) else {
      return sendLongSealed(frame, record, from: source)
    }
    let sourcePort = EncapsulateStage.sourcePort(of: frame, in: memory)
    let packet = Frame(
      address: frame.address &- UInt32(truncatingIfNeeded: headerLength),
      length: frame.length &+ UInt32(truncatingIfNeeded: headerLength) &+ behind)
    var header = memory.mutableBytes(at: packet.address, length: headerLength)
    record.writeESP(
      into: &header, innerLength: Int(frame.length), sourcePort: sourcePort,
      source: source.shortID)
    var trailer = memory.mutableBytes(
      at: frame.address &+ frame.length, length: trailerLength)
    ESPEnvelope.writeTrailer(into: &trailer)
    if memory.mayPassClass(frame, by: record.template) {
      memory.copyClass(
        record.template.copiedClass, outwardsOf: packet, headerLength: headerLength)
    }
    if packer.waiting.isFull { flushSealing() }
    packer.waiting.append(
      packet, sealedFrom: ESPEnvelope.outerLength &+ extra, key: record.sealing, port: record.port)
  }

  /// Seals a frame that is in several chunks, or will be, elsewhere, and sends it after those that
  /// wait.
  @inline(never)
  private mutating func sendLongSealed(
    _ frame: Frame, _ record: EndpointRecord, from source: MeshEntry
  ) {
    flushSealing()
    let extra: Int = Int(record.template.extraLength)
    let length = ESPEnvelope.packetLength(innerLength: Int(frame.length)) &+ extra
    let sourcePort = EncapsulateStage.sourcePort(of: frame, in: memory)
    memory.gather(frame, into: &packer.scratch, at: ESPEnvelope.length &+ extra)
    packer.scratch.writeESP(
      around: Int(frame.length), record, sourcePort: sourcePort, source: source.shortID)
    memory.give(frame)
    guard let packet = memory.takeChain(length: length) else {
      return counters.add(1, to: WorkerCounter.index(of: .noFrameForCopy))
    }
    guard packer.scratch.seal((ESPEnvelope.outerLength &+ extra)..<length, record.sealing, of: keys)
    else {
      return drop(packet, .keyMissing)
    }
    memory.write(packer.scratch, length: length, into: packet)
    send(packet, to: record.port)
  }

  // MARK: Receiving

  /// Has a packet opened with the batch's others; one that is in several chunks is opened at once,
  /// and one that came over no link is dropped.
  @inline(__always)
  mutating func gatherPacket(
    _ row: Int, _ link: inout SecurityLink, snapshot: ForwardingSnapshot
  ) {
    let identifier = batch.associations[row].identifier
    if !link.isLink(of: identifier) { link = SecurityLink.find(identifier, snapshot) }
    let (linkKeys, refusal) = link.keys(from: batch.senders[address: row])
    if let refusal {
      batch.verdicts[row] = .drop(refusal)
    } else if batch.frames[row].isChained {
      openLongPacket(row, linkKeys, snapshot: snapshot)
    } else {
      arrivals.append(batch.frames[row], row: row, keys: linkKeys)
    }
  }

  @inline(never)
  private mutating func openLongPacket(
    _ row: Int, _ link: LinkKeys, snapshot: ForwardingSnapshot
  ) {
    let packet = batch.frames[row]
    let outcome = packer.scratch.open(packet, in: &memory, link, of: keys)
    guard outcome == .done else {
      batch.verdicts[row] = .drop(Worker.reason(ofPacket: outcome))
      return
    }
    let opened = VXLANOpened(
      packet: packer.scratch.bytes(Int(packet.length)), source: batch.senders[address: row],
      destination: batch.associations[row].address)
    if let opened {
      // Padding and tag may have chunks of their own.
      memory.truncate(&batch.frames[row], to: opened.innerOffset &+ opened.innerLength)
    }
    enter(opened, row, snapshot: snapshot)
  }

  /// Goes on with what is in a packet, or drops it.
  @inline(__always)
  mutating func endPacket(
    _ row: Int, _ outcome: SealingBatch.Outcome, snapshot: ForwardingSnapshot
  ) {
    guard outcome == .done else {
      batch.verdicts[row] = .drop(Worker.reason(ofPacket: outcome))
      return
    }
    let opened = VXLANOpened(
      packet: memory.bytes(of: batch.frames[row]), source: batch.senders[address: row],
      destination: batch.associations[row].address)
    enter(opened, row, snapshot: snapshot)
  }

  /// Goes on with what was in a packet, if it is what neighbours seal.
  @inline(__always)
  private mutating func enter(
    _ opened: VXLANOpened?, _ row: Int, snapshot: ForwardingSnapshot
  ) {
    guard let opened, isMeshPort(opened.destinationPort, snapshot) else {
      batch.verdicts[row] = .drop(.securityUnknown)
      return
    }
    DecapStage.enterFromMesh(Envelope(opened), &batch, row, memory, snapshot)
  }

  @inline(__always)
  private func isMeshPort(_ port: UInt16, _ snapshot: ForwardingSnapshot) -> Bool {
    port != 0 && (port == snapshot.meshPort || snapshot.isOtherMeshPort(port))
  }

  private static func reason(ofPacket outcome: SealingBatch.Outcome) -> DropReason {
    switch outcome {
    case .replayed: .replayed
    case .malformed: .outerMalformed
    case .notAuthentic: .notAuthentic
    case .keyMissing, .exhausted, .pending, .done: .securityUnknown
    }
  }
}

extension EndpointRecord {
  /// As `VXLANTemplate.writeESP`, in the family of its addresses.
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
  /// Writes headers and trailer around a frame of `innerLength` bytes that is where they leave
  /// room.
  mutating func writeESP(
    around innerLength: Int, _ record: EndpointRecord, sourcePort: UInt16, source: ShortID?
  ) {
    let headerLength: Int = ESPEnvelope.length &+ Int(record.template.extraLength)
    var header = mutableBytes(0..<headerLength)
    record.writeESP(
      into: &header, innerLength: innerLength, sourcePort: sourcePort, source: source)
    let end = headerLength &+ innerLength
    var packet = mutableBytes(0..<end)
    passClass(record.template.copiedClass, outwardsOf: &packet, headerLength: headerLength)
    let length = ESPEnvelope.trailerLength(innerLength: innerLength)
    var trailer = mutableBytes(end..<(end &+ length))
    ESPEnvelope.writeTrailer(into: &trailer)
  }
}
