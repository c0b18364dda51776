// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Sealing
internal import Tables
internal import Wire

/// Encrypts and decrypts relayed unicast frames with keys that the relays do not have.
///
/// The result, an envelope, is a non-IP Ethernet frame that any relay forwards unchanged:
///
///     fixed address 6 │ label 3, zeros 3 │ EtherType 2 │ sequence 8 │ tag 16 │ frame
///
/// From byte 8 on, an envelope has the layout of an encrypted sleeve datagram. Relays see each lane
/// in the `EnvelopeLabel` as one flow, and so keep it in order.
struct EndToEndStage: ~Copyable {
  private static var address: UInt64 { 0x02_77_65_66_74_00 }
  /// The second local experimental EtherType of IEEE 802.
  static var etherType: UInt16 { 0x88B6 }
  private static var overhead: UInt32 { UInt32(EndToEndState.overhead) }
  private static var datagramOffset: UInt32 { overhead &- UInt32(FrameKey.Layout.sleeveTextOffset) }

  private let keys: FrameKeys
  private var packets = CryptoBatch()
  /// The batch row of each entry in `packets`.
  private var rows = [64 of UInt8](repeating: 0)

  init(keys: FrameKeys) { self.keys = keys }

  /// Returns the part of an envelope that has the layout of a sleeve datagram.
  @inline(__always)
  static func datagram(in envelope: Range<Int>) -> Range<Int> {
    (envelope.lowerBound &+ Int(datagramOffset))..<envelope.upperBound
  }

  // MARK: Sending

  /// Encrypts the frames for peers that are reached through relays. Runs before encapsulation.
  @inline(never)
  mutating func encrypt(
    _ batch: inout Batch, _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) {
    packets.removeAll()
    for row in batch.rows where batch.verdicts[row].isForEndpoint {
      let (frame, receiver) = (batch.frames[row], Location(bits: batch.verdicts[row].bits))
      guard let record = snapshot.record(of: receiver), record.endToEnd.contains(.encrypts),
        record.isResolved
      else { continue }
      if frame.length > record.ownFrameLengthMax {
        batch.verdicts[row] = .tooLong(receiver.endpoint)
      } else if !frame.isChained {
        let label = EnvelopeLabel(for: frame, record, &io)
        var packet: CryptoBatch.Packet = Self.packet(
          prependHeader(to: &batch.frames[row], label, record, &io.memory), key: record.endToEndKey)
        packet.lane = label.lane
        enqueue(packet, row: row)
      } else if !encrypt(&batch.frames[row], for: record, &io) {
        batch.verdicts[row] = .drop(.keyMissing)
      }
    }
    guard packets.count > 0 else { return }
    var bytes = io.memory.allBytes
    keys.seal(&packets, in: &bytes)
    for place in 0..<packets.count where packets.outcome(of: place) != .done {
      batch.verdicts[Int(rows[place])] = .drop(.keyMissing)
    }
  }

  /// Turns one frame of less than 65,500 bytes into an envelope. If there is no key, returns false,
  /// and the caller must drop the frame.
  @inline(never)
  mutating func encrypt(
    _ frame: inout Frame, for record: EndpointRecord, _ io: inout StageResources
  ) -> Bool {
    let label = EnvelopeLabel(for: frame, record, &io)
    let datagram: Frame = prependHeader(to: &frame, label, record, &io.memory)
    io.memory.gather(datagram, into: &io.scratch, at: 0)
    guard io.scratch.seal(0..<Int(datagram.length), record.endToEndKey, of: keys, lane: label.lane)
    else { return false }
    io.memory.write(io.scratch, length: Int(datagram.length), into: datagram)
    return true
  }

  /// Reserves sequence numbers for the segments. Returns nil without a key or enough numbers.
  mutating func sealer(
    for offload: GSOMetadata, to record: EndpointRecord, lane: UInt8
  ) -> DatagramEncryptor? {
    let count: Int = offload.segmentCount
    let length: Int = offload.lengthOfSegments(prefixedBy: 0)
    guard
      let sealer = keys.sealer(for: count, textLength: length, key: record.endToEndKey, lane: lane),
      sealer.remainingCount == count
    else { return nil }
    return sealer
  }

  /// Returns the part of the envelope to encrypt. Clamps the MSS first, as relays no longer can.
  @inline(__always) @discardableResult
  mutating func prependHeader(
    to frame: inout Frame, _ label: EnvelopeLabel, _ record: EndpointRecord,
    _ memory: inout FrameMemory
  ) -> Frame {
    if memory.mayBeSYN(frame) { memory.clampSegmentSize(of: frame, to: record.ownFrameLengthMax) }
    frame = Frame(address: frame.address &- Self.overhead, length: frame.length &+ Self.overhead)
    var header = memory.mutableBytes(at: frame.address, length: EthernetHeader.length)
    header.storeUInt48(Self.address, at: 0)
    header.store(0 as UInt32, at: 8)
    label.write(into: &header)
    header.store(Self.etherType, at: 12)
    return frame.dropping(Self.datagramOffset)
  }

  // MARK: Receiving

  /// Marks the VXLAN frames for this host that did not arrive on their source peer's own link.
  @inline(never)
  static func markIndirectRows(of batch: inout Batch, snapshot: ForwardingSnapshot) {
    var (last, isLastDirect): (Int, Bool) = (-1, false)
    for row in batch.rows
    where batch.verdicts[row] == .undecided && Location(bits: batch.origins[row]).isPeer {
      if last < 0 || batch.origins[row] != batch.origins[last]
        || batch.senders[address: row] != batch.senders[address: last]
        || batch.associations[row].identifier != batch.associations[last].identifier
      {
        (last, isLastDirect) = (row, isDirect(row, &batch, snapshot))
      }
      if !isLastDirect { batch.indirectRows |= 1 &<< UInt64(truncatingIfNeeded: row) }
    }
  }

  private static func isDirect(
    _ row: Int, _ batch: inout Batch, _ snapshot: ForwardingSnapshot
  ) -> Bool {
    guard let link = snapshot.linkByVXLAN(to: Location(bits: batch.origins[row]).endpoint) else {
      return false
    }
    let sender: UnderlayAddress = batch.senders[address: row]
    guard snapshot.neighbour(at: sender) == .encrypted else {
      return link.record.acceptsUnencrypted && link.record.isFrom(sender)
    }
    // Only ESP is accepted from this sender, so the row has an authenticated SPI.
    return snapshot.link(ofSecurity: batch.associations[row].identifier) == link.index
  }

  /// Decrypts the envelopes among `batch.indirectRows`, and drops the unicast frames that should
  /// have been envelopes.
  @inline(never)
  mutating func decrypt(
    _ batch: inout Batch, _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) {
    packets.removeAll()
    while batch.indirectRows != 0 {
      let row: Int = batch.indirectRows.trailingZeroBitCount
      batch.indirectRows &= batch.indirectRows &- 1
      guard let record = snapshot.record(of: Location(bits: batch.origins[row])) else { continue }
      let frame: Frame = batch.frames[row]
      guard record.endToEnd.contains(.decrypts), !batch.isGSO,
        Self.isEnvelope(io.memory.bytes(of: frame))
      else {
        // `ParseStage` punts or drops every control frame.
        if record.endToEnd.contains(.verifies), io.memory.isUnicast(frame),
          !SleeveControlFrame.isControlFrame(io.memory.bytes(of: frame))
        {
          batch.verdicts[row] = .drop(.notSealed)
        }
        continue
      }
      let datagram: Frame = frame.dropping(Self.datagramOffset)
      if frame.isChained {
        let outcome = io.scratch.open(datagram, in: &io.memory, ReceiveKeyIndices(record), of: keys)
        Self.finish(row, outcome, &batch, &io.memory)
      } else {
        var packet: CryptoBatch.Packet = Self.packet(datagram, key: record.opening)
        packet.formerKey = record.previousReceiveKey
        enqueue(packet, row: row)
      }
    }
    guard packets.count > 0 else { return }
    var bytes = io.memory.allBytes
    keys.open(&packets, in: &bytes)
    for place in 0..<packets.count {
      Self.finish(Int(rows[place]), packets.outcome(of: place), &batch, &io.memory)
    }
  }

  @inline(__always)
  static func isEnvelope(_ frame: Span<UInt8>) -> Bool {
    frame.count >= Int(overhead) &+ EthernetHeader.length && frame.loadUInt48(at: 0) == address
      && frame.loadUInt16(at: 12) == etherType
  }

  @inline(__always)
  private static func finish(
    _ row: Int, _ outcome: CryptoBatch.Outcome, _ batch: inout Batch, _ memory: inout FrameMemory
  ) {
    if let reason = DropReason(datagram: outcome) {
      batch.verdicts[row] = .drop(reason)
    } else {
      let marks: UInt8 = EnvelopeLabel(header: memory.bytes(of: batch.frames[row])).trafficClass
      batch.frames[row] = batch.frames[row].dropping(overhead)
      if marks & ecnMask == ecnMask, !memory.markCongestion(in: batch.frames[row]) {
        batch.verdicts[row] = .drop(.congestionWithoutECN)
      }
    }
  }

  @inline(__always)
  private static func packet(_ datagram: Frame, key: UInt16) -> CryptoBatch.Packet {
    CryptoBatch.Packet(offset: datagram.address, length: datagram.length, key: key)
  }

  @inline(__always)
  private mutating func enqueue(_ packet: CryptoBatch.Packet, row: Int) {
    rows[packets.count] = UInt8(truncatingIfNeeded: row)
    packets.append(packet)
  }
}

extension Frame {
  @inline(__always)
  fileprivate func dropping(_ count: UInt32) -> Frame {
    Frame(address: address &+ count, length: length &- count)
  }
}

extension FrameMemory {
  /// Whether the destination MAC address lacks the group bit.
  @inline(__always)
  func isUnicast(_ frame: Frame) -> Bool { word(of: frame, at: 0) & 1 == 0 }
}

extension ForwardingSnapshot {
  @inline(__always)
  func has(_ rule: EndToEndRules, for location: Location) -> Bool {
    endToEndRules.contains(rule) && record(of: location)?.endToEnd.contains(rule) == true
  }
}
