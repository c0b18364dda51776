// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Tables
internal import Telemetry
internal import Wire

/// A multicast frame that asks which peer has a MAC address, or answers from that address.
///
///     group 6 │ source 6 │ EtherType 2 │ wanted address 6 │ zeros 2
enum MACQuery {
  static var requestGroup: UInt64 { 0x03_77_65_66_74_00 }
  static var replyGroup: UInt64 { requestGroup | 1 }
  static var length: Int { 22 }
}

/// Finds the peer of an unknown unicast destination, because a flood would let every relay read the
/// frame (docs/internals/membership.md).
extension OutputStage {
  /// Queues a copy of a local frame, and asks the peers for the frame's destination.
  @inline(never)
  mutating func resolve(
    _ frame: Frame, _ ingress: Ingress, _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) {
    guard let copy: Frame = countedCopy(of: frame, &io) else { return }
    while unresolved.count > 0, !unresolved.hasRoom(for: copy) {
      io.counters.add(-1, .held)
      io.drop(unresolved.removeFirst().frame, .nobodyToFloodTo)
    }
    let deadline: UInt64 = ticks &+ UnresolvedFrames.timeoutTicks
    unresolved.append(.init(frame: copy, origin: ingress.origin, deadline: deadline))
    io.counters.add(1, .held)
    let wanted: MACAddress = io.memory.mac(in: frame, at: 0)
    guard recentFloods.record(SnapshotTableKey.station(wanted), at: ticks).hasTurn else { return }
    sendQuery(
      to: MACQuery.requestGroup, from: io.memory.mac(in: frame, at: 6), about: wanted,
      among: FloodRecipients(allEndpointsOf: snapshot), &io, snapshot: snapshot)
  }

  /// Replies to a peer's request for a local address. The caller keeps the frame.
  @inline(never)
  mutating func answerQuery(
    _ frame: Frame, _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) {
    guard frame.length >= MACQuery.length,
      io.memory.mac(in: frame, at: 0).bits == MACQuery.requestGroup
    else { return }
    let wanted: MACAddress = io.memory.mac(in: frame, at: EthernetHeader.length)
    guard let location = snapshot.location(of: wanted), !location.isEndpoint else { return }
    sendQuery(
      to: MACQuery.replyGroup, from: wanted, about: wanted,
      among: FloodRecipients(allEndpointsOf: snapshot), &io, snapshot: snapshot)
  }

  mutating func sendQuery(
    to group: UInt64, from source: MACAddress, about wanted: MACAddress, among all: FloodRecipients,
    _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) {
    var neighbours: FloodRecipients = all
    while let neighbour: EndpointIndex = neighbours.next(snapshot)?.endpoint {
      guard snapshot.record(of: Location(neighbour))?.name != PeerName.unknown.bits,
        let query: Frame = io.memory.allocateFrame(length: MACQuery.length)
      else { continue }
      var bytes = io.memory.mutableBytes(at: query.address, length: MACQuery.length)
      bytes.storeUInt48(group, at: 0)
      bytes.storeUInt48(source.bits, at: 6)
      bytes.store(EndToEndStage.etherType, at: 12)
      bytes.storeUInt48(wanted.bits, at: 14)
      bytes.store(UInt16(0), at: 20)
      io.counters.add(1, .generated)
      send(query, to: neighbour, from: .own(snapshot), &io, snapshot: snapshot)
    }
  }

  /// Sends the queued frames whose destinations have been learned, and drops the expired frames.
  @inline(never)
  mutating func sendResolved(_ io: inout StageResources, snapshot: ForwardingSnapshot) {
    let now: UInt64 = ticks
    guard unresolved.isDue(in: snapshot.generation, at: now) else { return }
    io.counters.begin()
    for _ in 0..<unresolved.count {
      let entry: UnresolvedFrames.Entry = unresolved.removeFirst()
      let receiver: Location? = snapshot.location(of: io.memory.mac(in: entry.frame, at: 0))
      if receiver == nil, now < entry.deadline {
        unresolved.append(entry)
        continue
      }
      io.counters.add(-1, .held)
      // Ports and all other endpoints have already had a copy.
      if let receiver, snapshot.answersQueries(receiver) {
        sendUnicast(
          entry.frame, to: receiver, Ingress(port: entry.origin), isFlood: false, &io,
          snapshot: snapshot)
      } else {
        io.drop(entry.frame, .nobodyToFloodTo)
      }
    }
    flush(&io, snapshot: snapshot)
    io.counters.end()
  }
}

extension FrameMemory {
  @inline(__always)
  func mac(in frame: Frame, at offset: Int) -> MACAddress {
    MACAddress(bits: word(of: frame, at: offset).byteSwapped >> 16)
  }

  @inline(__always)
  func isARP(_ frame: Frame) -> Bool { word(of: frame, at: 6).byteSwapped & 0xFFFF == 0x0806 }
}

extension ForwardingSnapshot {
  @inline(__always)
  func location(of mac: MACAddress) -> Location? {
    let value: UInt64 = stations.value(for: SnapshotTableKey.station(mac))
    return value == PagedTableReader.missing ? nil : MACTableEntry(value: value).location
  }

  /// Whether the location is a peer in the broadcast trees, with a key and a running daemon.
  @inline(__always)
  func answersQueries(_ location: Location) -> Bool {
    guard let record = record(of: location) else { return false }
    return record.endToEnd.contains(.verifies) && !record.isUnattended
      && !record.endToEnd.contains(.isOutsideTrees)
  }
}
