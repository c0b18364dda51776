// SPDX-License-Identifier: Apache-2.0

internal import CIntrinsics
internal import Forwarding
internal import Inet
internal import Tables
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
extension OutputStage {
  /// Deals with a frame that does not fit what carries it on in one piece: cuts the IPv4 packet in
  /// it into fragments, or tells its sender what fits, or drops it.
  ///
  /// The frame is one of the batch, or a copy, without outer headers; `receiver` is where
  /// it goes, `limit` what fits, in bytes with the Ethernet header.
  @inline(never)
  mutating func answerTooLong(
    _ frame: Frame, _ ingress: Ingress, isFlood: Bool, to receiver: Location, limit: Int,
    _ io: inout FrameIO, snapshot: ForwardingSnapshot
  ) {
    let packet = InnerPacket(io.memory.bytes(of: frame), frameLength: Int(frame.length))
    let origin: Location = ingress.origin
    let long = OversizedFrame(
      frame: frame, limit: limit,
      way: ForwardingPath(receiver: receiver, entry: origin.isPeer ? origin.endpoint : nil),
      isFlood: packet.isForGroup || isFlood)
    if packet.kind != .other, packet.offset &+ packet.length <= limit {
      var whole = frame
      io.memory.truncate(&whole, to: packet.offset &+ packet.length)
      return sendOn(whole, long.way, &io, snapshot: snapshot)
    }
    if sendSegments(of: long, &io, snapshot: snapshot) { return }
    if let record = snapshot.record(of: receiver), Self.isForFragments(long, packet.kind, record) {
      guard record.isResolved else { return io.drop(frame, .nextHopUnresolved) }
      let hop = SleeveHop(record, isFragmentable: true)
      guard frame.length <= hop.frameLengthMax else { return io.drop(frame, .tooLongForUnderlay) }
      let (peer, entry): (PeerName, IngressPeer) = (
        PeerName(bits: record.name), Self.entry(of: long.way, snapshot)
      )
      return sendAlone(frame, to: peer, by: hop, from: entry, &io, snapshot: snapshot)
    }
    if packet.kind == .fragmentable { return sendFragments(of: long, &io, snapshot: snapshot) }
    if !long.isFlood { notifySender(of: long, at: origin, &io, snapshot: snapshot) }
    io.drop(frame, long.reason)
  }

  /// Where a frame goes, and where it entered the mesh: at a peer, or nil, at us.
  private struct ForwardingPath {
    let receiver: Location
    let entry: EndpointIndex?
  }

  /// A frame that does not fit its way.
  private struct OversizedFrame {
    let frame: Frame
    /// What fits, in bytes with the Ethernet header.
    let limit: Int
    let way: ForwardingPath
    /// Whether it goes to others as well, so that its sender is told nothing.
    let isFlood: Bool

    /// Why it is dropped if nothing else can be done.
    var reason: DropReason { way.receiver.isEndpoint ? .tooLongForUnderlay : .tooLongForPort }

    /// The longest packet of a piece, which no chunk is too short for.
    var pieceMTU: Int { min(limit, UMEM.frameLengthMax) &- InnerPacket.untaggedOffset }
  }

  // MARK: Datagrams that the underlay fragments

  /// Whether a frame goes in one datagram that the underlay may fragment.
  private static func isForFragments(
    _ long: OversizedFrame, _ kind: InnerPacket.Kind, _ record: EndpointRecord
  ) -> Bool {
    guard record.overlay == .sleeve, record.mayFragment else { return false }
    switch kind {
    case .fragmentable:
      return long.frame.length <= Self.fragmentableLengthMax &- Int(record.template.extraLength)
    case .other: return true
    case .ipv6:
      return long.isFlood || long.limit < EthernetHeader.length + Self.ipv6LinkMTUMin
    case .unfragmentable: return false
    }
  }

  /// What a UDP datagram holds of a frame for sure, sealed or not.
  private static var fragmentableLengthMax: Int { 65_507 - 30 - SleeveRecordHeader.length }
  private static var ipv6LinkMTUMin: Int { 1280 }

  // MARK: Fragments of IPv4

  /// Cuts a frame's packet; one piece counts as the frame itself and the others as copies of it.
  private mutating func sendFragments(
    of long: OversizedFrame, _ io: inout FrameIO, snapshot: ForwardingSnapshot
  ) {
    let frame = long.frame
    let identification = identification()
    let plan = IPv4Fragmentation(
      io.memory.bytes(of: frame), frameLength: Int(frame.length), mtu: long.pieceMTU,
      identification: identification)
    guard let plan else { return io.drop(frame, long.reason) }
    // A packet lacking one piece is lost as a whole.
    guard io.memory.freeCount >= plan.count else { return io.drop(frame, .noFrameForCopy) }
    io.counters.add(plan.count &- 1, .copied)
    for piece in 0..<plan.count {
      guard let fragment = io.memory.fragment(plan, piece, of: frame) else {
        io.counters.add(1, dropped: .noFrameForCopy)
        continue
      }
      sendOn(fragment, long.way, &io, snapshot: snapshot)
    }
    io.memory.give(frame)
  }

  // MARK: Segments of TCP

  /// Cuts a frame that was left to a NIC, counted as fragments are; false, with
  /// nothing done, if it is none.
  private mutating func sendSegments(
    of long: OversizedFrame, _ io: inout FrameIO, snapshot: ForwardingSnapshot
  ) -> Bool {
    let frame = long.frame
    let offload = GSOMetadata(
      unfinished: io.memory.bytes(of: frame), frameLength: Int(frame.length),
      limit: min(long.limit, UMEM.frameLengthMax))
    guard let offload else { return false }
    guard io.memory.freeCount >= offload.segmentCount else {
      io.drop(frame, .noFrameForCopy)
      return true
    }
    io.counters.add(offload.segmentCount &- 1, .copied)
    for number in 0..<offload.segmentCount {
      guard let segment = io.memory.segment(number, of: frame, offload) else {
        io.counters.add(1, dropped: .noFrameForCopy)
        continue
      }
      sendOn(segment, long.way, &io, snapshot: snapshot)
    }
    io.memory.give(frame)
    return true
  }

  // MARK: Answers

  /// Tells the sender of a frame what fits, as if the receiver did, unless none may be told or too
  /// many were told lately.
  ///
  /// Over the mesh the answer enters where the frame would have left it: at the receiver's peer if
  /// we only relay, and otherwise at us.
  private mutating func notifySender(
    of long: OversizedFrame, at origin: Location, _ io: inout FrameIO, snapshot: ForwardingSnapshot
  ) {
    guard answers.hasSome(at: cintrinsics_ticks()) else { return }
    let room = Self.lengthMax(to: origin, &io, snapshot)
    guard let answer = makeAnswer(to: long.frame, long.limit, room: room, &io) else { return }
    answers.take()
    io.counters.add(1, .generated)
    let receiver = long.way.receiver
    if snapshot.hasFilter, !snapshot.isOnVLAN(origin) {
      FilterStage.translate(error: answer, from: receiver, to: origin, &io, snapshot: snapshot)
    }
    if io.watcher.isOn { io.watcher.recordDeparture(of: answer, to: origin, memory: io.memory) }
    let isRelayed = origin.isPeer && receiver.isPeer
    let back = ForwardingPath(receiver: origin, entry: isRelayed ? receiver.endpoint : nil)
    sendOn(answer, back, &io, snapshot: snapshot)
  }

  private mutating func makeAnswer(
    to frame: Frame, _ limit: Int, room: Int, _ io: inout FrameIO
  ) -> Frame? {
    // More than an answer quotes, so that it may be written where it will be.
    var beginning = [1298 of UInt8](repeating: 0)
    var bytes = beginning.mutableSpan
    let length = io.memory.read(frame, from: 0, into: &bytes)
    let mtu = limit &- InnerPacket.untaggedOffset
    let room = min(room, tooBigAnswerLengthMax)
    guard room > 0, var answer = io.memory.takeChain(length: room) else { return nil }
    var target = io.memory.mutableBytes(at: answer.address, length: room)
    let written = writeTooBigAnswer(
      to: beginning.span.extracting(first: length), frameLength: Int(frame.length), mtu: mtu,
      into: &target)
    guard let written else {
      io.memory.give(answer)
      return nil
    }
    answer.length = UInt32(truncatingIfNeeded: written)
    return answer
  }

  // MARK: Onward

  /// Sends a frame, which fits, where it goes.
  private mutating func sendOn(
    _ frame: Frame, _ way: ForwardingPath, _ io: inout FrameIO, snapshot: ForwardingSnapshot
  ) {
    guard way.receiver.isEndpoint else { return io.send(frame, to: way.receiver.port) }
    let entry = Self.entry(of: way, snapshot)
    guard
      way.entry == nil || entry.shortID != nil
        || snapshot.record(of: way.receiver)?.overlay != .vxlan
    else { return io.drop(frame, .peerUnknown) }
    send(frame, to: way.receiver.endpoint, from: entry, &io, snapshot: snapshot)
  }

  /// The longest frame that goes there in one piece, as far as this worker knows.
  private static func lengthMax(
    to location: Location, _ io: inout FrameIO, _ snapshot: ForwardingSnapshot
  ) -> Int {
    guard !location.isEndpoint else {
      return Int(snapshot.record(of: location)?.frameLengthMax ?? 0)
    }
    let slot = io.ports.slot(for: location.port)
    return slot < PortTable.capacity ? Int(io.ports.frameLengthMax(of: slot)) : UMEM.frameLengthMax
  }

  /// Where a frame entered the mesh.
  private static func entry(of way: ForwardingPath, _ snapshot: ForwardingSnapshot) -> IngressPeer {
    guard let peer = way.entry, let record = snapshot.record(of: Location(peer)) else {
      return .own(snapshot)
    }
    return IngressPeer(name: PeerName(bits: record.name), shortID: ShortID(record.shortID))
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
