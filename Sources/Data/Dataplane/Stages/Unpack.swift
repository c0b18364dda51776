// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Tables
internal import Wire

/// The plaintext records of a sleeve datagram, with its ingress link and source.
struct DecryptedDatagram: BitwiseCopyable {
  var records = Frame(address: 0, length: 0)
  var link = EndpointIndex(0)
  var sender = UnderlaySocketAddress(UnderlayAddress.any, port: 0)
  /// Whether the only record came out of an authentic envelope, and needs no end-to-end check.
  var isFromEnvelope: Bool = false
  var outerClass: UInt8 = 0
}

/// Queues decrypted sleeve datagrams and turns their records into batches of frames.
///
/// A datagram counts as one received frame, and each further record as a copy. Trailing garbage
/// counts as a copy dropped with `sleeveMalformed`. Only the last record stays in the datagram's
/// chunk; the others are copied, so that they can be sent before unpacking ends.
struct SleeveUnpackStage: ~Copyable {
  /// Queued datagrams, at most `Batch.capacity`.
  private(set) var count: Int = 0
  private var datagrams = [64 of DecryptedDatagram](repeating: DecryptedDatagram())
  /// The index of the datagram being unpacked.
  private var place: Int = 0
  /// The byte offset of the next record in the current datagram.
  private var offset: Int = 0
  /// The number of records already unpacked from the current datagram.
  private var recordCount: Int = 0
  /// The heartbeats and probes among the preceding records.
  private var specialCount: Int = 0

  mutating func append(_ datagram: DecryptedDatagram) {
    datagrams[count] = datagram
    count &+= 1
  }

  /// Replaces the batch with the next frames, possibly none. Call it until `count` is 0.
  @inline(never)
  mutating func fill(
    _ batch: inout Batch, _ heartbeats: inout HeartbeatStage, _ io: inout StageResources,
    snapshot: ForwardingSnapshot
  ) {
    (batch.count, batch.relayCount) = (0, 0)
    while place < count {
      guard unpack(&batch, &heartbeats, &io, snapshot: snapshot) else { return }
      (place, offset, recordCount, specialCount) = (place &+ 1, 0, 0, 0)
    }
    (place, count) = (0, 0)
  }

  /// Unpacks the current datagram; returns false if the batch is full before its last record.
  private mutating func unpack(
    _ batch: inout Batch, _ heartbeats: inout HeartbeatStage, _ io: inout StageResources,
    snapshot: ForwardingSnapshot
  ) -> Bool {
    let datagram: DecryptedDatagram = datagrams[place]
    let link = snapshot.endpoints[Int(datagram.link.number)]
    let length = Int(datagram.records.length)
    repeat {
      guard batch.count < Batch.capacity else { return false }
      if offset > 0 { io.counters.add(1, .copied) }
      guard recordCount < Self.recordCountMax,
        let record = record(of: datagram.records, at: offset, &io)
      else {
        io.drop(datagram.records, .sleeveMalformed)
        return true
      }
      recordCount &+= 1
      if record.isControlFrame { specialCount &+= 1 }
      let start = offset &+ SleeveRecordHeader.length
      offset = start &+ Int(record.fields.frameLength)
      if record.isControlFrame || Int(record.fields.frameLength) < EthernetHeader.length {
        end(
          record, of: datagram, at: start, isReported: specialCount <= Self.controlFrameCountMax,
          &heartbeats, &io, snapshot: snapshot)
        if offset == length { io.memory.give(datagram.records) }
      } else if let frame = take(start..<offset, of: datagram.records, &io) {
        var fields: SleeveRecordFields = record.fields
        if fields.destination == SleeveRecordFields.partialChecksumDestination,
          link.opening != EndpointRecord.noKey
        {
          fields.destination = snapshot.name
          _ = io.memory.finishChecksum(of: frame)
        }
        var fate = SleeveRecordVerdict(fields, from: link, snapshot)
        if datagram.isFromEnvelope { fate.isIndirect = false }
        DecapStage.recordMark(datagram.outerClass, &batch, batch.count)
        batch.append(frame, fate, via: datagram.link)
      } else {
        io.counters.add(1, dropped: .noFrameForCopy)
      }
    } while offset < length
    return true
  }

  /// The maximum number of records per datagram. The rest is dropped as `sleeveMalformed`.
  ///
  /// Weave Net sends at most 100, and Weft only as many as fit a chunk.
  private static var recordCountMax: Int { 256 }
  /// The maximum number of control frames reported per datagram.
  ///
  /// Peers send one at a time. The excess is dropped as `specialMisplaced` to protect the report
  /// ring.
  private static var controlFrameCountMax: Int { 4 }

  // MARK: One record

  /// A record's header and the classification of its frame.
  private struct RecordPrefix {
    let fields: SleeveRecordFields
    /// Whether the frame is a heartbeat or a probe.
    let isControlFrame: Bool

    /// Reads only the record header and the Ethernet header.
    init?(_ bytes: Span<UInt8>) {
      guard let fields = SleeveRecordFields(beginning: bytes) else { return nil }
      self.fields = fields
      isControlFrame =
        Int(fields.frameLength) >= EthernetHeader.length
        && SleeveControlFrame.isControlFrame(
          bytes.extracting(droppingFirst: SleeveRecordHeader.length))
    }
  }

  /// Parses the record at `offset`. Returns nil if it is truncated.
  @inline(__always)
  private mutating func record(
    of records: Frame, at offset: Int, _ io: inout StageResources
  ) -> RecordPrefix? {
    let left = Int(records.length) &- offset
    let beginning: RecordPrefix?
    if records.isChained {
      beginning = Self.beginning(of: records, at: offset, left: left, &io)
    } else {
      let rest = Frame(
        address: records.address &+ UInt32(truncatingIfNeeded: offset),
        length: UInt32(truncatingIfNeeded: left))
      beginning = RecordPrefix(io.memory.bytes(of: rest))
    }
    guard let beginning,
      Int(beginning.fields.frameLength) <= left &- SleeveRecordHeader.length
    else { return nil }
    return beginning
  }

  /// Parses a record prefix that may span two chunks.
  @inline(never)
  private static func beginning(
    of records: Frame, at offset: Int, left: Int, _ io: inout StageResources
  ) -> RecordPrefix? {
    let length = SleeveRecordHeader.length + EthernetHeader.length
    io.scratch.load(min(length, left), of: records, from: offset, in: io.memory)
    return RecordPrefix(io.scratch.bytes(min(length, left)))
  }

  /// Extracts the frame in `range`: in place for the last record, which consumes the datagram, and
  /// otherwise as a copy.
  ///
  /// Returns nil if chunks run out.
  private mutating func take(
    _ range: Range<Int>, of records: Frame, _ io: inout StageResources
  ) -> Frame? {
    let isLast = range.upperBound == Int(records.length)
    let address = records.address &+ UInt32(truncatingIfNeeded: range.lowerBound)
    let frame = Frame(address: address, length: UInt32(truncatingIfNeeded: range.count))
    guard records.isChained else { return isLast ? frame : io.memory.copy(frame) }
    // A chain's head must start within `Frame.headStartMax` bytes of its chunk.
    if isLast, range.lowerBound <= Self.headLossMax { return frame }
    let copy = io.memory.copy(records, from: range.lowerBound, length: range.count)
    if isLast { io.memory.give(records) }
    return copy
  }

  /// The maximum number of bytes that may be trimmed from a chain's head without copying.
  private static var headLossMax: Int { SleeveRecordHeader.length }

  /// Reports a control frame, or drops a record that is invalid or too short.
  @inline(never)
  private mutating func end(
    _ record: RecordPrefix, of datagram: DecryptedDatagram, at start: Int, isReported: Bool,
    _ heartbeats: inout HeartbeatStage, _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) {
    guard record.isControlFrame else {
      return io.counters.add(1, dropped: .innerTooShort)
    }
    let sender = PeerName(bits: snapshot.endpoints[Int(datagram.link.number)].name)
    guard isReported, record.fields.source == sender,
      record.fields.destination == snapshot.name,
      let special = special(
        of: datagram.records, at: start, length: Int(record.fields.frameLength), &io)
    else { return io.counters.add(1, dropped: .specialMisplaced) }
    let (kind, uid): (ControlFrame.Kind, UInt64) =
      switch special {
      case .heartbeat(let connectionUID): (.heartbeat, connectionUID)
      case .fragmentationTest: (.fragmentationTest, 0)
      case .damagedFragmentationTest: (.damagedFragmentationTest, 0)
      case .mtuTest: (.lengthTest, 0)
      }
    heartbeats.report(
      ControlFrame(
        name: sender, overlay: .sleeve, kind: kind, source: datagram.sender,
        frameLength: Int(record.fields.frameLength), connectionUID: uid,
        isMarked: datagram.outerClass & ecnMask == ecnMask), &io)
  }

  /// Parses the control frame at `start`.
  private mutating func special(
    of records: Frame, at start: Int, length: Int, _ io: inout StageResources
  ) -> SleeveControlFrame? {
    guard records.isChained else {
      let frame = Frame(
        address: records.address &+ UInt32(truncatingIfNeeded: start), length: UInt32(length))
      return SleeveControlFrame(io.memory.bytes(of: frame))
    }
    io.scratch.load(length, of: records, from: start, in: io.memory)
    return SleeveControlFrame(io.scratch.bytes(length))
  }
}

/// The forwarding decision for a sleeve record. Mirrors the logic for mesh VXLAN, but uses peer
/// names because short IDs may be missing.
struct SleeveRecordVerdict {
  /// `undecided` for local delivery, otherwise a relay or a drop.
  var verdict: Verdict
  /// The peer that originated the frame.
  var origin = Location(bits: 0)
  /// The source and destination short IDs. Invalid if the source has none.
  var network = VirtualNetwork(bits: 0)
  /// Whether the frame is for this host, came through a relay and awaits `EndToEndStage`.
  var isIndirect: Bool = false

  /// `link` is the link on which the datagram arrived.
  @inline(__always)
  init(
    _ fields: SleeveRecordFields, from link: EndpointRecord, _ snapshot: ForwardingSnapshot
  ) {
    let endpoints = snapshot.endpoints
    guard fields.source != snapshot.name else {
      verdict = .drop(.meshLoop)
      return
    }
    guard let sender = snapshot.peer(named: fields.source), Int(sender.number) < endpoints.count
    else {
      verdict = .drop(.peerUnknown)
      return
    }
    origin = Location(peer: sender)
    let number = endpoints[Int(sender.number)].shortID
    let source = ShortID(truncating: UInt32(number))
    guard fields.destination != snapshot.name else {
      // The destination ID is never read, so it may be unassigned.
      network = VirtualNetwork(
        from: source, to: ShortID(truncating: UInt32(snapshot.shortID)))
      verdict = .undecided
      isIndirect = fields.source.bits != link.name
      return
    }
    // A frame addressed to its own source peer is looping.
    guard fields.source != fields.destination else {
      verdict = .drop(.meshLoop)
      return
    }
    guard let receiver = snapshot.peer(named: fields.destination),
      Int(receiver.number) < endpoints.count
    else {
      verdict = .drop(.peerUnknown)
      return
    }
    let record = endpoints[Int(receiver.number)]
    // VXLAN cannot identify a source peer without a short ID.
    guard number != PeerEntry.nobody || record.overlay == .sleeve else {
      verdict = .drop(.peerUnknown)
      return
    }
    network = VirtualNetwork(
      from: source, to: ShortID(truncating: UInt32(record.shortID)))
    verdict = SleeveRecordVerdict.relay(to: receiver, record, from: link, snapshot)
  }

  /// Returns a relay verdict unless the next hop, by either overlay, is the previous hop. That
  /// would loop while routes converge.
  private static func relay(
    to peer: EndpointIndex, _ record: EndpointRecord, from link: EndpointRecord,
    _ snapshot: ForwardingSnapshot
  ) -> Verdict {
    guard record.isResolved else { return .drop(.nextHopUnresolved) }
    if sharesNextHop(record, with: link) { return .drop(.meshLoop) }
    let endpoints = snapshot.endpoints
    if record.overlay == .vxlan,
      let other = snapshot.link(to: PeerName(bits: link.name), by: .vxlan),
      Int(other.number) < endpoints.count, sharesNextHop(record, with: endpoints[Int(other.number)])
    {
      return .drop(.meshLoop)
    }
    return .relay(peer)
  }

  /// Returns whether two records have the same next hop. Neighbours may share an address, but not a
  /// port.
  private static func sharesNextHop(_ record: EndpointRecord, with other: EndpointRecord) -> Bool {
    record.destination == other.destination
      && record.template.destinationPort == other.template.destinationPort
  }
}

extension Batch {
  /// Appends the frame of a sleeve record, in the state that `DecapStage` leaves VXLAN in.
  @inline(__always)
  mutating func append(_ frame: Frame, _ fate: SleeveRecordVerdict, via link: EndpointIndex) {
    (verdicts[count], origins[count]) = (fate.verdict, fate.origin.bits)
    (networks[count], links[count], isUnpacked) = (fate.network, link, true)
    if fate.isIndirect { indirectRows |= 1 &<< UInt64(truncatingIfNeeded: count) }
    if fate.verdict.relayed != nil { relayCount &+= 1 }
    append(frame)
  }
}
