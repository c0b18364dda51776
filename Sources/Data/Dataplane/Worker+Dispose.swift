// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Tables
internal import Telemetry

/// The peer at which a frame entered the mesh, as each overlay names it.
struct MeshEntry: BitwiseCopyable {
  /// For sleeve.
  let name: PeerName
  /// For VXLAN; nil if it is us, as templates have our own number.
  let shortID: ShortID?

  /// A frame of our own.
  static func own(_ snapshot: ForwardingSnapshot) -> MeshEntry {
    MeshEntry(name: snapshot.name, shortID: nil)
  }
}

extension Worker {
  /// Carries out every frame's verdict: frames in a row that go through one port are sent together,
  /// the others, and the first that cannot be sent, one by one.
  ///
  /// Datagrams of sleeve and what is sealed are sent in the end, when the others are on their way.
  @inline(__always)
  mutating func disposeAll(snapshot: ForwardingSnapshot) {
    let end = batch.rows.upperBound
    var row = 0
    while row < end {
      let sentCount = sendRun(from: row)
      row &+= sentCount > 0 ? sentCount : disposeUnsent(from: row, snapshot: snapshot)
    }
    if packer.isHolding { flush(snapshot: snapshot) }
  }

  /// Ends the frame in a row, and those after it that are sealed with it; returns how many.
  @inline(__always)
  private mutating func disposeUnsent(from row: Int, snapshot: ForwardingSnapshot) -> Int {
    if let endpoint = batch.verdicts[row].packEndpoint {
      let count = packSealedRun(from: row, for: endpoint, snapshot: snapshot)
      if count > 0 { return count }
    }
    dispose(row, snapshot: snapshot)
    return 1
  }

  /// Sends the frames from `first` on that go through the same port; returns how many were sent.
  @inline(__always)
  private mutating func sendRun(from first: Int) -> Int {
    let verdict = batch.verdicts[first]
    guard verdict.isForPort else { return 0 }
    let slot = ports.slot(for: Location(bits: verdict.bits).port)
    guard slot < PortTable.capacity else { return 0 }
    let count = ports.send(&batch, from: first, slot, memory: &memory)
    counters.add(UInt64(count), to: WorkerCounter.sent.rawValue)
    return count
  }

  /// Carries out one frame's verdict; afterwards the frame is a driver's, or a part of an open
  /// datagram, or waits to be sealed, or its chunk is free.
  @inline(__always)
  mutating func dispose(_ index: Int, snapshot: ForwardingSnapshot) {
    let frame = batch.frames[index]
    let verdict = batch.verdicts[index]
    if verdict.isForPort {
      send(frame, to: Location(bits: verdict.bits).port, row: index, snapshot: snapshot)
    } else if let reason = verdict.dropReason {
      drop(frame, reason)
    } else if verdict.isFlood {
      flood(frame, row: index, snapshot: snapshot)
    } else {
      disposeOther(frame, row: index, snapshot: snapshot)
    }
  }

  @inline(never)
  private mutating func disposeOther(_ frame: Frame, row: Int, snapshot: ForwardingSnapshot) {
    let verdict = batch.verdicts[row]
    if let endpoint = verdict.packEndpoint {
      let source = entry(of: row, snapshot: snapshot)
      pack(frame, for: endpoint, from: source, snapshot: snapshot)
    } else if let endpoint = verdict.tooLongEndpoint {
      let record = snapshot.endpoints[Int(endpoint.number)]
      let isPeer = record.name != PeerName.unknown.bits || record.shortID != PeerEntry.nobody
      answerTooLong(
        frame, row: row, to: isPeer ? Location(peer: endpoint) : Location(endpoint),
        limit: Int(record.frameLengthMax), snapshot: snapshot)
    } else if verdict == .punt {
      puntHeartbeat(row, snapshot: snapshot)
    } else {
      assert(verdict == .unpack, "every stage list ends in a verdict")
      datagrams.append(
        OpenedDatagram(records: frame, link: batch.links[row], sender: batch.senders[row]))
    }
  }

  /// Where a frame of the batch entered the mesh.
  ///
  /// Mutating, though it changes nothing: otherwise the compiler hands in a copy of the worker,
  /// which costs more than all the rest.
  mutating func entry(of row: Int, snapshot: ForwardingSnapshot) -> MeshEntry {
    let origin = Location(bits: batch.origins[row])
    let endpoints = snapshot.endpoints
    guard origin.isPeer, Int(origin.endpoint.number) < endpoints.count else {
      return .own(snapshot)
    }
    return MeshEntry(
      name: PeerName(bits: endpoints[Int(origin.endpoint.number)].name),
      shortID: batch.networks[row].source)
  }

  @inline(__always)
  mutating func drop(_ frame: Frame, _ reason: DropReason) {
    counters.add(1, to: WorkerCounter.index(of: reason))
    memory.give(frame)
  }

  /// Sends a frame of the batch, or one that was made of it, to a port; one that is too long for a
  /// station's is not lost without an answer.
  @inline(__always)
  mutating func send(
    _ frame: Frame, to port: PortIndex, row: Int, snapshot: ForwardingSnapshot
  ) {
    let slot = ports.slot(for: port)
    guard slot < PortTable.capacity else { return sendElsewhere(frame, to: port) }
    let limit = ports.frameLengthMax(of: slot)
    // To the underlay it has outer headers already.
    guard frame.length <= limit || ports.isUnderlay(slot) else {
      return answerTooLong(
        frame, row: row, to: Location(port), limit: Int(limit), snapshot: snapshot)
    }
    send(frame, through: slot)
  }

  /// Sends a frame to a port; one that is too long for it is dropped.
  @inline(__always)
  mutating func send(_ frame: Frame, to port: PortIndex) {
    let slot = ports.slot(for: port)
    guard slot < PortTable.capacity else { return sendElsewhere(frame, to: port) }
    send(frame, through: slot)
  }

  /// Sends a frame to a port that has no queue here.
  @inline(never)
  private mutating func sendElsewhere(_ frame: Frame, to port: PortIndex) {
    let carrier = ports.slot(for: port)
    guard carrier != PortTable.none else { return drop(frame, .portGone) }
    let worker = carrier & ~PortTable.carrierBit
    guard worker != PortTable.noCarrier else { return drop(frame, .linkDown) }
    handOver(frame, to: Int(worker), port: port)
  }

  @inline(__always)
  mutating func send(_ frame: Frame, through slot: UInt16) {
    guard frame.length <= ports.frameLengthMax(of: slot) else {
      return drop(frame, .tooLongForPort)
    }
    if let reason = ports.send(frame, slot, memory: &memory) { return drop(frame, reason) }
    counters.add(1, to: WorkerCounter.sent.rawValue)
  }
}
