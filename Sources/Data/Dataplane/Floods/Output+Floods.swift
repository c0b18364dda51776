// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Tables
internal import Telemetry

/// Copies a flooded frame to its recipients.
extension OutputStage {
  /// Whether this host has already relayed a peer's flood. A host that relays none of that peer's
  /// floods is in no loop.
  ///
  /// Mutating, because the compiler copies the whole stage for a method that only reads.
  @inline(never)
  mutating func isLooping(
    _ row: Int, of batch: inout Batch, _ memory: borrowing FrameMemory,
    _ snapshot: ForwardingSnapshot
  ) -> Bool {
    let source: ShortID = batch.networks[row].source
    guard let peer = snapshot.peer(source), !peer.relayPlaces(of: snapshot.relays.count).isEmpty
    else { return false }
    let hash: UInt64 = FloodLoopDetector.hash(of: batch.frames[row], from: source, in: memory)
    return !loops.admits(hash, from: batch.previousHop(of: row), at: ticks)
  }

  @inline(never)
  mutating func floodWithinLimit(
    _ frame: Frame, _ ingress: Ingress, from sender: UInt64, _ io: inout StageResources,
    snapshot: ForwardingSnapshot
  ) {
    guard let account = floodLimiter.admit(from: sender, at: ingress.origin.bits) else {
      return io.drop(frame, .floodLimited)
    }
    let before: UInt64 = io.counters.createdCount
    flood(frame, ingress, &io, snapshot: snapshot)
    floodLimiter.charge(account, copies: io.counters.createdCount &- before)
  }

  /// Floods a frame to the other local ports and over the overlay, as far as they want it. Local
  /// frames go to the endpoint flood list, a peer's frames follow that peer's broadcast tree, and a
  /// static VTEP's frames go to no endpoint.
  ///
  /// The last recipient gets the original. Every copy, even a failed one, counts as `copied` and
  /// then as sent or dropped.
  @inline(__always)
  mutating func flood(
    _ frame: Frame, _ ingress: Ingress, _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) {
    if snapshot.floods.isEmpty {
      floodToAll(frame, ingress, &io, snapshot: snapshot)
    } else {
      floodSelectively(frame, ingress, &io, snapshot: snapshot)
    }
  }

  /// The constant kind lets the compiler remove the table's iterators.
  @inline(never)
  private mutating func floodToAll(
    _ frame: Frame, _ ingress: Ingress, _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) {
    flood(frame, of: .other, ingress, &io, snapshot: snapshot)
  }

  @inline(never)
  private mutating func floodSelectively(
    _ frame: Frame, _ ingress: Ingress, _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) {
    let kind = FloodKind(io.memory.bytes(of: frame), snapshot)
    if case .other = kind { return floodToAll(frame, ingress, &io, snapshot: snapshot) }
    flood(frame, of: kind, ingress, &io, snapshot: snapshot)
  }

  @inline(__always)
  private mutating func flood(
    _ frame: Frame, of kind: FloodKind, _ ingress: Ingress, _ io: inout StageResources,
    snapshot: ForwardingSnapshot
  ) {
    let origin: Location = ingress.origin
    if !origin.isEndpoint, consume(frame, kind, ingress, &io, snapshot: snapshot) { return }
    if snapshot.hasLimitedHosts {
      if let name: UInt64 = snapshot.limitedHost(at: origin) {
        return flood(frame, ingress, fromLimitedHost: name, &io, snapshot: snapshot)
      }
      if !origin.isEndpoint { floodOutsideTrees(frame, ingress, &io, snapshot: snapshot) }
    }
    let hasIsolatedPorts: Bool = snapshot.hasIsolatedPorts
    var waiting: Location?
    var ports: FloodRecipients = ports(for: kind, frame, io.memory, snapshot)
    while let next: Location = ports.next(snapshot) {
      guard next != origin else { continue }
      if hasIsolatedPorts,
        !IsolateStage.floods(to: next.port, frame, from: origin, io.memory, snapshot)
      {
        continue
      }
      if let receiver = waiting {
        sendCopy(of: frame, to: receiver, ingress, &io, snapshot: snapshot)
      }
      waiting = next
    }
    if origin.isPeer { return passOn(frame, ingress, waiting: waiting, &io, snapshot: snapshot) }
    if !origin.isEndpoint {
      var isResolving: Bool = false
      if !snapshot.endToEndRules.isEmpty, io.memory.isUnicast(frame) {
        // Flooded ARP finds the addresses that even their own host has not learned.
        isResolving = snapshot.endToEndRules.contains(.resolves) && !io.memory.isARP(frame)
        if isResolving {
          resolve(frame, ingress, &io, snapshot: snapshot)
        } else {
          floodEndToEnd(frame, ingress, &io, snapshot: snapshot)
        }
      }
      var endpoints: FloodRecipients =
        if case .other = kind {
          FloodRecipients(allEndpointsOf: snapshot)
        } else {
          endpoints(for: kind, frame, from: origin, &io, snapshot)
        }
      while let next: Location = endpoints.next(snapshot) {
        if isResolving, snapshot.answersQueries(next) { continue }
        if let receiver = waiting {
          sendCopy(of: frame, to: receiver, ingress, &io, snapshot: snapshot)
        }
        waiting = next
      }
    }
    guard let receiver = waiting else { return io.drop(frame, .nobodyToFloodTo) }
    deliver(frame, to: receiver, ingress, &io, snapshot: snapshot)
  }

  /// Floods a frame to the other ports of its VLAN. Overlay filters do not apply.
  @inline(never)
  mutating func flood(
    _ frame: Frame, _ ingress: Ingress, on uplink: PortIndex, _ io: inout StageResources,
    snapshot: ForwardingSnapshot
  ) {
    let origin = ingress.origin.port
    var waiting: PortIndex? = origin == uplink ? nil : uplink
    var place: UInt16 = 0
    while let next = snapshot.port(under: SnapshotTableKey.member(at: place, of: uplink)) {
      place &+= 1
      guard next != origin else { continue }
      if let waiting, let copy = countedCopy(of: frame, &io) {
        sendToPort(copy, waiting, ingress, isFlood: true, &io, snapshot: snapshot)
      }
      waiting = next
    }
    guard let waiting else { return io.drop(frame, .nobodyToFloodTo) }
    sendToPort(frame, waiting, ingress, isFlood: true, &io, snapshot: snapshot)
  }

  /// Relays a peer's flooded frame along its broadcast tree. `waiting` is the last local recipient,
  /// which has no copy yet.
  @inline(never)
  mutating func passOn(
    _ frame: Frame, _ ingress: Ingress, waiting first: Location?, _ io: inout StageResources,
    snapshot: ForwardingSnapshot
  ) {
    var waiting = first
    // Without the sender's short ID, the relayed frame could not name its origin.
    if let record = snapshot.record(of: ingress.origin), record.shortID != PeerEntry.nobody,
      let peer = snapshot.peer(ingress.network.source)
    {
      let relays = snapshot.relays
      // A sender with a key has sent its own copy of a unicast frame to each peer with a key.
      let isReplicated: Bool = record.endToEnd.contains(.verifies) && io.memory.isUnicast(frame)
      for place in peer.relayPlaces(of: relays.count) {
        let next = Location(peer: EndpointIndex(relays[place]))
        if isReplicated, snapshot.has(.verifies, for: next) { continue }
        io.counters.add(Int(frame.length), .relayedBytes)
        if let receiver = waiting {
          sendCopy(of: frame, to: receiver, ingress, &io, snapshot: snapshot)
        }
        waiting = next
      }
    }
    guard let receiver = waiting else { return io.drop(frame, .nobodyToFloodTo) }
    deliver(frame, to: receiver, ingress, &io, snapshot: snapshot)
  }
}
