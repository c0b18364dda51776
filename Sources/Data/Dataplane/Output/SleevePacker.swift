// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Sealing
internal import Tables
internal import Wire
internal import XDP

/// A sleeve datagram that is still accepting records.
struct PendingSleeveDatagram: BitwiseCopyable {
  /// The UDP payload so far. Empty once sent.
  var payload = Frame(address: 0, length: 0)
  /// The free space in bytes, limited by both the MTU and the chunk.
  var room: UInt32 = 0
  var hop = SleeveHop()
}

/// The parts of an `EndpointRecord` needed to send a sleeve datagram to the next hop.
struct SleeveHop: BitwiseCopyable {
  var template: VXLANTemplate
  /// The outer addresses. Valid only for an IPv6 underlay.
  let ipv6: OuterIPv6Addresses
  /// The index of the encryption key, or `EndpointRecord.noKey` if unencrypted.
  let sealing: UInt16
  let port: PortIndex
  /// Whether the underlay may fragment the datagrams.
  let isFragmentable: Bool
  var lane: Lane = .first
  /// The outer DSCP and ECN fields.
  var trafficClass: UInt8 = 0

  /// An unresolved placeholder.
  init() {
    let record = EndpointRecord.unresolved(port: PortIndex(0))
    template = record.template
    ipv6 = record.ipv6
    sealing = record.sealing
    port = record.port
    isFragmentable = false
  }

  /// Fragmentable datagrams use the record's `fragmentPort`.
  init(_ record: EndpointRecord, isFragmentable: Bool) {
    template = record.template
    ipv6 = record.ipv6
    sealing = record.sealing
    port = isFragmentable ? record.fragmentPort : record.port
    self.isFragmentable = isFragmentable
  }

  /// The next hop for a DF datagram, with the frame's lane and traffic class.
  @inline(__always)
  init(_ record: EndpointRecord, for frame: Frame, _ io: inout StageResources) {
    self.init(record, isFragmentable: false)
    lane = io.lanes.lane(for: frame, record.lanes, in: io.memory)
    trafficClass = io.memory.outerClass(of: frame, copying: record.template.copiedClass)
  }

  init(_ record: EndpointRecord, for envelope: EnvelopeLabel, _ io: inout StageResources) {
    self.init(record, isFragmentable: false)
    lane = io.lanes.lane(for: envelope, record.lanes)
    trafficClass = envelope.trafficClass & record.template.copiedClass
  }

  init(_ path: ProbePath) {
    (template, ipv6, sealing, port) = (path.template, path.ipv6, path.sealing, path.port)
    isFragmentable = false
  }

  /// Bytes of the UDP payload before the records.
  var overhead: Int {
    sealing == EndpointRecord.noKey ? SleeveHeader.length : FrameKey.Layout.sleeveTextOffset
  }

  /// The total header length of a single-frame datagram.
  var lengthAround: Int { outerLength &+ overhead &+ SleeveRecordHeader.length }

  /// The length of the outer Ethernet, IP and UDP headers.
  var outerLength: Int { SleeveEncapsulation.length &+ Int(template.extraLength) }

  /// Writes the outer headers. See `VXLANTemplate.writeSleeve` for `identification`.
  @inline(__always)
  @_lifetime(header: copy header)
  func write(
    into header: inout MutableSpan<UInt8>, payloadLength: Int, meshPort: UInt16,
    identification: UInt16? = nil
  ) {
    let ownPort: UInt16 = TraversalPorts.sourcePort(of: template, meshPort: meshPort)
    let (sourcePort, extraHops): (UInt16, UInt8) =
      _slowPath(template.avoidsPorts)
      ? lane.detour(
        avoiding: template.avoidedLanePorts, meshPort: ownPort,
        avoidsMeshPort: template.avoidsMeshPort)
      : (lane.sourcePort(meshPort: ownPort), lane.extraHops)
    if template.isIPv6 {
      ipv6.writeSleeve(
        template, into: &header, payloadLength: payloadLength, sourcePort: sourcePort,
        isFragmentable: isFragmentable)
    } else {
      template.writeSleeve(
        into: &header, payloadLength: payloadLength, sourcePort: sourcePort,
        identification: identification)
    }
    if extraHops > 0 { template.raiseTimeToLive(in: &header, by: extraHops) }
    if trafficClass != 0 { TrafficClass(header.span)?.replace(with: trafficClass, in: &header) }
  }

  /// The longest frame that fits a maximum-size datagram.
  var frameLengthMax: UInt32 {
    let limit = SleeveEncapsulation.length &+ SleeveEncapsulation.payloadLengthMax &- lengthAround
    return UInt32(truncatingIfNeeded: limit)
  }

  /// The address, UDP port and key index, which together with `ipv6` identify the next hop.
  var key: UInt64 {
    UInt64(template.destination.bits) << 32 | UInt64(template.destinationPort) << 16
      | UInt64(sealing)
  }
}

/// Packs frames into sleeve datagrams, with one open datagram for each next hop and lane.
///
/// A batch's frames for one next hop share a datagram while they fit, and keep their order. The
/// first frame stays in place, with the headers in its headroom. Later frames are copied after it,
/// freed and counted as merged. Layout:
///
///     outer headers | sender 6 | sequence 8, tag 16 if encrypted | record header 14 | frame
struct SleevePacker: ~Copyable {
  static var capacity: Int { 16 }

  /// The `SleeveHop.key` of each open datagram.
  private var keys = [16 of UInt64](repeating: 0)
  private var datagrams = [16 of PendingSleeveDatagram](repeating: PendingSleeveDatagram())
  /// The number of slots used since the last flush.
  private(set) var placeCount = 0
  private(set) var openCount = 0
  /// The round-robin index for evicting a slot when all are in use.
  private var nextPlace = 0
  private var lastIPv4Identification: UInt16

  /// Spreads the workers' initial IPv4 identifications far apart.
  init(worker: Int) { lastIPv4Identification = UInt16(truncatingIfNeeded: worker &* 0x9E37) }

  /// Returns the next nonzero IPv4 identification.
  mutating func identification() -> UInt16 {
    lastIPv4Identification = lastIPv4Identification == .max ? 1 : lastIPv4Identification &+ 1
    return lastIPv4Identification
  }

  /// Returns the slot of the open datagram for a next hop.
  @inline(__always)
  private mutating func place(of hop: SleeveHop) -> Int? {
    let key: UInt64 = hop.key
    for place in 0..<min(placeCount, SleevePacker.capacity)
    where keys[place] == key && datagrams[place].hop.lane.number == hop.lane.number
      && datagrams[place].payload.length > 0
    {
      if !hop.template.isIPv6 || datagrams[place].hop.ipv6 == hop.ipv6 { return place }
    }
    return nil
  }

  /// Returns a slot for a new datagram. The caller must first send any datagram in it.
  private mutating func freePlace() -> Int {
    guard placeCount == SleevePacker.capacity else {
      placeCount &+= 1
      return placeCount &- 1
    }
    nextPlace = (nextPlace &+ 1) % SleevePacker.capacity
    return nextPlace
  }

  /// Closes all open datagrams.
  @inline(never)
  mutating func flush(
    _ encrypt: inout EncryptStage, _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) {
    for place in 0..<placeCount { sendOpen(at: place, &encrypt, &io, snapshot: snapshot) }
    placeCount = 0
  }

  /// Adds a frame to a datagram, which is sent by `flush` at the latest.
  mutating func packRecord(
    _ frame: Frame, _ record: EndpointRecord, from source: IngressPeer,
    _ encrypt: inout EncryptStage,
    _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) {
    let hop = SleeveHop(record, for: frame, &io)
    if io.lanes.hasMovedFlow {
      io.lanes.hasMovedFlow = false
      flush(&encrypt, &io, snapshot: snapshot)
    }
    guard frame.length <= min(record.frameLengthMax, hop.frameLengthMax) else {
      return io.drop(frame, .tooLongForUnderlay)
    }
    let fields = SleeveRecordFields(
      source: source.name, destination: PeerName(bits: record.name),
      frameLength: UInt16(truncatingIfNeeded: frame.length))
    let place = place(of: hop)
    if let place, datagrams[place].hop.trafficClass == hop.trafficClass,
      append(frame, fields, at: place, &io)
    {
      return
    }
    if let place { sendOpen(at: place, &encrypt, &io, snapshot: snapshot) }
    let payload = begin(frame, fields, overhead: hop.overhead, &io, snapshot: snapshot)
    guard !payload.isChained else {
      return sendPayload(payload, hop, &encrypt, &io, snapshot: snapshot)
    }
    let freePlace = place ?? freePlace()
    sendOpen(at: freePlace, &encrypt, &io, snapshot: snapshot)
    let limit = min(record.datagramLengthMax, Frame.roomToChunkEnd(from: payload.address))
    keys[freePlace] = hop.key
    datagrams[freePlace] = PendingSleeveDatagram(
      payload: payload, room: limit &- min(limit, payload.length), hop: hop)
    openCount &+= 1
  }

  /// Sends a frame in its own datagram, after any open datagram for the same next hop. The frame
  /// must fit.
  mutating func sendAlone(
    _ frame: Frame, to peer: PeerName, by hop: SleeveHop, from source: IngressPeer,
    _ encrypt: inout EncryptStage, _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) {
    if let place = place(of: hop) { sendOpen(at: place, &encrypt, &io, snapshot: snapshot) }
    let fields = SleeveRecordFields(
      source: source.name, destination: peer,
      frameLength: UInt16(truncatingIfNeeded: frame.length))
    let payload = begin(frame, fields, overhead: hop.overhead, &io, snapshot: snapshot)
    sendPayload(payload, hop, &encrypt, &io, snapshot: snapshot)
  }

  // MARK: Records

  /// Prepends the sender name, space for sequence number and tag, and the record header.
  private mutating func begin(
    _ frame: Frame, _ fields: SleeveRecordFields, overhead: Int, _ io: inout StageResources,
    snapshot: ForwardingSnapshot
  ) -> Frame {
    var payload = frame
    let length = overhead &+ SleeveRecordHeader.length
    assert(
      Int(frame.address) % UMEM.chunkLength >= SleeveEncapsulation.length
        + OuterIPv6Addresses.extraLength
        + length,
      "every chunk has room before its frame")
    payload.address &-= UInt32(truncatingIfNeeded: length)
    payload.length &+= UInt32(truncatingIfNeeded: length)
    var bytes = io.memory.mutableBytes(at: payload.address, length: length)
    SleeveFields(sender: snapshot.name).encode(into: &bytes)
    fields.encode(into: &bytes, at: overhead)
    return payload
  }

  /// Appends a frame to an open datagram. Returns false if it does not fit.
  private mutating func append(
    _ frame: Frame, _ fields: SleeveRecordFields, at place: Int, _ io: inout StageResources
  ) -> Bool {
    let length = frame.length &+ UInt32(SleeveRecordHeader.length)
    guard length <= datagrams[place].room else { return false }
    let end = datagrams[place].payload.length
    datagrams[place].room &-= length
    datagrams[place].payload.length &+= length
    let payload = datagrams[place].payload
    var bytes = io.memory.mutableBytes(
      at: payload.address &+ end, length: SleeveRecordHeader.length)
    fields.encode(into: &bytes)
    io.memory.copyBytes(
      of: frame, from: 0, count: Int(frame.length), into: payload,
      at: Int(end) &+ SleeveRecordHeader.length)
    io.memory.give(frame)
    io.counters.add(1, .merged)
    return true
  }

  // MARK: Datagrams

  /// Sends the slot's datagram, if any.
  private mutating func sendOpen(
    at place: Int, _ encrypt: inout EncryptStage, _ io: inout StageResources,
    snapshot: ForwardingSnapshot
  ) {
    let datagram: PendingSleeveDatagram = datagrams[place]
    guard datagram.payload.length > 0 else { return }
    datagrams[place].payload.length = 0
    openCount &-= 1
    sendPayload(datagram.payload, datagram.hop, &encrypt, &io, snapshot: snapshot)
  }

  /// Prepends the outer headers, then sends the datagram or queues it for encryption.
  private mutating func sendPayload(
    _ payload: Frame, _ hop: SleeveHop, _ encrypt: inout EncryptStage, _ io: inout StageResources,
    snapshot: ForwardingSnapshot
  ) {
    let identification = hop.isFragmentable ? identification() : nil
    var frame = payload
    frame.address &-= UInt32(truncatingIfNeeded: hop.outerLength)
    frame.length &+= UInt32(truncatingIfNeeded: hop.outerLength)
    var header = io.memory.mutableBytes(at: frame.address, length: hop.outerLength)
    hop.write(
      into: &header, payloadLength: Int(payload.length), meshPort: snapshot.sleevePort,
      identification: identification)
    guard hop.sealing != EndpointRecord.noKey else { return io.send(frame, by: hop) }
    encrypt.enqueue(payload, outer: frame, hop, &io)
    if _slowPath(hop.template.avoidsSegmentation) { encrypt.transmitNow(&io) }
  }
}
