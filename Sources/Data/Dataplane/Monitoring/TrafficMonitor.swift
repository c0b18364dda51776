// SPDX-License-Identifier: Apache-2.0

internal import CWatch
internal import Forwarding
internal import Inet
internal import Tables
internal import Watching
internal import Wire

/// Updates flow statistics and captures packets for one worker.
///
/// Observes one batch at a time, from `begin` to `end`, without modifying it.
struct TrafficMonitor: ~Copyable {
  /// The capture length for packets that failed decapsulation. Covers only the outer headers, which
  /// no cipher has touched.
  private static var unopenedLength: UInt32 { 42 }

  private var handles = MonitorHandles()
  private let slot: CaptureControl.Slot
  /// Whether flow monitoring or a capture is active.
  private(set) var isOn: Bool = false
  private(set) var isCapturing: Bool = false

  /// The ingress port of the current batch.
  private var port = PortIndex(0)
  /// The segment and byte counts if the batch is a GSO packet.
  private var segments: TransmitCounts?
  private var received: [64 of Frame] = .init(repeating: Frame(address: 0, length: 0))
  /// A bitmap of the rows that hold valid inner frames.
  private var openRows: UInt64 = 0
  /// A bitmap of the rows with a parsed flow.
  private var flowRows: UInt64 = 0
  /// The parsed flow of each row in `flowRows`.
  private var sightings: [64 of cwatch_sighting] = .init(repeating: cwatch_sighting())
  /// A bitmap of the rows with a pending capture record.
  private(set) var capturedRows: UInt64 = 0
  private var ingressRecords = [64 of PendingCaptureRecord](repeating: PendingCaptureRecord())
  private var egressRecords = [64 of PendingCaptureRecord](repeating: PendingCaptureRecord())

  init(captureControl: CaptureControl) { slot = captureControl.slot }

  /// Applies the settings last posted to the `CaptureControl`.
  mutating func track() {
    handles = slot.handles
    isCapturing = handles.hasCapture
    isOn = isCapturing || handles.hasFlows
  }

  // MARK: One batch

  /// Starts observing a newly received batch.
  mutating func begin(_ batch: inout Batch, at port: PortIndex, segments: TransmitCounts? = nil) {
    (self.port, self.segments) = (port, segments)
    (openRows, flowRows, capturedRows) = (0, 0, 0)
    guard isCapturing else { return }
    for row in batch.rows {
      received[row] = batch.frames[row]
      (ingressRecords[row], egressRecords[row]) = (PendingCaptureRecord(), PendingCaptureRecord())
    }
  }

  /// Parses flows and captures ingress frames after decapsulation.
  mutating func recordOpen(_ batch: inout Batch, memory: borrowing FrameMemory) {
    let hasFlows: Bool = handles.hasFlows
    for row in batch.rows where batch.verdicts[row].isFrame {
      let (frame, verdict): (Frame, Verdict) = (batch.frames[row], batch.verdicts[row])
      if verdict.isAlive { openRows |= 1 << UInt64(row) }
      if hasFlows, verdict == .undecided,
        MonitorHandles.parseFlow(memory.bytes(of: frame), &sightings[row])
      {
        flowRows |= 1 << UInt64(row)
        sightings[row].service = 0
        sightings[row].from = batch.origins[row]
        sightings[row].frames = UInt32(truncatingIfNeeded: segments?.count ?? 1)
        sightings[row].bytes = UInt32(truncatingIfNeeded: segments?.bytes ?? UInt64(frame.length))
      }
      guard isCapturing else { continue }
      ingressRecords[row] =
        verdict.isAlive
        ? capture(frame, at: Location(bits: batch.origins[row]), isLeaving: false, memory)
        : capture(
          received[row], at: Location(port), isLeaving: false, memory, upTo: Self.unopenedLength)
      if !ingressRecords[row].isEmpty { capturedRows |= 1 << UInt64(row) }
    }
  }

  /// Updates the flows after service translation.
  mutating func recordTranslations(_ batch: inout Batch, memory: borrowing FrameMemory) {
    for row in batch.rows where flowRows & (1 << UInt64(row)) != 0 {
      let asked: UInt64 = sightings[row].destination
      sightings[row].service_prefix = sightings[row].destination_prefix
      _ = MonitorHandles.parseFlow(memory.bytes(of: batch.frames[row]), &sightings[row])
      if sightings[row].destination != asked { sightings[row].service = asked }
    }
  }

  /// Records destinations and captures egress frames after the lookup.
  mutating func recordReceivers(
    _ batch: inout Batch, memory: borrowing FrameMemory, snapshot: ForwardingSnapshot
  ) {
    for row in batch.rows where openRows & (1 << UInt64(row)) != 0 {
      let (frame, verdict): (Frame, Verdict) = (batch.frames[row], batch.verdicts[row])
      let origin = Location(bits: batch.origins[row])
      let receiver: Location? = Self.receiver(of: frame, verdict, memory, snapshot)
      sightings[row].to = receiver?.bits ?? .max
      // A frame flooded by another host may have no recipient here.
      if verdict.isFlood, origin.isEndpoint { flowRows &= ~(1 << UInt64(row)) }
      guard isCapturing else { continue }
      if verdict.isFlood { captureFlood(frame, verdict, from: origin, memory, snapshot) }
      guard let receiver else { continue }
      egressRecords[row] = capture(frame, at: receiver, isLeaving: true, memory)
      if !egressRecords[row].isEmpty { capturedRows |= 1 << UInt64(row) }
    }
  }

  /// Returns a frame's destination, even if the frame is dropped. Nil if it is flooded or unknown.
  private static func receiver(
    of frame: Frame, _ verdict: Verdict, _ memory: borrowing FrameMemory,
    _ snapshot: ForwardingSnapshot
  ) -> Location? {
    if verdict.isAlive { return verdict.location ?? verdict.relayed.map { Location(peer: $0) } }
    guard frame.length >= EthernetHeader.length else { return nil }
    let mac: MACAddress = memory.bytes(of: frame).loadMACAddress(at: 0)
    let value: UInt64 = snapshot.stations.value(for: SnapshotTableKey.station(mac))
    return value == PagedTableReader.missing ? nil : MACTableEntry(value: value).location
  }

  /// Records the final verdicts in flows and captures.
  mutating func recordVerdicts(_ batch: inout Batch) {
    for row in batch.rows where (flowRows | capturedRows) & (1 << UInt64(row)) != 0 {
      let drop: DropCause? = batch.verdicts[row].reasonAndRule
      if let drop { record(drop, of: row) }
      guard flowRows & (1 << UInt64(row)) != 0 else { continue }
      sightings[row].drop = drop?.word ?? 0
      handles.record(&sightings[row])
    }
  }

  /// Detects a drop during output by comparing the worker's counters, and records it in the
  /// capture.
  mutating func recordEnd(_ row: Int, from before: TraceCounters, to after: TraceCounters) {
    guard after.sent <= before.sent else { return }
    for number in 0..<before.drops.count where after.drops[number] != before.drops[number] {
      guard let reason = DropReason(rawValue: UInt8(truncatingIfNeeded: number)) else { return }
      return record(DropCause(reason), of: row)
    }
  }

  private mutating func record(_ drop: DropCause, of row: Int) {
    guard capturedRows & (1 << UInt64(row)) != 0 else { return }
    ingressRecords[row].record(drop)
    egressRecords[row].record(drop)
    capturedRows &= ~(1 << UInt64(row))
  }

  /// Publishes the batch's records to readers.
  func end() { handles.publish() }

  // MARK: Copies

  /// Captures a frame outside the batch, such as a flood copy or a generated reply.
  ///
  /// Mutating, because the compiler copies the whole monitor for a method that only reads.
  @inline(never)
  mutating func recordDeparture(
    of frame: Frame, to receiver: Location, drop: DropCause? = nil, memory: borrowing FrameMemory
  ) {
    let record: PendingCaptureRecord = capture(frame, at: receiver, isLeaving: true, memory)
    if let drop { record.record(drop) }
  }

  /// Captures a flooded frame at each destination. With a filter, `filterFlooded` captures at local
  /// ports instead.
  private mutating func captureFlood(
    _ frame: Frame, _ verdict: Verdict, from origin: Location, _ memory: borrowing FrameMemory,
    _ snapshot: ForwardingSnapshot
  ) {
    if let uplink = verdict.floodedUplink {
      var (next, place): (PortIndex?, UInt16) = (uplink, 0)
      while let port = next {
        if Location(port) != origin {
          recordDeparture(of: frame, to: Location(port), memory: memory)
        }
        next = snapshot.port(under: SnapshotTableKey.member(at: place, of: uplink))
        place &+= 1
      }
      return
    }
    let (ports, endpoints) = (snapshot.floodPorts, snapshot.floodEndpoints)
    for index in 0..<(snapshot.hasFilter ? 0 : ports.count) {
      let port = PortIndex(ports[index])
      guard Location(port) != origin, handles.wants(Location(port), isLeaving: true) else {
        continue
      }
      if snapshot.hasIsolatedPorts,
        !IsolateStage.floods(to: port, frame, from: origin, memory, snapshot)
      {
        continue
      }
      recordDeparture(of: frame, to: Location(port), memory: memory)
    }
    for index in 0..<(origin.isEndpoint ? 0 : endpoints.count) {
      // A capture selects at most one of these two locations.
      let endpoint = EndpointIndex(endpoints[index])
      recordDeparture(of: frame, to: Location(endpoint), memory: memory)
      recordDeparture(of: frame, to: Location(peer: endpoint), memory: memory)
    }
  }

  private func capture(
    _ frame: Frame, at location: Location, isLeaving: Bool, _ memory: borrowing FrameMemory,
    upTo countMax: UInt32 = .max
  ) -> PendingCaptureRecord {
    guard handles.wants(location, isLeaving: isLeaving) else { return PendingCaptureRecord() }
    var record: PendingCaptureRecord = handles.add(
      memory.bytes(of: frame), length: frame.length, at: location, isLeaving: isLeaving,
      countMax: countMax)
    var bytes: MutableSpan<UInt8> = record.bytes()
    memory.read(frame, from: 0, into: &bytes)
    return record
  }
}

extension Verdict {
  /// Nil unless the verdict is a drop.
  var reasonAndRule: DropCause? { dropReason.map { DropCause($0, rule: rule) } }
}
