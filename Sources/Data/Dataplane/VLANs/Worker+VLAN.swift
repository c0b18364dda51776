// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Telemetry
internal import Wire

/// Frames of VLANs, which meet no stage and no table of the overlay (docs/vlan.md).
///
/// They have no tag here: an uplink's socket reads them without, and its outbox puts one in.
extension Worker {
  /// Carries a batch of a member or an uplink to its end.
  @inline(never)
  mutating func carryOnVLAN(_ slot: UInt16, _ snapshot: ForwardingSnapshot) {
    let port = ports.port(of: slot)
    var uplink: PortIndex? = port
    if case .member = ports.vlanRole(of: slot) {
      uplink = snapshot.port(under: SnapshotKey.uplink(of: port))
    }
    batch.begin(from: Location(port))
    if tracer.isArmed {
      tracer.begin(batch, port: port, isUnderlay: false, memory: memory)
      tracer.noteOpen(batch, memory: memory)
    }
    for row in batch.rows {
      let verdict = Worker.verdict(
        on: memory.bytes(of: batch.frames[row]), from: port, uplink: uplink, snapshot)
      batch.verdicts[row] = verdict
    }
    if tracer.isArmed { tracer.noteVLAN(batch) }
    for row in batch.rows {
      guard tracer.isRecording(row) else {
        dispose(row, uplink: uplink, snapshot)
        continue
      }
      let before = TraceTally(counters, heldCount: 0)
      dispose(row, uplink: uplink, snapshot)
      tracer.noteEnd(row, from: before, to: TraceTally(counters, heldCount: 0))
    }
    tracer.end()
  }

  private static func verdict(
    on bytes: Span<UInt8>, from port: PortIndex, uplink: PortIndex?, _ snapshot: ForwardingSnapshot
  ) -> Verdict {
    guard let uplink else { return .drop(.portGone) }
    guard bytes.count >= EthernetHeader.length else { return .drop(.frameTooShort) }
    let (receiver, sender) = (bytes.loadMACAddress(at: 0), bytes.loadMACAddress(at: 6))
    guard sender.isStation else { return .drop(.sourceNotStation) }
    // A switch that takes ours off, as that of its native VLAN, would go by the next one.
    let type = bytes.loadUInt16(at: 12)
    if type == 0x8100 || type == 0x88A8 || type == 0x9100 { return .drop(.nestedTag) }
    guard receiver.isMulticast else {
      let next = snapshot.port(under: SnapshotKey.member(receiver, of: uplink)) ?? uplink
      return next == port ? .drop(.samePort) : .forward(Location(next))
    }
    if receiver.bits & ~15 == 0x0180_C200_0000 { return .drop(.linkLocal) }
    // Some switches send a flood back; its sender would take itself for a rival.
    let isEcho =
      port == uplink && snapshot.port(under: SnapshotKey.member(sender, of: uplink)) != nil
    return isEcho ? .drop(.samePort) : .flood
  }

  private mutating func dispose(_ row: Int, uplink: PortIndex?, _ snapshot: ForwardingSnapshot) {
    let (frame, verdict) = (batch.frames[row], batch.verdicts[row])
    if verdict.isForPort {
      send(frame, to: Location(bits: verdict.bits).port, row: row, snapshot: snapshot)
    } else if verdict == .flood, let uplink {
      flood(frame, row: row, uplink: uplink, snapshot)
    } else {
      drop(frame, verdict.dropReason ?? .portGone)
    }
  }

  /// Sends a frame to all other ports of a VLAN; the last one gets the frame itself.
  private mutating func flood(
    _ frame: Frame, row: Int, uplink: PortIndex, _ snapshot: ForwardingSnapshot
  ) {
    let origin = Location(bits: batch.origins[row]).port
    var waiting: PortIndex? = origin == uplink ? nil : uplink
    var place: UInt16 = 0
    while let next = snapshot.port(under: SnapshotKey.member(at: place, of: uplink)) {
      place &+= 1
      guard next != origin else { continue }
      if let waiting {
        counters.add(1, to: WorkerCounter.copied.rawValue)
        if let copy = memory.copy(frame) {
          send(copy, to: waiting, row: row, snapshot: snapshot)
        } else {
          counters.add(1, to: WorkerCounter.index(of: .noFrameForCopy))
        }
      }
      waiting = next
    }
    guard let waiting else { return drop(frame, .nobodyToFloodTo) }
    send(frame, to: waiting, row: row, snapshot: snapshot)
  }
}

extension ForwardingSnapshot {
  /// Whether it is a port of a VLAN, whose addresses mean nothing to the overlay's connections.
  func isOnVLAN(_ location: Location) -> Bool {
    guard !location.isEndpoint else { return false }
    return PortIndex.uplinks.contains(location.port.number)
      || port(under: SnapshotKey.uplink(of: location.port)) != nil
  }
}
