// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Sealing
internal import Tables
internal import Telemetry
internal import Wire

/// A datagram of sleeve that is open: `records` is what is in it after the sender's name, in clear.
struct OpenedDatagram: BitwiseCopyable {
  var records = Frame(address: 0, length: 0)
  /// The link that it came over.
  var link = EndpointIndex(0)
  var sender = UnderlaySocketAddress(UnderlayAddress.any, port: 0)
}

/// Datagrams of sleeve that were opened, until their records are taken out.
///
/// What a batch held of them is kept here, because the frames in them use the batch anew.
struct OpenedDatagrams: ~Copyable {
  private(set) var count = 0
  /// As many as a batch has.
  private var datagrams = [64 of OpenedDatagram](repeating: OpenedDatagram())

  /// Keeps another one.
  mutating func append(_ datagram: OpenedDatagram) {
    datagrams[count] = datagram
    count &+= 1
  }

  subscript(place: Int) -> OpenedDatagram { datagrams[place] }

  /// Forgets all of them.
  mutating func removeAll() { count = 0 }
}

extension DropReason {
  /// Why a datagram of sleeve ends that was to be opened; nil if it has opened.
  @inline(__always)
  init?(datagram outcome: SealingBatch.Outcome) {
    switch outcome {
    case .done: return nil
    case .replayed: self = .replayed
    case .malformed: self = .sleeveMalformed
    case .notAuthentic, .keyMissing, .exhausted, .pending: self = .notAuthentic
    }
  }
}

/// Receives datagrams of sleeve.
extension Worker {
  // MARK: Opening

  /// Has a datagram opened with the batch's others, if it is sealed and in one chunk.
  ///
  /// One in clear or in several chunks is its records at once, and one that came over no link is
  /// dropped.
  mutating func gatherDatagram(_ row: Int, snapshot: ForwardingSnapshot) {
    let frame = batch.frames[row]
    // What is shorter than a name and a record's header has nothing in it.
    guard frame.length >= UInt32(SleeveHeader.length + SleeveRecordHeader.length) else {
      batch.verdicts[row] = .drop(.sleeveMalformed)
      return
    }
    let sender = PeerName(bits: memory.word(of: frame, at: 0).byteSwapped >> 16)
    let endpoints = snapshot.endpoints
    guard let link = snapshot.link(to: sender, by: .sleeve), Int(link.number) < endpoints.count
    else {
      batch.verdicts[row] = .drop(.endpointUnknown)
      return
    }
    let record = endpoints[Int(link.number)]
    // There may be no way back yet: who was dialled learns it from a heartbeat.
    guard record.isReceiving else {
      batch.verdicts[row] = .drop(.endpointUnknown)
      return
    }
    batch.links[row] = link
    gatherDatagram(row, LinkKeys(record))
  }

  private mutating func gatherDatagram(_ row: Int, _ link: LinkKeys) {
    let frame = batch.frames[row]
    if link.opening == EndpointRecord.noKey {
      skip(SleeveHeader.length, of: row)
    } else if frame.length < UInt32(FrameKey.Layout.sleeveTextOffset) {
      batch.verdicts[row] = .drop(.sleeveMalformed)
    } else if frame.isChained {
      endDatagram(row, packer.scratch.open(frame, in: &memory, link, of: keys))
    } else {
      arrivals.append(frame, row: row, keys: link)
    }
  }

  /// A datagram that opened is its records from here on.
  @inline(__always)
  mutating func endDatagram(_ row: Int, _ outcome: SealingBatch.Outcome) {
    guard let reason = DropReason(datagram: outcome) else {
      return skip(FrameKey.Layout.sleeveTextOffset, of: row)
    }
    batch.verdicts[row] = .drop(reason)
  }

  /// The frame begins behind what surrounded the records.
  @inline(__always)
  private mutating func skip(_ count: Int, of row: Int) {
    batch.frames[row].address &+= UInt32(truncatingIfNeeded: count)
    batch.frames[row].length &-= UInt32(truncatingIfNeeded: count)
  }

  // MARK: Records

  /// Takes the records out of the batch's datagrams of sleeve (`Verdict.unpack`), which are opened
  /// by now, and carries the frames to their ends, in as many batches as they need.
  ///
  /// A datagram counts as received once. Each record after the first counts as a copy, and so do
  /// bytes behind the last whole one, which end as `sleeveMalformed`. The last record stays in the
  /// datagram's chunk and the others get chunks of their own, so that frames can leave in the order
  /// of their records while there are more to come.
  @inline(never)
  mutating func unpackAll(_ slot: UInt16, snapshot: ForwardingSnapshot) {
    batch.count = 0
    batch.relayCount = 0
    for place in 0..<datagrams.count { unpack(datagrams[place], slot, snapshot: snapshot) }
    datagrams.removeAll()
    carryRows(slot, snapshot: snapshot)
  }

  private mutating func unpack(
    _ datagram: OpenedDatagram, _ slot: UInt16, snapshot: ForwardingSnapshot
  ) {
    let link = snapshot.endpoints[Int(datagram.link.number)]
    let length = Int(datagram.records.length)
    var offset = 0
    var recordCount = 0
    var specialCount = 0
    repeat {
      if offset > 0 { counters.add(1, to: WorkerCounter.copied.rawValue) }
      guard recordCount < Worker.recordCountMax,
        let record = record(of: datagram.records, at: offset)
      else {
        return drop(datagram.records, .sleeveMalformed)
      }
      recordCount &+= 1
      if record.isSpecial { specialCount &+= 1 }
      let start = offset &+ SleeveRecordHeader.length
      offset = start &+ Int(record.fields.frameLength)
      if record.isSpecial || Int(record.fields.frameLength) < EthernetHeader.length {
        end(
          record, of: datagram, at: start, isReported: specialCount <= Worker.specialCountMax,
          snapshot: snapshot)
        if offset == length { memory.give(datagram.records) }
      } else if let frame = take(start..<offset, of: datagram.records) {
        var fields: SleeveRecordFields = record.fields
        if fields.destination == SleeveRecordFields.unfinishedDestination,
          link.opening != EndpointRecord.noKey
        {
          fields.destination = snapshot.name
          _ = memory.finishChecksum(of: frame)
        }
        enter(frame, fields, link, snapshot: snapshot)
        if batch.count == Batch.capacity { carryRows(slot, snapshot: snapshot) }
      } else {
        counters.add(1, to: WorkerCounter.index(of: .noFrameForCopy))
      }
    } while offset < length
  }

  /// Records of one datagram that are looked at.
  ///
  /// Weave Net puts in 100 at most, and we no more than fit a chunk. What follows ends as
  /// `sleeveMalformed`.
  private static var recordCountMax: Int { 256 }
  /// Heartbeats and tests of one datagram that are reported.
  ///
  /// Each comes alone; more would take the room of others' reports, and end as `specialMisplaced`.
  private static var specialCountMax: Int { 4 }

  /// Carries the rows on from where frames that came by VXLAN are after `DecapStage`.
  @inline(never)
  private mutating func carryRows(_ slot: UInt16, snapshot: ForwardingSnapshot) {
    guard batch.count > 0 else { return }
    if isObserved {
      carryUnpacked(slot, Observed.self, snapshot: snapshot)
    } else {
      carryUnpacked(slot, Unobserved.self, snapshot: snapshot)
    }
    batch.count = 0
    batch.relayCount = 0
  }

  // MARK: One record

  /// What a record begins with.
  private struct RecordBeginning {
    let fields: SleeveRecordFields
    /// Whether the frame is one between the ends of the sleeve.
    let isSpecial: Bool

    /// Reads a record's header and as much of the frame as an Ethernet header needs, and no more.
    init?(_ bytes: Span<UInt8>) {
      guard let fields = SleeveRecordFields(beginning: bytes) else { return nil }
      self.fields = fields
      isSpecial =
        Int(fields.frameLength) >= EthernetHeader.length
        && SleeveSpecialFrame.isSpecial(bytes.extracting(droppingFirst: SleeveRecordHeader.length))
    }
  }

  /// The beginning of the record at `offset`; nil if it is not whole.
  @inline(__always)
  private mutating func record(of records: Frame, at offset: Int) -> RecordBeginning? {
    let left = Int(records.length) &- offset
    let beginning: RecordBeginning?
    if records.isChained {
      beginning = Worker.beginning(
        of: records, at: offset, left: left, in: memory, by: &packer.scratch)
    } else {
      let rest = Frame(
        address: records.address &+ UInt32(truncatingIfNeeded: offset),
        length: UInt32(truncatingIfNeeded: left))
      beginning = RecordBeginning(memory.bytes(of: rest))
    }
    guard let beginning,
      Int(beginning.fields.frameLength) <= left &- SleeveRecordHeader.length
    else { return nil }
    return beginning
  }

  /// What a record begins with that may lie in two chunks.
  @inline(never)
  private static func beginning(
    of records: Frame, at offset: Int, left: Int, in memory: borrowing FrameMemory,
    by scratch: inout ScratchMemory
  ) -> RecordBeginning? {
    let length = SleeveRecordHeader.length + EthernetHeader.length
    var bytes = scratch.mutableBytes(0..<min(length, left))
    memory.read(records, from: offset, into: &bytes)
    return RecordBeginning(bytes.span)
  }

  /// The frame that lies in `range` of a datagram's records: the last one in place, others copied.
  ///
  /// Nil if there is no chunk for a copy. After the last one the datagram is no more.
  private mutating func take(_ range: Range<Int>, of records: Frame) -> Frame? {
    let isLast = range.upperBound == Int(records.length)
    let address = records.address &+ UInt32(truncatingIfNeeded: range.lowerBound)
    let frame = Frame(address: address, length: UInt32(truncatingIfNeeded: range.count))
    guard records.isChained else { return isLast ? frame : memory.copy(frame) }
    // The head of a chain has to begin near its chunk's start.
    if isLast, range.lowerBound <= Worker.headLossMax { return frame }
    let copy = memory.copy(records, from: range.lowerBound, length: range.count)
    if isLast { memory.give(records) }
    return copy
  }

  /// Bytes that a chain's head may lose for it to be left as it is.
  private static var headLossMax: Int { SleeveRecordHeader.length }

  /// Puts a frame that came in a record into the next row.
  mutating func enter(
    _ frame: Frame, _ fields: SleeveRecordFields, _ link: EndpointRecord,
    snapshot: ForwardingSnapshot
  ) {
    let row = batch.count
    let fate = RecordFate(fields, from: link, snapshot)
    batch.frames[row] = frame
    batch.verdicts[row] = fate.verdict
    batch.origins[row] = fate.origin.bits
    batch.networks[row] = fate.network
    if fate.verdict.relayed != nil { batch.relayCount &+= 1 }
    batch.count = row &+ 1
  }

  /// Ends a record whose frame no stage is to see: one between the ends of the sleeve, or one that
  /// is none.
  @inline(never)
  private mutating func end(
    _ record: RecordBeginning, of datagram: OpenedDatagram, at start: Int,
    isReported: Bool, snapshot: ForwardingSnapshot
  ) {
    guard record.isSpecial else {
      return counters.add(1, to: WorkerCounter.index(of: .innerTooShort))
    }
    let sender = PeerName(bits: snapshot.endpoints[Int(datagram.link.number)].name)
    guard isReported, record.fields.source == sender,
      record.fields.destination == snapshot.name,
      let special = special(
        of: datagram.records, at: start, length: Int(record.fields.frameLength))
    else { return counters.add(1, to: WorkerCounter.index(of: .specialMisplaced)) }
    let (kind, uid): (ControlFrame.Kind, UInt64) =
      switch special {
      case .heartbeat(let connectionUID): (.heartbeat, connectionUID)
      case .fragmentationTest: (.fragmentationTest, 0)
      case .damagedFragmentationTest: (.damagedFragmentationTest, 0)
      case .mtuTest: (.lengthTest, 0)
      }
    report(
      ControlFrame(
        name: sender, overlay: .sleeve, kind: kind, source: datagram.sender,
        frameLength: Int(record.fields.frameLength), connectionUID: uid))
  }

  /// What a frame between the ends of a sleeve says.
  private mutating func special(
    of records: Frame, at start: Int, length: Int
  ) -> SleeveSpecialFrame? {
    guard records.isChained else {
      let frame = Frame(
        address: records.address &+ UInt32(truncatingIfNeeded: start), length: UInt32(length))
      return SleeveSpecialFrame(memory.bytes(of: frame))
    }
    return Worker.special(records, at: start, length: length, in: memory, by: &packer.scratch)
  }

  /// What it says if it lies in several chunks.
  private static func special(
    _ records: Frame, at start: Int, length: Int, in memory: borrowing FrameMemory,
    by scratch: inout ScratchMemory
  ) -> SleeveSpecialFrame? {
    var bytes = scratch.mutableBytes(0..<length)
    memory.read(records, from: start, into: &bytes)
    return SleeveSpecialFrame(bytes.span)
  }
}
