// SPDX-License-Identifier: Apache-2.0

internal import CIntrinsics
internal import Forwarding
internal import Inet
internal import Tables
internal import Telemetry
internal import Wire

/// Sends and reports control frames: heartbeats and MTU probes between neighbours.
///
/// Control frames have an all-zero Ethernet header. Each is sent in its own packet and ignores the
/// known path MTU, so that it probes exactly its length.
struct HeartbeatStage: ~Copyable {
  private var controlRequests: ConsumerRing<ControlFrameRequest>
  private var controlFrames: ProducerRing<ControlFrame>
  /// Reports appended since they were last published.
  private(set) var reportCount: UInt64 = 0
  /// Limits the rate of reports about heartbeats from unknown addresses.
  private var unknownSenderBudget: TokenBucket = .forReplies

  init(_ channels: WorkerResources) {
    controlRequests = channels.controlRequests.consumerHalf()
    controlFrames = channels.controlFrames.producerHalf()
  }

  // MARK: Sending

  /// The maximum number of requests handled per iteration.
  private static var ordersMax: Int { 256 }

  @inline(__always)
  mutating func hasControlRequests() -> Bool { controlRequests.refreshedReadyCount() > 0 }

  /// Sends the control frames requested by the control plane. Returns the number of requests.
  @inline(never)
  mutating func takeControlRequests(
    _ output: inout OutputStage, _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) -> Int {
    var count = 0
    io.counters.begin()
    while count < Self.ordersMax, let order = controlRequests.next() {
      execute(order, &output, &io, snapshot: snapshot)
      count &+= 1
    }
    output.flush(&io, snapshot: snapshot)
    io.counters.end()
    controlRequests.release()
    return count
  }

  /// Sends one control frame, unless its link is missing or unresolved.
  private mutating func execute(
    _ order: ControlFrameRequest, _ output: inout OutputStage, _ io: inout StageResources,
    snapshot: ForwardingSnapshot
  ) {
    let name = PeerName(bits: order.name)
    guard let link = snapshot.link(to: name, by: order.overlay) else { return }
    guard let record = snapshot.record(of: Location(link)) else { return }
    guard (record.isResolved || order.path != nil) && record.overlay == order.overlay else {
      return
    }
    io.counters.add(1, .generated)
    guard let frame = make(order, &io) else {
      io.counters.add(1, dropped: .noFrameForCopy)
      return
    }
    guard order.overlay == .sleeve else {
      return output.send(frame, to: link, from: .own(snapshot), &io, snapshot: snapshot)
    }
    var hop = SleeveHop(record, isFragmentable: order.isFragmentable)
    if let path: ProbePath = order.path {
      // The key's slot may have been reused since the request.
      guard path.sealing == record.sealing else { return io.drop(frame, .keyMissing) }
      hop = SleeveHop(path)
    }
    if let lane: Lane = order.probedLane {
      // In lane 0, the frame does not wait behind the traffic of the lane whose port it uses.
      let others = SleeveAvoidance(lanePorts: ~(1 &<< UInt64(lane.number)), meshPort: true)
      hop.template = VXLANTemplate(hop.template, avoiding: others)
    }
    hop.trafficClass = order.ecn & ecnMask
    guard frame.length <= hop.frameLengthMax else { return io.drop(frame, .tooLongForPort) }
    output.sendAlone(
      frame, to: PeerName(bits: record.name), by: hop, from: .own(snapshot), &io, snapshot: snapshot
    )
    if Self.mustEndBatch(order, by: hop, &io) {
      output.flush(&io, snapshot: snapshot)
      io.flushPorts()
    }
  }

  /// Whether the driver might join the frame with the next one, although it does not test UDP GSO.
  private static func mustEndBatch(
    _ order: ControlFrameRequest, by hop: SleeveHop, _ io: inout StageResources
  ) -> Bool {
    let slot: UInt16 = io.ports.slot(for: hop.port)
    guard slot < PortTable.capacity, order.frameLength != SegmentationPadding.batchedLength else {
      return false
    }
    switch io.ports.driver(of: slot) {
    case .udp: return true
    case .afPacket: return order.frameLength > SleeveControlFrame.heartbeatLength
    default: return false
    }
  }

  /// Builds the requested frame. Returns nil if chunks run out.
  private mutating func make(_ order: ControlFrameRequest, _ io: inout StageResources) -> Frame? {
    let length = min(max(Int(order.frameLength), Self.leastLength(of: order)), Int(UInt16.max))
    guard let frame = io.memory.allocateFrame(length: length) else { return nil }
    io.scratch.clear(length)
    if order.isHeartbeat {
      var bytes = io.scratch.mutableBytes(0..<length)
      bytes.store(order.connectionUID, at: EthernetHeader.length)
      if order.overlay == .vxlan {
        bytes.store(UInt16(truncatingIfNeeded: length), at: SleeveControlFrame.heartbeatLength)
      }
    }
    io.memory.write(io.scratch, length: length, into: frame)
    return frame
  }

  /// The Ethernet header, plus a heartbeat's connection ID and, over VXLAN, its length field.
  private static func leastLength(of order: ControlFrameRequest) -> Int {
    guard order.isHeartbeat else { return EthernetHeader.length }
    return SleeveControlFrame.heartbeatLength &+ (order.overlay == .vxlan ? 2 : 0)
  }

  // MARK: Reports

  /// Reports a VXLAN heartbeat (`Verdict.punt`) to the control plane.
  ///
  /// An unencrypted heartbeat from an unknown address may be forged, so it is validated and
  /// rate-limited.
  @inline(never)
  mutating func puntHeartbeat(
    _ row: Int, _ batch: inout Batch, _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) {
    let frame = batch.frames[row]
    let sender = batch.senders[row]
    let record = snapshot.endpoints[Int(batch.links[row].number)]
    // Missing fields read as 0, which is neither a valid connection ID nor a valid length.
    let isWhole = frame.length >= 24
    let uid = isWhole ? io.memory.word(of: frame, at: 14).byteSwapped : 0
    let announced =
      isWhole ? UInt16(truncatingIfNeeded: io.memory.word(of: frame, at: 16) >> 48).byteSwapped : 0
    if record.acceptsUnencrypted, !record.isFrom(sender.address) {
      guard UInt32(announced) == frame.length, unknownSenderBudget.take(at: cintrinsics_ticks())
      else {
        return io.drop(frame, .specialMisplaced)
      }
    }
    report(
      ControlFrame(
        name: PeerName(bits: record.name), overlay: .vxlan, kind: .heartbeat, source: sender,
        frameLength: Int(frame.length), announcedLength: announced, connectionUID: uid), &io)
    io.memory.give(frame)
  }

  /// Queues a report for the control plane, or counts a drop if the ring is full.
  mutating func report(_ frame: ControlFrame, _ io: inout StageResources) {
    guard controlFrames.append(frame) else {
      io.counters.add(1, dropped: .controlRingFull)
      return
    }
    reportCount &+= 1
    io.counters.add(1, .punted)
  }

  @inline(__always)
  mutating func publishReports() {
    if reportCount > 0 { controlFrames.publish() }
    reportCount = 0
  }
}
