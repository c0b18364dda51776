// SPDX-License-Identifier: Apache-2.0

internal import CIntrinsics
internal import Forwarding
internal import Inet
internal import Tables
internal import Telemetry
internal import Wire

/// Records the path of frames through a worker's pipeline for `weft trace`.
///
/// Observes one batch at a time, from `begin` to `end`, without modifying it. Never called unless a
/// trace is running.
struct Tracer: ~Copyable {
  /// The number of frames left to trace.
  private var wanted: UInt32 = 0
  private var filter = TraceFilter()
  /// A bitmap of the rows being traced.
  private var rows: UInt64 = 0
  private var records = [64 of TraceRecord](repeating: TraceRecord())
  /// Each frame's address before decapsulation.
  private var starts = [64 of UInt32](repeating: 0)
  private var ring: ProducerRing<TraceRecord>
  private let traceControl: TraceControl
  /// Counts records lost to a full ring.
  private let lost: CounterBlock
  private let worker: UInt16

  init(traceControl: TraceControl, worker: Int) {
    ring = traceControl.recordEnd()
    lost = traceControl.lost
    self.traceControl = traceControl
    self.worker = UInt16(truncatingIfNeeded: worker)
  }

  /// Whether a trace is running.
  @inline(__always)
  var isArmed: Bool { wanted > 0 }

  /// Starts the trace requested through the `TraceControl`.
  mutating func arm() {
    let order = traceControl.ordered
    filter = order.filter
    wanted = order.count
  }

  mutating func disarm() { wanted = 0 }

  @inline(__always)
  func isRecording(_ row: Int) -> Bool { rows & (1 << UInt64(row)) != 0 }

  // MARK: One batch

  /// Starts a record for each frame received at `port`.
  mutating func begin(
    _ batch: inout Batch, port: PortIndex, isUnderlay: Bool, memory: borrowing FrameMemory
  ) {
    rows = 0
    guard filter.port == nil || filter.port == port else { return }
    let ticks = cintrinsics_ticks()
    for row in 0..<batch.count {
      let frame = batch.frames[row]
      rows |= 1 << UInt64(row)
      records[row] = TraceRecord()
      records[row].ticks = ticks
      records[row].worker = worker
      records[row].port = port
      records[row].isUnderlay = isUnderlay
      records[row].receivedLength = frame.length
      starts[row] = frame.address
      copy(memory.bytes(of: frame), to: row)
    }
  }

  private mutating func copy(_ bytes: Span<UInt8>, to row: Int) {
    let count = min(bytes.count, TraceRecord.byteCountMax)
    for index in 0..<count { records[row].bytes[index] = bytes[index] }
    records[row].byteCount = UInt8(truncatingIfNeeded: count)
  }

  /// Applies the trace filter after decapsulation and records the inner frames.
  mutating func recordOpen(_ batch: inout Batch, memory: borrowing FrameMemory) {
    var left = wanted
    for row in 0..<batch.count where isRecording(row) {
      let frame = batch.frames[row]
      guard left > 0, isAskedFor(memory.bytes(of: frame), batch.verdicts[row]) else {
        rows &= ~(1 << UInt64(row))
        continue
      }
      left &-= 1
      let start = starts[row]
      records[row].innerOffset = frame.address &- start
      // Copy again, because ESP has now been decrypted in place.
      if batch.verdicts[row].isAlive, start != frame.address {
        copy(memory.bytes(of: Frame(address: start, length: records[row].receivedLength)), to: row)
      }
      records[row].innerLength = frame.length
      records[row].origin = Location(bits: batch.origins[row])
    }
    recordDrops(&batch, in: .open)
  }

  /// Applies the MAC filter. Packets that were not decapsulated match only if there is none.
  ///
  /// Mutating, because the compiler copies the whole tracer for a method that only reads.
  private mutating func isAskedFor(_ bytes: Span<UInt8>, _ verdict: Verdict) -> Bool {
    guard let mac = filter.mac else { return true }
    guard verdict.isAlive, verdict.isFrame, let header = EthernetHeader(bytes) else {
      return false
    }
    return header.source == mac || header.destination == mac
  }

  /// Attributes new drops to `stage`.
  mutating func recordDrops(_ batch: inout Batch, in stage: TraceStage) {
    for row in 0..<batch.count where isRecording(row) && records[row].drop == nil {
      guard let reason = batch.verdicts[row].dropReason else { continue }
      records[row].drop = reason
      records[row].rule = batch.verdicts[row].rule
      records[row].dropStage = stage
    }
  }

  /// Records IPv4 destinations rewritten by service translation.
  mutating func recordReplicas(_ batch: inout Batch, memory: borrowing FrameMemory) {
    for row in 0..<batch.count where isRecording(row) && batch.verdicts[row].isAlive {
      let bytes = memory.bytes(of: batch.frames[row])
      guard bytes.count >= 34, bytes.loadUInt16(at: 12) == 0x0800 else { continue }
      for place in 30..<34 where bytes[place] != records[row].bytes[place] {
        records[row].replica = bytes.loadIPv4Address(at: 30)
      }
    }
  }

  /// Records the MAC table entries of each frame's source and destination.
  mutating func recordStations(_ batch: inout Batch, snapshot: ForwardingSnapshot) {
    let stations = snapshot.stations
    for row in 0..<batch.count where isRecording(row) && batch.verdicts[row].isByAddress {
      let sender = stations.value(for: batch.sourceKeys[row])
      let learned = MACTableEntry(value: sender).location
      if sender == PagedTableReader.missing {
        records[row].learnResult = .unknown
      } else if learned == records[row].origin {
        records[row].learnResult = .inPlace
      } else {
        records[row].learnResult = .elsewhere
        records[row].learnedLocation = learned
      }
      let receiver = stations.value(for: batch.destinationKeys[row])
      if batch.verdicts[row] == .flood {
        records[row].finding = .group
      } else if receiver == PagedTableReader.missing {
        records[row].finding = .unknown
      } else {
        records[row].finding = .station
        records[row].destination = MACTableEntry(value: receiver).location
      }
    }
  }

  /// Records the verdicts of the VLAN stage.
  mutating func recordVLAN(_ batch: inout Batch) {
    recordDrops(&batch, in: .lookUp)
    for row in 0..<batch.count where isRecording(row) && batch.verdicts[row].isAlive {
      records[row].finding = .group
      guard let location = batch.verdicts[row].location else { continue }
      records[row].finding = .station
      records[row].destination = location
      records[row].exit = location.port
    }
  }

  /// Records the lookup results before encapsulation.
  mutating func recordLookUp(_ batch: inout Batch) {
    recordDrops(&batch, in: .lookUp)
    for row in 0..<batch.count where isRecording(row) {
      if let peer = batch.verdicts[row].relayed {
        records[row].finding = .relay
        records[row].destination = Location(peer: peer)
        records[row].isForEndpoint = true
      }
      guard let location = batch.verdicts[row].location else { continue }
      records[row].isForEndpoint = location.isEndpoint
    }
  }

  /// Records each frame's egress port and length.
  ///
  /// Sleeve and ESP frames have no outer headers yet, so their length is that of a single-frame
  /// packet.
  mutating func recordEncapsulate(_ batch: inout Batch, snapshot: ForwardingSnapshot) {
    recordDrops(&batch, in: .encapsulate)
    for row in 0..<batch.count where isRecording(row) {
      records[row].sentLength = batch.frames[row].length
      if let location = batch.verdicts[row].location {
        records[row].exit = location.port
      } else if let endpoint = batch.verdicts[row].packEndpoint {
        let record = snapshot.endpoints[Int(endpoint.number)]
        records[row].exit = record.port
        records[row].sentLength = Tracer.packedLength(batch.frames[row].length, for: record)
      }
    }
  }

  /// Returns the length of a sleeve or ESP packet that carries only this frame.
  private static func packedLength(_ length: UInt32, for record: EndpointRecord) -> UInt32 {
    let length = Int(length)
    let packed =
      record.overlay == .sleeve
      ? length &+ SleeveHop(record, isFragmentable: false).lengthAround
      : ESPEncapsulation.packetLength(innerLength: length) &+ Int(record.template.extraLength)
    return UInt32(truncatingIfNeeded: packed)
  }

  /// Derives a frame's outcome from the change in the worker's counters and emits its record.
  mutating func recordEnd(
    _ row: Int, in stage: TraceStage = .end, from before: TraceCounters, to after: TraceCounters
  ) {
    // A generated reply that was dropped makes the difference negative.
    let sent = UInt64(max(0, after.sent &- before.sent))
    var dropped: UInt64 = 0
    var first: DropReason?
    for reason in 0..<before.drops.count where after.drops[reason] != before.drops[reason] {
      dropped &+= after.drops[reason] &- before.drops[reason]
      first = first ?? DropReason(rawValue: UInt8(truncatingIfNeeded: reason))
    }
    records[row].sentCount = UInt32(truncatingIfNeeded: sent)
    let receivers = first == .nobodyToFloodTo ? sent : sent &+ dropped
    records[row].receiverCount = UInt32(truncatingIfNeeded: receivers)
    if records[row].drop == nil, let first {
      records[row].drop = first
      records[row].dropStage = stage
    }
    wanted &-= 1
    if !ring.append(records[row]) { lost.add(1, to: 0) }
  }

  /// Emits a record for a sleeve datagram or heartbeat only if it was dropped.
  mutating func recordEnd(
    ofUnopened row: Int, from before: TraceCounters, to after: TraceCounters
  ) {
    for reason in 0..<before.drops.count where before.drops[reason] != after.drops[reason] {
      return recordEnd(row, in: .open, from: before, to: after)
    }
  }

  /// Publishes the batch's records.
  mutating func end() {
    if rows != 0 { ring.publish() }
    rows = 0
  }
}

/// A snapshot of a worker's sent and drop counters, compared before and after disposing of a frame.
struct TraceCounters {
  /// The number of frames sent, excluding those that the worker generated.
  let sent: Int
  /// Indexed by `DropReason`. A test checks that all reasons fit.
  let drops: [48 of UInt64]

  /// Excludes generated frames such as ICMP errors. Merged frames and the `heldCount` packets
  /// awaiting a flush count as sent, whatever happens to them later.
  init(_ counters: CounterBlock, heldCount: Int) {
    let left =
      counters.value(at: WorkerCounter.sent.rawValue)
      &+ counters.value(at: WorkerCounter.merged.rawValue)
      &- counters.value(at: WorkerCounter.generated.rawValue)
    sent = Int(truncatingIfNeeded: left) &+ heldCount
    var drops = [48 of UInt64](repeating: 0)
    for number in 0..<drops.count {
      guard let reason = DropReason(rawValue: UInt8(number)) else { break }
      drops[number] = counters.value(at: WorkerCounter.index(of: reason))
    }
    self.drops = drops
  }
}
