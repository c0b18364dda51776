// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Sealing
internal import Tables
internal import Wire

/// Authenticates and decrypts ESP packets and sleeve datagrams in place.
struct DecryptStage: ~Copyable {
  private let keys: FrameKeys
  private var packets = CryptoBatch()
  /// The batch row of each entry in `packets`.
  private var rows = [64 of UInt8](repeating: 0)

  init(keys: FrameKeys) { self.keys = keys }

  /// Decrypts the batch's ESP packets (`Verdict.decrypt`) and sleeve datagrams (`Verdict.unpack`)
  /// in one pass, dropping failures.
  ///
  /// ESP payloads continue as mesh VXLAN. Sleeve datagrams, encrypted or not, are trimmed to their
  /// records.
  @inline(never)
  mutating func process(
    _ batch: inout Batch, _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) {
    packets.removeAll()
    var link = ESPLinkCache()
    for row in batch.rows {
      if batch.verdicts[row] == .decrypt {
        gatherPacket(row, &link, &batch, &io, snapshot: snapshot)
      } else if batch.verdicts[row] == .unpack {
        gatherDatagram(row, &batch, &io, snapshot: snapshot)
      }
    }
    guard packets.count > 0 else { return }
    open(in: &io.memory)
    var accepted: AcceptedSender?
    for place in 0..<min(packets.count, CryptoBatch.capacity) {
      let row = Int(rows[place])
      let outcome = packets.outcome(of: place)
      if batch.verdicts[row] == .decrypt {
        endPacket(row, outcome, &accepted, &batch, &io, snapshot: snapshot)
      } else {
        endDatagram(row, outcome, &batch)
      }
    }
  }

  /// Decrypts datagrams in a driver's buffer. For each index below `count`, at most 64, `datagram`
  /// returns a datagram's range and keys, or nil to skip the index.
  ///
  /// Counts the datagrams that fail as dropped, and returns a bitmap of their indices.
  @inline(always)
  mutating func open(
    count: Int, in borrowed: BorrowedBuffer, _ io: inout StageResources,
    _ datagram: (Int) -> (range: Range<Int>, keys: ReceiveKeyIndices)?
  ) -> UInt64 {
    packets.removeAll()
    for place in 0..<count {
      guard let (range, keys) = datagram(place) else { continue }
      let frame = Frame(address: UInt32(range.lowerBound), length: UInt32(range.count))
      append(frame, row: place, keys: keys)
    }
    var (buffer, failed): (BorrowedBuffer, UInt64) = (borrowed, 0)
    var bytes = buffer.mutableBytes(0..<borrowed.count)
    keys.open(&packets, in: &bytes)
    for index in 0..<packets.count {
      guard let reason = DropReason(datagram: packets.outcome(of: index)) else { continue }
      io.counters.add(1, dropped: reason)
      failed |= 1 &<< UInt64(rows[index])
    }
    return failed
  }

  @inline(__always)
  private mutating func open(in memory: inout FrameMemory) {
    var bytes = memory.allBytes
    keys.open(&packets, in: &bytes)
  }

  /// Queues a single-buffer packet for decryption.
  @inline(__always)
  private mutating func append(_ frame: Frame, row: Int, keys: ReceiveKeyIndices) {
    var packet = CryptoBatch.Packet(
      offset: frame.address, length: frame.length, key: keys.opening)
    packet.formerKey = keys.previousReceiveKey
    rows[packets.count] = UInt8(truncatingIfNeeded: row)
    packets.append(packet)
  }

  // MARK: ESP

  /// Queues an ESP packet for decryption. Decrypts chained packets immediately and drops packets of
  /// unknown links.
  @inline(__always)
  private mutating func gatherPacket(
    _ row: Int, _ link: inout ESPLinkCache, _ batch: inout Batch, _ io: inout StageResources,
    snapshot: ForwardingSnapshot
  ) {
    let identifier = batch.associations[row].identifier
    if !link.isLink(of: identifier) { link = ESPLinkCache.find(identifier, snapshot) }
    let (linkKeys, refusal) = link.keys(from: batch.senders[address: row])
    if let refusal {
      batch.verdicts[row] = .drop(refusal)
    } else if batch.frames[row].isChained {
      openLongPacket(row, linkKeys, &batch, &io, snapshot: snapshot)
    } else {
      append(batch.frames[row], row: row, keys: linkKeys)
    }
  }

  @inline(never)
  private mutating func openLongPacket(
    _ row: Int, _ link: ReceiveKeyIndices, _ batch: inout Batch, _ io: inout StageResources,
    snapshot: ForwardingSnapshot
  ) {
    let packet = batch.frames[row]
    let outcome = io.scratch.open(packet, in: &io.memory, link, of: keys)
    guard outcome == .done else {
      batch.verdicts[row] = .drop(Self.reason(ofPacket: outcome))
      return
    }
    let opened = ParsedVXLAN(
      packet: io.scratch.bytes(Int(packet.length)), source: batch.senders[address: row],
      destination: batch.associations[row].address)
    if let opened {
      // Padding and tag may occupy extra chunks.
      io.memory.truncate(&batch.frames[row], to: opened.innerOffset &+ opened.innerLength)
    }
    enter(opened, row, &batch, &io, snapshot: snapshot)
  }

  /// Parses a decrypted ESP packet, or drops it if decryption failed.
  @inline(__always)
  private mutating func endPacket(
    _ row: Int, _ outcome: CryptoBatch.Outcome, _ accepted: inout AcceptedSender?,
    _ batch: inout Batch, _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) {
    guard outcome == .done else {
      batch.verdicts[row] = .drop(Self.reason(ofPacket: outcome))
      return
    }
    let opened = ParsedVXLAN(
      packet: io.memory.bytes(of: batch.frames[row]), source: batch.senders[address: row],
      destination: batch.associations[row].address)
    if let opened, let accepted, accepted.hasSent(opened) {
      batch.frames[row].address &+= UInt32(truncatingIfNeeded: opened.innerOffset)
      batch.frames[row].length = UInt32(truncatingIfNeeded: opened.innerLength)
      (batch.origins[row], batch.networks[row]) = (accepted.origin, opened.network)
      batch.verdicts[row] = .undecided
      return
    }
    enter(opened, row, &batch, &io, snapshot: snapshot)
    if let opened, batch.verdicts[row] == .undecided {
      accepted = AcceptedSender(headers: OuterHeaderFields(opened), origin: batch.origins[row])
    }
  }

  /// Accepts an ESP payload only if it is VXLAN to a mesh port.
  @inline(__always)
  private mutating func enter(
    _ opened: ParsedVXLAN?, _ row: Int, _ batch: inout Batch, _ io: inout StageResources,
    snapshot: ForwardingSnapshot
  ) {
    guard let opened, Self.isMeshPort(opened.destinationPort, snapshot) else {
      batch.verdicts[row] = .drop(.securityUnknown)
      return
    }
    DecapStage.enterFromMesh(OuterHeaderFields(opened), &batch, row, io.memory, snapshot)
  }

  @inline(__always)
  private static func isMeshPort(_ port: UInt16, _ snapshot: ForwardingSnapshot) -> Bool {
    port != 0 && (port == snapshot.meshPort || snapshot.isOtherMeshPort(port))
  }

  private static func reason(ofPacket outcome: CryptoBatch.Outcome) -> DropReason {
    switch outcome {
    case .replayed: .replayed
    case .malformed: .outerMalformed
    case .notAuthentic: .notAuthentic
    case .keyMissing, .exhausted, .pending, .done: .securityUnknown
    }
  }

  // MARK: Sleeve

  /// Queues a sleeve datagram for decryption.
  ///
  /// Handles unencrypted and chained datagrams immediately, and drops those of unknown links.
  private mutating func gatherDatagram(
    _ row: Int, _ batch: inout Batch, _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) {
    let frame = batch.frames[row]
    // Too short to contain a record.
    guard frame.length >= UInt32(SleeveHeader.length + SleeveRecordHeader.length) else {
      batch.verdicts[row] = .drop(.sleeveMalformed)
      return
    }
    let sender = PeerName(bits: io.memory.word(of: frame, at: 0).byteSwapped >> 16)
    // The link may be unresolved: the accepting side learns the return address from a heartbeat.
    guard let link = snapshot.link(to: sender, by: .sleeve),
      let record = snapshot.record(of: Location(link)), record.isReceiving
    else {
      batch.verdicts[row] = .drop(.endpointUnknown)
      return
    }
    guard !record.isTrusted || Self.isFromTrustedSource(row, of: record, &batch, snapshot) else {
      batch.verdicts[row] = .drop(.notSealed)
      return
    }
    batch.links[row] = link
    gatherDatagram(row, ReceiveKeyIndices(record), &batch, &io)
  }

  /// Whether a datagram of a trusted link comes from the neighbour's address or a frame stream.
  ///
  /// Until the link is resolved, the address of any trusted neighbour passes.
  @inline(never)
  private static func isFromTrustedSource(
    _ row: Int, of link: EndpointRecord, _ batch: inout Batch, _ snapshot: ForwardingSnapshot
  ) -> Bool {
    let sender: UnderlayAddress = batch.senders[address: row]
    let port: PortIndex = Location(bits: batch.origins[row]).port
    guard let source: NeighbourSource = snapshot.neighbour(at: sender) else { return false }
    return source == .frameStreams(through: port)
      || source.acceptsUnencrypted(through: port) && (!link.isResolved || link.isFrom(sender))
  }

  private mutating func gatherDatagram(
    _ row: Int, _ link: ReceiveKeyIndices, _ batch: inout Batch, _ io: inout StageResources
  ) {
    let frame = batch.frames[row]
    if link.opening == EndpointRecord.noKey {
      skip(SleeveHeader.length, of: row, &batch)
    } else if frame.length < UInt32(FrameKey.Layout.sleeveTextOffset) {
      batch.verdicts[row] = .drop(.sleeveMalformed)
    } else if frame.isChained {
      endDatagram(row, io.scratch.open(frame, in: &io.memory, link, of: keys), &batch)
    } else {
      append(frame, row: row, keys: link)
    }
  }

  /// Trims a decrypted datagram to its records, or drops it if decryption failed.
  @inline(__always)
  private mutating func endDatagram(
    _ row: Int, _ outcome: CryptoBatch.Outcome, _ batch: inout Batch
  ) {
    guard let reason = DropReason(datagram: outcome) else {
      return skip(FrameKey.Layout.sleeveTextOffset, of: row, &batch)
    }
    batch.verdicts[row] = .drop(reason)
  }

  /// Removes `count` bytes from the front of a frame.
  @inline(__always)
  private mutating func skip(_ count: Int, of row: Int, _ batch: inout Batch) {
    batch.frames[row].address &+= UInt32(truncatingIfNeeded: count)
    batch.frames[row].length &-= UInt32(truncatingIfNeeded: count)
  }
}

extension DropReason {
  /// Maps a sleeve decryption outcome to a drop reason. Nil on success.
  @inline(__always)
  init?(datagram outcome: CryptoBatch.Outcome) {
    switch outcome {
    case .done: return nil
    case .replayed: self = .replayed
    case .malformed: self = .sleeveMalformed
    case .notAuthentic, .keyMissing, .exhausted, .pending: self = .notAuthentic
    }
  }
}

/// The indices of a link's current and previous receive keys.
struct ReceiveKeyIndices: BitwiseCopyable {
  /// The index of the current receive key.
  let opening: UInt16
  let previousReceiveKey: UInt16

  init() {
    opening = FrameKeys.none
    previousReceiveKey = FrameKeys.none
  }

  @inline(__always)
  init(_ record: EndpointRecord) {
    opening = record.opening
    previousReceiveKey = record.previousReceiveKey
  }
}

/// The last ESP packet accepted for local delivery. Packets with the same headers skip the lookups.
private struct AcceptedSender: BitwiseCopyable {
  let headers: OuterHeaderFields
  /// The ingress `Location`, as raw bits.
  let origin: UInt32

  @inline(__always)
  func hasSent(_ packet: ParsedVXLAN) -> Bool {
    packet.source == headers.source && packet.network == headers.network
      && packet.destinationPort == headers.destinationPort
  }
}

/// Caches the link of an SPI across consecutive ESP packets.
private struct ESPLinkCache: BitwiseCopyable {
  /// The SPI, or `.max` if the cache is empty.
  private let identifier: UInt64
  private let keys: ReceiveKeyIndices
  /// The underlay address of the link's remote end.
  private let address: UnderlayAddress
  /// Whether the link's next hop is known, in which case packets must come from `address`.
  private let isResolved: Bool
  /// Why all packets with this SPI are dropped; nil if they are not.
  private let refusal: DropReason?

  /// An empty cache that matches no SPI.
  init() { self.init(identifier: .max, refusal: .securityUnknown) }

  private init(identifier: UInt64, refusal: DropReason) {
    self.identifier = identifier
    keys = ReceiveKeyIndices()
    address = UnderlayAddress.any
    isResolved = false
    self.refusal = refusal
  }

  private init(identifier: UInt64, _ record: EndpointRecord) {
    self.identifier = identifier
    keys = ReceiveKeyIndices(record)
    address = record.destination
    isResolved = record.isResolved
    refusal = record.isReceiving ? nil : .endpointUnknown
  }

  @inline(__always)
  func isLink(of identifier: UInt32) -> Bool { self.identifier == UInt64(identifier) }

  @inline(never)
  static func find(_ identifier: UInt32, _ snapshot: ForwardingSnapshot) -> ESPLinkCache {
    let endpoints = snapshot.endpoints
    guard let link = snapshot.link(ofSecurity: identifier), Int(link.number) < endpoints.count
    else { return ESPLinkCache(identifier: UInt64(identifier), refusal: .securityUnknown) }
    return ESPLinkCache(identifier: UInt64(identifier), endpoints[Int(link.number)])
  }

  /// Returns the keys for a packet from `source`, or a reason to drop it.
  ///
  /// The source is not checked while the link is unresolved.
  @inline(__always)
  func keys(from source: UnderlayAddress) -> (keys: ReceiveKeyIndices, refusal: DropReason?) {
    let isOther = isResolved && address != source
    return (keys, refusal ?? (isOther ? .endpointUnknown : nil))
  }
}
