// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Sealing
internal import Tables
internal import Telemetry
internal import Wire

/// Receives sealed datagrams of sleeve that the kernel has joined (GRO), with no copy.
///
/// They are opened in the buffer that received them. Those in a row that each hold a segment of one
/// flow, with an unfinished checksum, become one GSO packet whose data stay there: it passes the
/// stages once, and no checksum is computed unless it has to be cut. The tag stands for that, and
/// nothing of a record is read before it was verified. All other datagrams are copied into chunks
/// once they are open, and go on as those do that come one by one.
extension Worker {
  /// Carries the datagrams of a packet from the underlay to their ends; false, with nothing done,
  /// unless all are sealed sleeve of one link.
  ///
  /// The packet stays the caller's.
  @inline(never)
  mutating func openJoined(
    _ packet: Frame, _ offload: Offload, of slot: UInt16, snapshot: ForwardingSnapshot
  ) -> Bool {
    guard let lent = offload.lent,
      let outer = memory.joinedDatagram(packet),
      snapshot.sleevePort != 0, outer.destinationPort == snapshot.sleevePort,
      let link = Worker.link(ofAll: lent, offload, snapshot)
    else { return false }
    let (record, count): (EndpointRecord, Int) =
      (snapshot.endpoints[Int(link.number)], offload.segmentCount)
    guard record.isReceiving, record.opening != EndpointRecord.noKey else { return false }
    counters.begin()
    counters.add(UInt64(count), to: WorkerCounter.received.rawValue)
    var joining: Joining = Joining(lent: lent, link: link, sender: outer.source, slot: slot)
    for first in stride(from: 0, to: count, by: SealingBatch.capacity) {
      let numbers: Range<Int> = first..<min(first &+ SealingBatch.capacity, count)
      arrivals.removeAll()
      for number in numbers {
        let range: Range<Int> = lent.range(of: number, offload)
        arrivals.append(
          Frame(address: UInt32(range.lowerBound), length: UInt32(range.count)), row: 0,
          keys: LinkKeys(record))
      }
      var buffer: LentBytes = lent.buffer
      var bytes = buffer.mutableBytes(0..<lent.buffer.count)
      keys.open(&arrivals.packets, in: &bytes)
      for number in numbers {
        if let reason = DropReason(datagram: arrivals.packets.outcome(of: number &- first)) {
          endRun(&joining, snapshot: snapshot)
          counters.add(1, to: WorkerCounter.index(of: reason))
        } else {
          let range: Range<Int> = lent.range(of: number, offload)
          take(
            (range.lowerBound &+ FrameKey.Layout.sleeveTextOffset)..<range.upperBound, &joining,
            snapshot: snapshot)
        }
      }
      endRun(&joining, snapshot: snapshot)
      if datagrams.count > 0 { unpackAll(slot, snapshot: snapshot) }
    }
    counters.end()
    return true
  }

  /// The link that all datagrams name; nil if they differ, or one is too short for a record.
  private static func link(
    ofAll lent: LentData, _ offload: Offload, _ snapshot: ForwardingSnapshot
  ) -> EndpointIndex? {
    let buffer: LentBytes = lent.buffer
    var name: PeerName?
    for number in 0..<offload.segmentCount {
      let datagram: Span<UInt8> = buffer.bytes(lent.range(of: number, offload))
      guard datagram.count >= FrameKey.Layout.sleeveTextOffset &+ SleeveRecordHeader.length,
        let sender = SleeveHeader(datagram)?.sender, sender == name ?? sender
      else { return nil }
      name = sender
    }
    guard let name, let link = snapshot.link(to: name, by: .sleeve),
      Int(link.number) < snapshot.endpoints.count
    else { return nil }
    return link
  }

  /// Goes on with the records of a datagram that has opened, which lie in `records` of the buffer.
  @inline(__always)
  private mutating func take(
    _ records: Range<Int>, _ joining: inout Joining, snapshot: ForwardingSnapshot
  ) {
    let source: PeerName? = joining.source(ofSegmentIn: records)
    if let source, joining.continueRun(by: records, of: source) { return }
    endRun(&joining, snapshot: snapshot)
    if let source, joining.beginRun(with: records, of: source) { return }
    setAside(records, joining)
  }

  /// Copies a datagram's records into chunks, to be taken out by `unpackAll`.
  @inline(never)
  private mutating func setAside(_ records: Range<Int>, _ joining: Joining) {
    guard let copy = memory.takeChain(length: records.count) else {
      return counters.add(1, to: WorkerCounter.index(of: .noFrameForCopy))
    }
    let buffer: LentBytes = joining.lent.buffer
    memory.scatter(buffer.bytes(records), into: copy, at: 0)
    datagrams.append(OpenedDatagram(records: copy, link: joining.link, sender: joining.sender))
  }

  /// Carries the run to its end, if there is one, after the datagrams that came before it.
  @inline(never)
  private mutating func endRun(_ joining: inout Joining, snapshot: ForwardingSnapshot) {
    guard let run = joining.run else { return }
    joining.run = nil
    let (header, buffer): (Int, LentBytes) = (run.layout.headerLength, joining.lent.buffer)
    guard run.count > 1,
      var offload = Offload(
        run.layout, segmentSize: run.size, packetLength: header &+ run.dataLength)
    else { return setAside(joining.first, joining) }
    if datagrams.count > 0 { unpackAll(joining.slot, snapshot: snapshot) }
    guard let packet = memory.takeChain(length: header &+ run.dataLength) else {
      return counters.add(UInt64(run.count), to: WorkerCounter.index(of: .noFrameForCopy))
    }
    let start: Int = Joining.frame(in: joining.first).lowerBound
    // The stages read whole words, also behind the headers.
    memory.scatter(buffer.bytes(start..<(start &+ header &+ 64)), into: packet, at: 0)
    var head = memory.mutableBytes(at: packet.address, length: header)
    run.join(&head)
    offload.lent = LentData(buffer: buffer, start: start &+ header, stride: joining.lent.stride)
    (batch.count, batch.relayCount) = (0, 0)
    let fields: SleeveRecordFields = SleeveRecordFields(
      source: joining.source, destination: snapshot.name, frameLength: 0)
    enter(packet, fields, snapshot.endpoints[Int(joining.link.number)], snapshot: snapshot)
    // A trace that wants frames has had the datagrams taken apart.
    if isObserved { return carryWatched(packet, offload, of: joining.slot, snapshot: snapshot) }
    decide(.outside, isFromUnderlay: true, Unobserved.self, snapshot: snapshot)
    dispose(packet, offload, snapshot: snapshot)
  }
}

extension FrameMemory {
  /// The outer headers of datagrams that the kernel has joined.
  fileprivate func joinedDatagram(_ packet: Frame) -> UDPOpened? {
    let length: Int = Int(packet.length)
    guard isIPv6(packet) else { return UDPOpened(leadingWords(of: packet), frameLength: length) }
    let head: Span<UInt8> = bytes(of: packet)
    return IPv6Opened(head, frameLength: length)?.datagram(head)
  }
}

/// Datagrams of one packet while their segments are joined.
private struct Joining {
  /// The datagrams.
  let lent: LentData
  let link: EndpointIndex
  let sender: UnderlaySocketAddress
  /// Where they came in.
  let slot: UInt16
  /// The segments of the last datagrams.
  var run: SegmentRun?
  /// Where in the buffer the record of its first one is.
  var first: Range<Int> = 0..<0
  /// The peer whose frames they are.
  var source: PeerName = .unknown

  @inline(__always)
  static func frame(in record: Range<Int>) -> Range<Int> {
    (record.lowerBound &+ SleeveRecordHeader.length)..<record.upperBound
  }

  /// Whose frame a datagram holds, if that is all of it and has an unfinished checksum.
  @inline(__always)
  func source(ofSegmentIn records: Range<Int>) -> PeerName? {
    let buffer: LentBytes = lent.buffer
    guard let fields = SleeveRecordFields(beginning: buffer.bytes(records)),
      fields.destination == SleeveRecordFields.unfinishedDestination,
      Int(fields.frameLength) == Self.frame(in: records).count
    else { return nil }
    return fields.source
  }

  /// Begins a run; false if nothing can follow this frame.
  mutating func beginRun(with record: Range<Int>, of peer: PeerName) -> Bool {
    let buffer: LentBytes = lent.buffer
    // What the sender sends together is not cut where its GSO packets end.
    run = SegmentRun(buffer.bytes(Self.frame(in: record)), passesPush: true)
    (first, source) = (record, peer)
    guard case .some = run else { return false }
    return true
  }

  /// Makes the run longer by the next datagram's frame; false if that does not go on with it.
  @inline(__always)
  mutating func continueRun(by record: Range<Int>, of peer: PeerName) -> Bool {
    let buffer: LentBytes = lent.buffer
    guard peer == source,
      let longer = run?.continued(
        by: buffer.bytes(Self.frame(in: record)), after: buffer.bytes(Self.frame(in: first)))
    else { return false }
    run = longer
    return true
  }
}
