// SPDX-License-Identifier: Apache-2.0

import Forwarding
import Inet
import Tables

/// Floods from, to and past limited hosts, none of which follow the broadcast trees.
extension OutputStage {
  /// Consumes a limited host's address resolution, which reaches only the ports of its network.
  @inline(never)
  mutating func flood(
    _ frame: Frame, _ ingress: Ingress, fromLimitedHost name: UInt64, _ io: inout StageResources,
    snapshot: ForwardingSnapshot
  ) {
    guard let permit = GrantStage.Permit(sending: io.memory.bytes(of: frame), by: name, snapshot)
    else {
      return io.drop(frame, .notGranted)
    }
    var waiting: Location?
    for index in 0..<snapshot.floodPorts.count {
      let port = PortIndex(snapshot.floodPorts[index])
      guard permit.reaches(port, snapshot),
        IsolateStage.floods(to: port, frame, from: ingress.origin, io.memory, snapshot)
      else { continue }
      if let waiting { sendCopy(of: frame, to: waiting, ingress, &io, snapshot: snapshot) }
      waiting = Location(port)
    }
    guard let waiting else { return io.drop(frame, .nobodyToFloodTo) }
    deliver(frame, to: waiting, ingress, &io, snapshot: snapshot)
  }

  /// Sends a copy of a local flood to each peer outside the trees, in an envelope if it is relayed.
  @inline(never)
  mutating func floodOutsideTrees(
    _ frame: Frame, _ ingress: Ingress, _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) {
    guard Self.concernsMembers(io.memory.bytes(of: frame), snapshot) else { return }
    let endpoints = snapshot.endpoints
    for index in 0..<endpoints.count {
      let record: EndpointRecord = endpoints[index]
      guard record.endToEnd.contains(.isOutsideTrees), record.isResolved else { continue }
      if record.endToEnd.contains(.isLimited),
        !GrantStage.mayReceive(io.memory.bytes(of: frame), at: record.name, snapshot)
      {
        continue
      }
      guard let copy: Frame = countedCopy(of: frame, &io) else { continue }
      let peer = Location(peer: EndpointIndex(UInt16(truncatingIfNeeded: index)))
      let key: UInt16 = record.endToEnd.contains(.encrypts) ? record.endToEndKey : record.sealing
      countFlood(copy, for: key, io.memory, snapshot)
      sendUnicast(copy, to: peer, ingress, isFlood: true, &io, snapshot: snapshot)
    }
  }

  /// False on a limited host for the floods of its own networks, which members would refuse.
  private static func concernsMembers(_ frame: Span<UInt8>, _ snapshot: ForwardingSnapshot) -> Bool
  {
    guard let own = GrantTable(of: snapshot.name.bits, in: snapshot) else { return true }
    guard let packet = GrantedPacket(frame, prefix: snapshot.isolationParameters.prefix),
      let address: IPv4Address = packet.destination.address ?? packet.source.address
    else { return false }
    return own.network(of: address) != nil
  }
}
