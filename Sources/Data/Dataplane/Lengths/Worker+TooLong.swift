// SPDX-License-Identifier: Apache-2.0

internal import CIntrinsics
internal import Forwarding
internal import Inet
internal import Tables
internal import Telemetry
internal import Wire
internal import XDP

/// Frames that are too long for their way.
///
/// - IPv4 that may be fragmented goes by sleeve in a datagram that the underlay may fragment, if
///   that was proven to work, and otherwise in fragments of its own. IPv4 for a group always may:
///   nobody may be told what fits, and yet Linux sets don't-fragment there, too.
/// - The sender of other IPv4 with don't-fragment, and of IPv6, is told what fits; a flood is
///   dropped.
/// - Anything else goes by sleeve in such a datagram, or is dropped.
///
/// Before all that, data of TCP is cut that a host next to us left to a NIC: its sender
/// never made a packet so long.
///
/// IPv6 can rely on 1280 bytes on every link (RFC 8200, section 5): where less fits, and where
/// nobody can be told, it is treated like anything else.
extension Worker {
  /// Deals with a frame that does not fit what carries it on in one piece: cuts the IPv4 packet in
  /// it into fragments, or tells its sender what fits, or drops it.
  ///
  /// The frame is that of the batch's `row`, or a copy, without outer headers; `receiver` is where
  /// it goes, `limit` what fits, in bytes with the Ethernet header.
  @inline(never)
  mutating func answerTooLong(
    _ frame: Frame, row: Int, to receiver: Location, limit: Int, snapshot: ForwardingSnapshot
  ) {
    let packet = InnerPacket(memory.bytes(of: frame), frameLength: Int(frame.length))
    let origin = Location(bits: batch.origins[row])
    let long = LongFrame(
      frame: frame, limit: limit,
      way: Way(receiver: receiver, entry: origin.isPeer ? origin.endpoint : nil),
      isFlood: packet.isForGroup || batch.verdicts[row].isFlood)
    if packet.kind != .other, packet.offset &+ packet.length <= limit {
      var whole = frame
      memory.truncate(&whole, to: packet.offset &+ packet.length)
      return sendOn(whole, long.way, snapshot: snapshot)
    }
    if sendSegments(of: long, snapshot: snapshot) { return }
    if isForFragments(long, packet.kind, snapshot) {
      let entry = entry(of: long.way, snapshot)
      return packFragmentable(frame, for: receiver.endpoint, from: entry, snapshot: snapshot)
    }
    if packet.kind == .fragmentable { return sendFragments(of: long, snapshot: snapshot) }
    if !long.isFlood { tellSender(of: long, at: origin, snapshot: snapshot) }
    drop(frame, long.reason)
  }

  /// Where a frame goes, and where it entered the mesh: at a peer, or nil, at us.
  private struct Way {
    let receiver: Location
    let entry: EndpointIndex?
  }

  /// A frame that does not fit its way.
  private struct LongFrame {
    let frame: Frame
    /// What fits, in bytes with the Ethernet header.
    let limit: Int
    let way: Way
    /// Whether it goes to others as well, so that its sender is told nothing.
    let isFlood: Bool

    /// Why it is dropped if nothing else can be done.
    var reason: DropReason { way.receiver.isEndpoint ? .tooLongForUnderlay : .tooLongForPort }

    /// The longest packet of a piece, which no chunk is too short for.
    var pieceMTU: Int { min(limit, UMEM.frameLengthMax) &- InnerPacket.untaggedOffset }
  }

  // MARK: Datagrams that the underlay fragments

  /// Whether a frame goes in one datagram that the underlay may fragment.
  private func isForFragments(
    _ long: LongFrame, _ kind: InnerPacket.Kind, _ snapshot: ForwardingSnapshot
  ) -> Bool {
    guard let record = record(of: long.way.receiver, snapshot), record.overlay == .sleeve,
      record.mayFragment
    else { return false }
    switch kind {
    case .fragmentable:
      return long.frame.length <= Worker.fragmentableLengthMax &- Int(record.template.extraLength)
    case .other: return true
    case .ipv6:
      return long.isFlood || long.limit < EthernetHeader.length + Worker.ipv6LinkMTUMin
    case .unfragmentable: return false
    }
  }

  /// What a UDP datagram holds of a frame for sure, sealed or not.
  private static var fragmentableLengthMax: Int { 65_507 - 30 - SleeveRecordHeader.length }
  private static var ipv6LinkMTUMin: Int { 1280 }

  // MARK: Fragments of IPv4

  /// Cuts a frame's packet; one piece counts as the frame itself and the others as copies of it.
  private mutating func sendFragments(of long: LongFrame, snapshot: ForwardingSnapshot) {
    let frame = long.frame
    let identification = packer.identification()
    let plan = IPv4Fragmentation(
      memory.bytes(of: frame), frameLength: Int(frame.length), mtu: long.pieceMTU,
      identification: identification)
    guard let plan else { return drop(frame, long.reason) }
    // A packet lacking one piece is lost as a whole.
    guard memory.freeCount >= plan.count else { return drop(frame, .noFrameForCopy) }
    counters.add(UInt64(plan.count &- 1), to: WorkerCounter.copied.rawValue)
    for piece in 0..<plan.count {
      guard let fragment = memory.fragment(plan, piece, of: frame) else {
        counters.add(1, to: WorkerCounter.index(of: .noFrameForCopy))
        continue
      }
      sendOn(fragment, long.way, snapshot: snapshot)
    }
    memory.give(frame)
  }

  // MARK: Segments of TCP

  /// Cuts a frame that was left to a NIC, counted as fragments are; false, with
  /// nothing done, if it is none.
  private mutating func sendSegments(of long: LongFrame, snapshot: ForwardingSnapshot) -> Bool {
    let frame = long.frame
    let offload = Offload(
      unfinished: memory.bytes(of: frame), frameLength: Int(frame.length),
      limit: min(long.limit, UMEM.frameLengthMax))
    guard let offload else { return false }
    guard memory.freeCount >= offload.segmentCount else {
      drop(frame, .noFrameForCopy)
      return true
    }
    counters.add(UInt64(offload.segmentCount &- 1), to: WorkerCounter.copied.rawValue)
    for number in 0..<offload.segmentCount {
      guard let segment = memory.segment(number, of: frame, offload) else {
        counters.add(1, to: WorkerCounter.index(of: .noFrameForCopy))
        continue
      }
      sendOn(segment, long.way, snapshot: snapshot)
    }
    memory.give(frame)
    return true
  }

  // MARK: Answers

  /// Tells the sender of a frame what fits, as if the receiver did, unless none may be told or too
  /// many were told lately.
  ///
  /// Over the mesh the answer enters where the frame would have left it: at the receiver's peer if
  /// we only relay, and otherwise at us.
  private mutating func tellSender(
    of long: LongFrame, at origin: Location, snapshot: ForwardingSnapshot
  ) {
    guard answers.hasSome(at: cintrinsics_ticks()) else { return }
    let room = lengthMax(to: origin, snapshot)
    guard let answer = makeAnswer(to: long.frame, long.limit, room: room) else { return }
    answers.take()
    counters.add(1, to: WorkerCounter.generated.rawValue)
    let receiver = long.way.receiver
    if snapshot.hasFilter, !snapshot.isOnVLAN(origin) {
      translate(error: answer, from: receiver, to: origin, snapshot: snapshot)
    }
    if isObserved { watcher.noteDeparture(of: answer, to: origin, memory: memory) }
    let isRelayed = origin.isPeer && receiver.isPeer
    let back = Way(receiver: origin, entry: isRelayed ? receiver.endpoint : nil)
    sendOn(answer, back, snapshot: snapshot)
  }

  private mutating func makeAnswer(to frame: Frame, _ limit: Int, room: Int) -> Frame? {
    // More than an answer quotes, so that it may be written where it will be.
    var beginning = [1298 of UInt8](repeating: 0)
    var bytes = beginning.mutableSpan
    let length = memory.read(frame, from: 0, into: &bytes)
    let mtu = limit &- InnerPacket.untaggedOffset
    let room = min(room, tooBigAnswerLengthMax)
    guard room > 0, var answer = memory.takeChain(length: room) else { return nil }
    var target = memory.mutableBytes(at: answer.address, length: room)
    let written = writeTooBigAnswer(
      to: beginning.span.extracting(first: length), frameLength: Int(frame.length), mtu: mtu,
      into: &target)
    guard let written else {
      memory.give(answer)
      return nil
    }
    answer.length = UInt32(truncatingIfNeeded: written)
    return answer
  }

  // MARK: Onward

  /// Sends a frame, which fits, where it goes.
  private mutating func sendOn(_ frame: Frame, _ way: Way, snapshot: ForwardingSnapshot) {
    guard way.receiver.isEndpoint else { return send(frame, to: way.receiver.port) }
    let endpoint = way.receiver.endpoint
    let entry = entry(of: way, snapshot)
    guard way.entry == nil || entry.shortID != nil || !isByVXLAN(way.receiver, snapshot) else {
      return drop(frame, .peerUnknown)
    }
    var outer = frame
    let verdict = EncapsulateStage.encapsulate(
      &outer, for: endpoint, of: entry.shortID, memory: &memory, snapshot: snapshot)
    if verdict.isForPort {
      send(outer, to: Location(bits: verdict.bits).port)
    } else if verdict.packEndpoint != nil {
      pack(outer, for: endpoint, from: entry, snapshot: snapshot)
    } else {
      drop(outer, verdict.dropReason ?? .tooLongForUnderlay)
    }
  }

  private func isByVXLAN(_ receiver: Location, _ snapshot: ForwardingSnapshot) -> Bool {
    record(of: receiver, snapshot)?.overlay == .vxlan
  }

  /// How an endpoint is reached; nil of a port.
  private func record(
    of location: Location, _ snapshot: ForwardingSnapshot
  ) -> EndpointRecord? {
    let endpoints = snapshot.endpoints
    guard location.isEndpoint, Int(location.endpoint.number) < endpoints.count else { return nil }
    return endpoints[Int(location.endpoint.number)]
  }

  /// The longest frame that goes there in one piece, as far as this worker knows.
  private func lengthMax(to location: Location, _ snapshot: ForwardingSnapshot) -> Int {
    guard !location.isEndpoint else {
      return Int(record(of: location, snapshot)?.frameLengthMax ?? 0)
    }
    let slot = ports.slot(for: location.port)
    return slot < PortTable.capacity ? Int(ports.frameLengthMax(of: slot)) : UMEM.frameLengthMax
  }

  /// Where a frame entered the mesh.
  private func entry(of way: Way, _ snapshot: ForwardingSnapshot) -> MeshEntry {
    guard let peer = way.entry, let record = record(of: Location(peer), snapshot) else {
      return .own(snapshot)
    }
    return MeshEntry(name: PeerName(bits: record.name), shortID: ShortID(record.shortID))
  }
}

extension FrameMemory {
  /// Makes a piece of a frame's packet a frame of its own; nil if there is no chunk for it.
  mutating func fragment(
    _ plan: borrowing IPv4Fragmentation, _ piece: Int, of frame: Frame
  ) -> Frame? {
    guard let fragment = takeChain(length: plan.length(of: piece)) else { return nil }
    var header = mutableBytes(at: fragment.address, length: plan.headerLength)
    plan.writeHeader(of: piece, into: &header)
    let payload = plan.payload(of: piece)
    copyBytes(
      of: frame, from: payload.lowerBound, count: payload.count, into: fragment,
      at: plan.headerLength)
    return fragment
  }
}
