// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Sealing
internal import Tables
internal import Wire
internal import XDP

/// A datagram of sleeve that was begun and may take further records.
struct PartialDatagram: BitwiseCopyable {
  /// The UDP payload so far; without a byte if it was sent.
  var payload = Frame(address: 0, length: 0)
  /// Bytes that still fit, in the datagram as in the chunk.
  var room: UInt32 = 0
  /// The way to the next hop.
  var hop = SleeveHop()
}

/// What sending a datagram of sleeve needs of a record.
struct SleeveHop: BitwiseCopyable {
  let template: VXLANTemplate
  /// Its addresses, if it is of IPv6.
  let ipv6: IPv6AddressPair
  /// The place of the key; `EndpointRecord.noKey` if nothing is sealed.
  let sealing: UInt16
  let port: PortIndex
  /// Whether the underlay may fragment what goes this way.
  let isFragmentable: Bool

  /// The way nowhere.
  init() {
    let record = EndpointRecord.unresolved(port: PortIndex(0))
    template = record.template
    ipv6 = record.ipv6
    sealing = record.sealing
    port = record.port
    isFragmentable = false
  }

  /// The way to `record`'s next hop, through the fragmenting port if that is needed.
  init(_ record: EndpointRecord, isFragmentable: Bool) {
    template = record.template
    ipv6 = record.ipv6
    sealing = record.sealing
    port = isFragmentable ? record.fragmentPort : record.port
    self.isFragmentable = isFragmentable
  }

  /// Bytes of the UDP payload before the records.
  var overhead: Int {
    sealing == EndpointRecord.noKey ? SleeveHeader.length : FrameKey.Layout.sleeveTextOffset
  }

  /// Bytes that a frame gets if it travels alone, with all headers.
  var lengthAround: Int { outerLength &+ overhead &+ SleeveRecordHeader.length }

  /// Bytes before the UDP payload.
  var outerLength: Int { SleeveEncapsulation.length &+ Int(template.extraLength) }

  /// Writes those; `identification` is as for `VXLANTemplate.writeSleeve`.
  @inline(__always)
  @_lifetime(header: copy header)
  func write(
    into header: inout MutableSpan<UInt8>, payloadLength: Int, sourcePort: UInt16,
    identification: UInt16? = nil
  ) {
    if template.isIPv6 {
      ipv6.writeSleeve(
        template, into: &header, payloadLength: payloadLength, sourcePort: sourcePort,
        isFragmentable: isFragmentable)
    } else {
      template.writeSleeve(
        into: &header, payloadLength: payloadLength, sourcePort: sourcePort,
        identification: identification)
    }
  }

  /// Bytes of the longest frame that a datagram holds.
  var frameLengthMax: UInt32 {
    let limit = SleeveEncapsulation.length &+ SleeveEncapsulation.payloadLengthMax &- lengthAround
    return UInt32(truncatingIfNeeded: limit)
  }

  /// Tells next hops apart, together with `ipv6`: by address, UDP port and key.
  var key: UInt64 {
    UInt64(template.destination.bits) << 32 | UInt64(template.destinationPort) << 16
      | UInt64(sealing)
  }
}

/// Packs frames into sleeve datagrams, with one open datagram for each next hop.
///
/// Frames of a batch that go to one next hop become records of one datagram as long as they fit,
/// also if those to others lie between them. The frames to one next hop stay in their order.
/// The first frame of a datagram stays where it is: names and lengths are written before it, where
/// every chunk has room. Others to the same next hop are copied behind it, and their chunks are
/// free again; they count as merged. What is before the first frame:
///
///     outer headers | our name 6 | number 8, tag 16 if sealed | record's header 14 | frame
struct SleevePacker: ~Copyable {
  /// Datagrams that can be open.
  static var capacity: Int { 16 }

  /// By place: which next hop; means nothing where nothing is open.
  private var keys = [16 of UInt64](repeating: 0)
  private var datagrams = [16 of PartialDatagram](repeating: PartialDatagram())
  /// Places that are or were in use since the last flush.
  private(set) var placeCount = 0
  /// Datagrams that are open.
  private(set) var openCount = 0
  /// Which place is used anew when all are in use.
  private var nextPlace = 0
  private var lastIdentification: UInt16

  /// Nothing is open; each of a host's workers begins to count far from the others.
  init(worker: Int) { lastIdentification = UInt16(truncatingIfNeeded: worker &* 0x9E37) }

  /// An identification for the fragments of a packet that has none: never 0, and not the same for a
  /// long time.
  mutating func identification() -> UInt16 {
    lastIdentification = lastIdentification == .max ? 1 : lastIdentification &+ 1
    return lastIdentification
  }

  /// The place of the datagram that is open to a next hop.
  @inline(__always)
  private mutating func place(of hop: SleeveHop) -> Int? {
    let key: UInt64 = hop.key
    for place in 0..<min(placeCount, SleevePacker.capacity)
    where keys[place] == key && datagrams[place].payload.length > 0 {
      if !hop.template.isIPv6 || datagrams[place].hop.ipv6 == hop.ipv6 { return place }
    }
    return nil
  }

  /// A place for another datagram; the one that is open there has to be sent first.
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
    _ encrypt: inout EncryptStage, _ io: inout FrameIO, snapshot: ForwardingSnapshot
  ) {
    for place in 0..<placeCount { sendOpen(at: place, &encrypt, &io, snapshot: snapshot) }
    placeCount = 0
  }

  /// Adds a frame to a datagram, which is sent by `flush` at the latest.
  mutating func packRecord(
    _ frame: Frame, _ record: EndpointRecord, from source: IngressPeer,
    _ encrypt: inout EncryptStage,
    _ io: inout FrameIO, snapshot: ForwardingSnapshot
  ) {
    let hop = SleeveHop(record, isFragmentable: false)
    guard frame.length <= min(record.frameLengthMax, hop.frameLengthMax) else {
      return io.drop(frame, .tooLongForUnderlay)
    }
    let fields = SleeveRecordFields(
      source: source.name, destination: PeerName(bits: record.name),
      frameLength: UInt16(truncatingIfNeeded: frame.length))
    let place = place(of: hop)
    if let place, append(frame, fields, at: place, &io) { return }
    if let place { sendOpen(at: place, &encrypt, &io, snapshot: snapshot) }
    let payload = begin(frame, fields, overhead: hop.overhead, &io, snapshot: snapshot)
    guard !payload.isChained else {
      return sendPayload(payload, hop, &encrypt, &io, snapshot: snapshot)
    }
    let freePlace = place ?? freePlace()
    sendOpen(at: freePlace, &encrypt, &io, snapshot: snapshot)
    let limit = min(record.datagramLengthMax, Frame.roomToChunkEnd(from: payload.address))
    keys[freePlace] = hop.key
    datagrams[freePlace] = PartialDatagram(
      payload: payload, room: limit &- min(limit, payload.length), hop: hop)
    openCount &+= 1
  }

  /// Sends a frame, which a datagram can hold, as its only record, after what is open to the same
  /// next hop.
  mutating func sendAlone(
    _ frame: Frame, to peer: PeerName, by hop: SleeveHop, from source: IngressPeer,
    _ encrypt: inout EncryptStage, _ io: inout FrameIO, snapshot: ForwardingSnapshot
  ) {
    if let place = place(of: hop) { sendOpen(at: place, &encrypt, &io, snapshot: snapshot) }
    let fields = SleeveRecordFields(
      source: source.name, destination: peer,
      frameLength: UInt16(truncatingIfNeeded: frame.length))
    let payload = begin(frame, fields, overhead: hop.overhead, &io, snapshot: snapshot)
    sendPayload(payload, hop, &encrypt, &io, snapshot: snapshot)
  }

  // MARK: Records

  /// Puts our name, room for number and tag, and the record's header before a frame.
  private mutating func begin(
    _ frame: Frame, _ fields: SleeveRecordFields, overhead: Int, _ io: inout FrameIO,
    snapshot: ForwardingSnapshot
  ) -> Frame {
    var payload = frame
    let length = overhead &+ SleeveRecordHeader.length
    assert(
      Int(frame.address) % UMEM.chunkLength >= SleeveEncapsulation.length
        + IPv6AddressPair.extraLength
        + length,
      "every chunk has room before its frame")
    payload.address &-= UInt32(truncatingIfNeeded: length)
    payload.length &+= UInt32(truncatingIfNeeded: length)
    var bytes = io.memory.mutableBytes(at: payload.address, length: length)
    SleeveFields(sender: snapshot.name).encode(into: &bytes)
    fields.encode(into: &bytes, at: overhead)
    return payload
  }

  /// Makes a frame the next record of an open datagram; false if it does not fit.
  private mutating func append(
    _ frame: Frame, _ fields: SleeveRecordFields, at place: Int, _ io: inout FrameIO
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

  /// Sends the datagram at a place, if one is open there.
  private mutating func sendOpen(
    at place: Int, _ encrypt: inout EncryptStage, _ io: inout FrameIO, snapshot: ForwardingSnapshot
  ) {
    let datagram: PartialDatagram = datagrams[place]
    guard datagram.payload.length > 0 else { return }
    datagrams[place].payload.length = 0
    openCount &-= 1
    sendPayload(datagram.payload, datagram.hop, &encrypt, &io, snapshot: snapshot)
  }

  /// Puts the outer headers before a datagram and sends it, or if it is to be sealed has it wait
  /// for that.
  private mutating func sendPayload(
    _ payload: Frame, _ hop: SleeveHop, _ encrypt: inout EncryptStage, _ io: inout FrameIO,
    snapshot: ForwardingSnapshot
  ) {
    let identification = hop.isFragmentable ? identification() : nil
    var frame = payload
    frame.address &-= UInt32(truncatingIfNeeded: hop.outerLength)
    frame.length &+= UInt32(truncatingIfNeeded: hop.outerLength)
    var header = io.memory.mutableBytes(at: frame.address, length: hop.outerLength)
    hop.write(
      into: &header, payloadLength: Int(payload.length), sourcePort: snapshot.sleevePort,
      identification: identification)
    guard hop.sealing != EndpointRecord.noKey else { return io.send(frame, by: hop) }
    encrypt.enqueue(payload, outer: frame, hop, &io)
  }
}
