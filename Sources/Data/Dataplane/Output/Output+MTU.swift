// SPDX-License-Identifier: Apache-2.0

internal import CIntrinsics
internal import Forwarding
internal import Inet
internal import Tables
internal import Telemetry
internal import Wire
internal import XDP

/// Handling of frames that exceed the MTU of their path.
///
/// TCP packets that an adjacent host left unsegmented are segmented first. Otherwise:
///
/// - Fragmentable IPv4 is sent in a fragmentable sleeve datagram if probing showed that to work, or
///   else is fragmented itself. Multicast counts as fragmentable, because Linux sets DF although
///   ICMP errors are forbidden there.
/// - Other IPv4 with DF, and IPv6, are dropped with an ICMP "too big" error. Flooded frames get no
///   error.
/// - All other frames are sent in a fragmentable sleeve datagram, or dropped.
///
/// IPv6 falls under the last rule if no error may be sent or the MTU is below 1280 bytes (RFC 8200,
/// section 5).
extension OutputStage {
  /// Segments or fragments an oversized frame, or drops it with an ICMP error.
  ///
  /// The frame has no outer headers. `limit` is the maximum length including the Ethernet header.
  @inline(never)
  mutating func handleOversized(
    _ frame: Frame, _ ingress: Ingress, isFlood: Bool, to receiver: Location, limit: Int,
    _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) {
    let packet = InnerPacketMTUInfo(io.memory.bytes(of: frame), frameLength: Int(frame.length))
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
      let isEndToEnd: Bool = long.way.isEndToEnd(record)
      var frame: Frame = frame
      guard Int(frame.length) &+ (isEndToEnd ? EndToEndState.overhead : 0) <= hop.frameLengthMax
      else { return io.drop(frame, .tooLongForUnderlay) }
      if isEndToEnd, !endToEnd.encrypt(&frame, for: record, &io) {
        return io.drop(frame, .keyMissing)
      }
      let (peer, entry): (PeerName, IngressPeer) = (
        PeerName(bits: record.name), Self.entry(of: long.way, snapshot)
      )
      return sendAlone(frame, to: peer, by: hop, from: entry, &io, snapshot: snapshot)
    }
    if packet.kind == .fragmentable { return sendFragments(of: long, &io, snapshot: snapshot) }
    if !long.isFlood { notifySender(of: long, at: origin, &io, snapshot: snapshot) }
    long.drop(&io)
  }

  /// A frame's destination and the peer at which it entered the mesh (nil for this host).
  private struct ForwardingPath {
    let receiver: Location
    /// The peer at which the frame entered the mesh; nil for this host.
    let entry: EndpointIndex?

    /// Whether the frame travels in an envelope, given the receiver's record.
    func isEndToEnd(_ record: EndpointRecord) -> Bool {
      entry == nil && record.endToEnd.contains(.encrypts)
    }
  }

  private struct OversizedFrame {
    let frame: Frame
    /// The maximum length, including the Ethernet header.
    let limit: Int
    let way: ForwardingPath
    /// Whether the frame has several recipients, which suppresses ICMP errors.
    let isFlood: Bool

    func drop(_ io: inout StageResources) {
      guard !way.receiver.isEndpoint else { return io.drop(frame, .tooLongForUnderlay) }
      io.drop(frame, .tooLongForPort, for: way.receiver.port)
    }

    /// The MTU for fragments, capped so that each fits one chunk.
    var pieceMTU: Int { min(limit, UMEM.frameLengthMax) &- InnerPacketMTUInfo.untaggedOffset }
  }

  // MARK: Datagrams that the underlay fragments

  /// Returns whether to send the frame in one sleeve datagram that the underlay may fragment.
  private static func isForFragments(
    _ long: OversizedFrame, _ kind: InnerPacketMTUInfo.Kind, _ record: EndpointRecord
  ) -> Bool {
    guard record.overlay == .sleeve, record.mayFragment else { return false }
    switch kind {
    case .fragmentable:
      // A relay cannot fragment the packet inside an envelope.
      guard !long.way.isEndToEnd(record) else { return false }
      return long.frame.length <= Self.fragmentableLengthMax &- Int(record.template.extraLength)
    case .other: return true
    case .ipv6:
      return long.isFlood || long.limit < EthernetHeader.length + Self.ipv6LinkMTUMin
    case .unfragmentable: return false
    }
  }

  /// The longest frame that fits a sleeve datagram even with encryption.
  private static var fragmentableLengthMax: Int { 65_507 - 30 - SleeveRecordHeader.length }
  private static var ipv6LinkMTUMin: Int { 1280 }

  // MARK: IPv4 fragmentation

  /// Fragments an IPv4 packet. All fragments but one are counted as copies.
  private mutating func sendFragments(
    of long: OversizedFrame, _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) {
    let frame = long.frame
    let identification = identification()
    let plan = IPv4Fragmentation(
      io.memory.bytes(of: frame), frameLength: Int(frame.length), mtu: long.pieceMTU,
      identification: identification)
    guard let plan else { return long.drop(&io) }
    // One missing fragment loses the whole packet.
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

  // MARK: TCP segmentation

  /// Segments a TCP packet that was meant for segmentation offload. Returns false, doing nothing,
  /// for other frames.
  private mutating func sendSegments(
    of long: OversizedFrame, _ io: inout StageResources, snapshot: ForwardingSnapshot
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

  // MARK: ICMP errors

  /// Sends a rate-limited ICMP "too big" error on behalf of the receiver, if one is permitted.
  ///
  /// For a relayed frame the error's mesh source is the receiver's peer, otherwise this host.
  private mutating func notifySender(
    of long: OversizedFrame, at origin: Location, _ io: inout StageResources,
    snapshot: ForwardingSnapshot
  ) {
    let now: UInt64 = cintrinsics_ticks()
    guard answers.delay(at: now) == 0 else { return }
    let room = Self.lengthMax(to: origin, &io, snapshot)
    guard let answer = makeAnswer(to: long.frame, long.limit, room: room, &io) else { return }
    answers.take(at: now)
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
    to frame: Frame, _ limit: Int, room: Int, _ io: inout StageResources
  ) -> Frame? {
    // A stack copy of the frame's start, longer than any ICMP quote.
    var beginning = [1298 of UInt8](repeating: 0)
    var bytes = beginning.mutableSpan
    let length = io.memory.read(frame, from: 0, into: &bytes)
    let mtu = limit &- InnerPacketMTUInfo.untaggedOffset
    let room = min(room, tooBigAnswerLengthMax)
    guard room > 0, var answer = io.memory.allocateFrame(length: room) else { return nil }
    var target = io.memory.mutableBytes(at: answer.address, length: room)
    let written = writePacketTooBig(
      to: beginning.span.extracting(first: length), frameLength: Int(frame.length), mtu: mtu,
      into: &target)
    guard let written else {
      io.memory.give(answer)
      return nil
    }
    answer.length = UInt32(truncatingIfNeeded: written)
    return answer
  }

  // MARK: Forwarding

  /// Sends a frame that fits the path's MTU.
  private mutating func sendOn(
    _ frame: Frame, _ way: ForwardingPath, _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) {
    guard way.receiver.isEndpoint else { return io.send(frame, to: way.receiver.port) }
    if let record = snapshot.record(of: way.receiver), way.isEndToEnd(record) {
      return sendEndToEnd(frame, to: way.receiver.endpoint, &io, snapshot: snapshot)
    }
    let entry = Self.entry(of: way, snapshot)
    guard
      way.entry == nil || entry.shortID != nil
        || snapshot.record(of: way.receiver)?.overlay != .vxlan
    else { return io.drop(frame, .peerUnknown) }
    send(frame, to: way.receiver.endpoint, from: entry, &io, snapshot: snapshot)
  }

  /// Returns the maximum frame length towards a location, as known to this worker.
  private static func lengthMax(
    to location: Location, _ io: inout StageResources, _ snapshot: ForwardingSnapshot
  ) -> Int {
    guard !location.isEndpoint else {
      return Int(snapshot.record(of: location)?.ownFrameLengthMax ?? 0)
    }
    let slot = io.ports.slot(for: location.port)
    return slot < PortTable.capacity ? Int(io.ports.frameLengthMax(of: slot)) : UMEM.frameLengthMax
  }

  private static func entry(of way: ForwardingPath, _ snapshot: ForwardingSnapshot) -> IngressPeer {
    guard let peer = way.entry, let record = snapshot.record(of: Location(peer)) else {
      return .own(snapshot)
    }
    return IngressPeer(name: PeerName(bits: record.name), shortID: ShortID(record.shortID))
  }
}

extension FrameMemory {
  /// Copies one IPv4 fragment into a new frame. Returns nil if chunks run out.
  mutating func fragment(
    _ plan: borrowing IPv4Fragmentation, _ piece: Int, of frame: Frame
  ) -> Frame? {
    guard let fragment = allocateFrame(length: plan.length(of: piece)) else { return nil }
    var header = mutableBytes(at: fragment.address, length: plan.headerLength)
    plan.writeHeader(of: piece, into: &header)
    let payload = plan.payload(of: piece)
    copyBytes(
      of: frame, from: payload.lowerBound, count: payload.count, into: fragment,
      at: plan.headerLength)
    return fragment
  }
}
