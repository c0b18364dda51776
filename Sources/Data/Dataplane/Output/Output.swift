// SPDX-License-Identifier: Apache-2.0

internal import CIntrinsics
internal import Forwarding
internal import Inet
internal import Sealing
internal import Tables
internal import Telemetry

/// The peer at which a frame entered the mesh.
struct IngressPeer: BitwiseCopyable {
  /// Identifies the peer in sleeve.
  let name: PeerName
  /// Identifies the peer in VXLAN. Nil for this host, whose ID is already in the header templates.
  let shortID: ShortID?

  /// Returns the value for a locally originated frame.
  static func own(_ snapshot: ForwardingSnapshot) -> IngressPeer {
    IngressPeer(name: snapshot.name, shortID: nil)
  }
}

/// Where a frame of a batch came from; its copies and fragments share the value.
struct Ingress: BitwiseCopyable {
  let origin: Location
  /// The VNI that the frame arrived with. Valid only if `origin` is a peer.
  let network: VirtualNetwork

  @inline(__always)
  init(_ row: Int, of batch: inout Batch) {
    (origin, network) = (Location(bits: batch.origins[row]), batch.networks[row])
  }

  init(port: Location) { (origin, network) = (port, VirtualNetwork(bits: 0)) }

  func entry(_ snapshot: ForwardingSnapshot) -> IngressPeer {
    guard origin.isPeer, let record = snapshot.record(of: origin) else { return .own(snapshot) }
    return IngressPeer(name: PeerName(bits: record.name), shortID: network.source)
  }
}

extension ForwardingSnapshot {
  /// Returns nil for a port, and for an endpoint that is not in this snapshot.
  @inline(__always)
  func record(of location: Location) -> EndpointRecord? {
    let endpoints = endpoints
    guard location.isEndpoint, Int(location.endpoint.number) < endpoints.count else { return nil }
    return endpoints[Int(location.endpoint.number)]
  }
}

/// The last stage: sends, floods or drops frames according to their verdicts.
///
/// Frames that leave by sleeve or encrypted may be held until `flush`.
struct OutputStage: ~Copyable {
  private var encrypt: EncryptStage
  private var packer: SleevePacker
  let loops: FloodLoopDetector
  /// Replaces the CPU timestamp counter for floods and unresolved frames; nil in weftd.
  var simulatedTicks: UInt64?
  var endToEnd: EndToEndStage
  var unresolved = UnresolvedFrames()
  /// Limits the rate of ICMP errors about frames that are too long.
  var answers: TokenBucket = .forReplies
  var floodLimiter = FloodLimiter()
  var recentFloods = RecentFloods()
  var snooper: GroupSnooper

  init(worker: Int, keys: FrameKeys, loops: FloodLoopDetector, snooper: consuming GroupSnooper) {
    self.loops = loops
    self.snooper = snooper
    encrypt = EncryptStage(keys: keys)
    packer = SleevePacker(worker: worker)
    endToEnd = EndToEndStage(keys: keys)
  }

  var ticks: UInt64 { simulatedTicks ?? cintrinsics_ticks() }

  /// The number of packets awaiting `flush`.
  @inline(__always)
  var heldCount: Int { packer.openCount &+ encrypt.queuedCount }

  /// Consumes the batch's GSO packet without copying its segments into frames. Returns false, with
  /// nothing done, if the receiver needs such frames.
  @inline(__always)
  mutating func send(
    _ offload: GSOMetadata, of batch: inout Batch, _ io: inout StageResources,
    snapshot: ForwardingSnapshot
  ) -> Bool {
    let (packet, verdict): (Frame, Verdict) = (batch.frames[0], batch.verdicts[0])
    let receiver = Location(bits: verdict.bits)
    if verdict.isForPort {
      let slot: UInt16 = io.ports.slot(for: receiver.port)
      guard slot < PortTable.capacity, io.ports.send(packet, as: offload, slot, memory: &io.memory)
      else { return false }
      io.counters.add(offload.segmentCount, .sent)
      return true
    }
    if let reason = verdict.dropReason {
      io.counters.add(offload.segmentCount, dropped: reason)
    } else {
      let source: PeerName = Ingress(0, of: &batch).entry(snapshot).name
      guard verdict.isForEndpoint,
        encrypt.sealSegments(
          of: packet, offload, to: receiver, from: source, &endToEnd, &io, snapshot: snapshot)
      else { return false }
    }
    io.memory.give(packet)
    return true
  }

  /// Encrypts envelopes in transit for their next hop and sends them, without copying them into
  /// frames.
  @inline(never)
  mutating func relay(
    _ envelopes: RelayedEnvelopes, _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) {
    var (records, count): (RelayedEnvelopes, Int) = (envelopes, envelopes.count)
    let buffer: BorrowedBuffer = envelopes.buffer
    let label = EnvelopeLabel(header: buffer.bytes(envelopes.firstHeader))
    let hop = SleeveHop(snapshot.endpoints[Int(envelopes.receiver.number)], for: label, &io)
    io.counters.add(envelopes.frameBytes, .relayedBytes)
    if !encrypt.send(&records, hop, &io, snapshot: snapshot) {
      io.counters.add(count, dropped: .keyMissing)
    }
  }

  /// Consumes the frames from row `first` on that share a port or an ESP tunnel; returns how many.
  @inline(__always)
  mutating func sendRun(
    from first: Int, of batch: inout Batch, _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) -> Int {
    let count: Int = io.sendRun(of: &batch, from: first)
    guard count == 0, let endpoint = batch.verdicts[first].packEndpoint else { return count }
    return encrypt.packEncryptedRun(from: first, for: endpoint, &batch, &io, snapshot: snapshot)
  }

  /// Consumes the frame in one row.
  @inline(__always)
  mutating func send(
    _ row: Int, of batch: inout Batch, _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) {
    let (frame, verdict): (Frame, Verdict) = (batch.frames[row], batch.verdicts[row])
    let ingress = Ingress(row, of: &batch)
    if verdict.isForPort {
      let port: PortIndex = Location(bits: verdict.bits).port
      sendToPort(frame, port, ingress, isFlood: false, &io, snapshot: snapshot)
    } else if let reason = verdict.dropReason {
      io.drop(frame, reason)
    } else if !verdict.isFlood {
      sendToEndpoint(frame, verdict, ingress, &io, snapshot: snapshot)
    } else if MACAddress(bits: batch.destinationKeys[row]).bits & ~15 == 0x0180_C200_0000 {
      // No bridge forwards to 01:80:C2:00:00:0x (IEEE 802.1Q, table 8-1).
      io.drop(frame, .linkLocal)
    } else if let uplink = verdict.floodedUplink {
      flood(frame, ingress, on: uplink, &io, snapshot: snapshot)
    } else if ingress.origin.isPeer, isLooping(row, of: &batch, io.memory, snapshot) {
      io.drop(frame, .meshLoop)
    } else if ingress.origin.isPeer,
      MACAddress(bits: batch.destinationKeys[row]).bits & ~1 == MACQuery.requestGroup
    {
      answerQuery(frame, &io, snapshot: snapshot)
      passOn(frame, ingress, waiting: nil, &io, snapshot: snapshot)
    } else if ingress.origin.isPeer,
      let client = snapshot.gatewayClient(with: batch.destinationKeys[row], for: ingress)
    {
      deliver(frame, toEndpoint: client, ingress, &io, snapshot: snapshot)
    } else if floodLimiter.isActive {
      floodWithinLimit(frame, ingress, from: batch.sourceKeys[row], &io, snapshot: snapshot)
    } else {
      flood(frame, ingress, &io, snapshot: snapshot)
    }
  }

  /// Sends a frame to a port, with MTU handling for access ports.
  @inline(__always)
  mutating func sendToPort(
    _ frame: Frame, _ port: PortIndex, _ ingress: Ingress, isFlood: Bool,
    _ io: inout StageResources,
    snapshot: ForwardingSnapshot
  ) {
    let slot = io.ports.slot(for: port)
    guard slot < PortTable.capacity else { return io.sendElsewhere(frame, to: port) }
    let limit = io.ports.frameLengthMax(of: slot)
    // Frames for the underlay are already encapsulated.
    guard frame.length <= limit || io.ports.isUnderlay(slot) else {
      return handleOversized(
        frame, ingress, isFlood: isFlood, to: Location(port), limit: Int(limit), &io,
        snapshot: snapshot)
    }
    io.send(frame, through: slot)
  }

  // MARK: Tunnels

  @inline(never)
  private mutating func sendToEndpoint(
    _ frame: Frame, _ verdict: Verdict, _ ingress: Ingress, _ io: inout StageResources,
    snapshot: ForwardingSnapshot
  ) {
    if let endpoint = verdict.packEndpoint {
      return pack(frame, for: endpoint, from: ingress.entry(snapshot), &io, snapshot: snapshot)
    }
    guard let endpoint = verdict.tooLongEndpoint else {
      assertionFailure("every stage list ends in a verdict")
      return io.drop(frame, .nextHopUnresolved)
    }
    let record: EndpointRecord = snapshot.endpoints[Int(endpoint.number)]
    let isPeer: Bool = record.name != PeerName.unknown.bits || record.shortID != PeerEntry.nobody
    handleOversized(
      frame, ingress, isFlood: false, to: isPeer ? Location(peer: endpoint) : Location(endpoint),
      limit: Int(ingress.origin.isPeer ? record.frameLengthMax : record.ownFrameLengthMax), &io,
      snapshot: snapshot)
  }

  /// Encapsulates and sends a frame that the worker created, or drops it if it is too long.
  @inline(never)
  mutating func send(
    _ frame: Frame, to endpoint: EndpointIndex, from entry: IngressPeer, _ io: inout StageResources,
    snapshot: ForwardingSnapshot
  ) {
    var outer = frame
    let verdict = EncapsulateStage.encapsulate(
      &outer, for: endpoint, of: entry.shortID, memory: &io.memory, snapshot: snapshot)
    if verdict.isForPort {
      io.send(outer, to: Location(bits: verdict.bits).port)
    } else if verdict.packEndpoint != nil {
      pack(outer, for: endpoint, from: entry, &io, snapshot: snapshot)
    } else {
      io.drop(outer, verdict.dropReason ?? .tooLongForUnderlay)
    }
  }

  /// Adds a frame to a sleeve datagram or wraps it in ESP. It is sent no later than `flush`.
  ///
  /// `source` is the peer at which the frame entered the mesh.
  @inline(never)
  private mutating func pack(
    _ frame: Frame, for endpoint: EndpointIndex, from source: IngressPeer,
    _ io: inout StageResources,
    snapshot: ForwardingSnapshot
  ) {
    let endpoints = snapshot.endpoints
    guard Int(endpoint.number) < endpoints.count else { return io.drop(frame, .nextHopUnresolved) }
    let record = endpoints[Int(endpoint.number)]
    guard record.isResolved else { return io.drop(frame, .nextHopUnresolved) }
    guard record.overlay == .sleeve else {
      return encrypt.packEncrypted(frame, record, from: source, &io)
    }
    packer.packRecord(frame, record, from: source, &encrypt, &io, snapshot: snapshot)
  }

  /// Sends a frame, which must fit `hop.frameLengthMax`, in a sleeve datagram of its own.
  mutating func sendAlone(
    _ frame: Frame, to peer: PeerName, by hop: SleeveHop, from source: IngressPeer,
    _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) {
    packer.sendAlone(frame, to: peer, by: hop, from: source, &encrypt, &io, snapshot: snapshot)
  }

  /// The next IPv4 identification, from one sequence for inner and outer packets.
  mutating func identification() -> UInt16 { packer.identification() }

  @inline(__always)
  mutating func flush(_ io: inout StageResources, snapshot: ForwardingSnapshot) {
    guard packer.placeCount | encrypt.queuedCount > 0 else { return }
    packer.flush(&encrypt, &io, snapshot: snapshot)
    encrypt.flush(&io)
  }

  // MARK: Copies

  @inline(always)
  mutating func sendCopy(
    of frame: Frame, to receiver: Location, _ ingress: Ingress, _ io: inout StageResources,
    snapshot: ForwardingSnapshot
  ) {
    guard let copy = countedCopy(of: frame, &io) else { return }
    deliver(copy, to: receiver, ingress, &io, snapshot: snapshot)
  }

  /// Copies a frame and counts the copy. If no chunk is free, also counts a drop and returns nil.
  @inline(__always)
  mutating func countedCopy(of frame: Frame, _ io: inout StageResources) -> Frame? {
    io.counters.add(1, .copied)
    if let copy = io.memory.copy(frame) { return copy }
    io.counters.add(1, dropped: .noFrameForCopy)
    return nil
  }

  @inline(always)
  mutating func deliver(
    _ frame: Frame, to receiver: Location, _ ingress: Ingress, _ io: inout StageResources,
    snapshot: ForwardingSnapshot
  ) {
    guard receiver.isEndpoint else {
      if snapshot.hasFilter,
        !FilterStage.filterFlooded(frame, to: receiver.port, &io, snapshot: snapshot)
      {
        return
      }
      return sendToPort(frame, receiver.port, ingress, isFlood: true, &io, snapshot: snapshot)
    }
    deliver(frame, toEndpoint: receiver, ingress, &io, snapshot: snapshot)
  }

  @inline(never)
  private mutating func deliver(
    _ frame: Frame, toEndpoint receiver: Location, _ ingress: Ingress, _ io: inout StageResources,
    snapshot: ForwardingSnapshot
  ) {
    var outer = frame
    // The VNI carries the short ID of the peer that originated the frame.
    let source = ingress.origin.isPeer ? ingress.network.source : nil
    let verdict = EncapsulateStage.encapsulate(
      &outer, for: receiver.endpoint, of: source, memory: &io.memory, snapshot: snapshot)
    if verdict.isForPort {
      io.send(outer, to: Location(bits: verdict.bits).port)
    } else {
      deliverOther(outer, verdict, to: receiver, ingress, &io, snapshot: snapshot)
    }
  }

  @inline(never)
  private mutating func deliverOther(
    _ frame: Frame, _ verdict: Verdict, to receiver: Location, _ ingress: Ingress,
    _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) {
    if let reason = verdict.dropReason {
      io.drop(frame, reason)
    } else if let endpoint = verdict.packEndpoint {
      let key: UInt16 = snapshot.endpoints[Int(endpoint.number)].sealing
      countFlood(frame, for: key, io.memory, snapshot)
      let source = ingress.entry(snapshot)
      pack(frame, for: endpoint, from: source, &io, snapshot: snapshot)
    } else {
      let record = snapshot.endpoints[Int(receiver.endpoint.number)]
      handleOversized(
        frame, ingress, isFlood: true, to: receiver, limit: Int(record.frameLengthMax), &io,
        snapshot: snapshot)
    }
  }

  /// Counts a broadcast or multicast frame, except address resolution, for the key that seals it.
  /// The control plane subtracts this count, so that such frames do not make an idle peer busy.
  @inline(__always)
  func countFlood(
    _ frame: Frame, for key: UInt16, _ memory: borrowing FrameMemory, _ snapshot: ForwardingSnapshot
  ) {
    if !FloodKind(memory.bytes(of: frame), snapshot).seeksHost { encrypt.keys.countFlood(for: key) }
  }
}
