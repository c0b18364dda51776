// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Tables

/// End-to-end encryption of the frames that the output stage itself creates.
extension OutputStage {
  /// Sends one of this host's frames in an envelope.
  @inline(never)
  mutating func sendEndToEnd(
    _ frame: Frame, to peer: EndpointIndex, _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) {
    var envelope: Frame = frame
    guard endToEnd.encrypt(&envelope, for: snapshot.endpoints[Int(peer.number)], &io) else {
      return io.drop(envelope, .keyMissing)
    }
    send(envelope, to: peer, from: .own(snapshot), &io, snapshot: snapshot)
  }

  /// Sends a copy of a local frame with an unknown unicast destination to every peer that accepts
  /// relayed unicast only in envelopes.
  @inline(never)
  mutating func floodEndToEnd(
    _ frame: Frame, _ ingress: Ingress, _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) {
    let endpoints = snapshot.endpoints
    for index in 0..<endpoints.count {
      let record: EndpointRecord = endpoints[index]
      guard record.endToEnd.contains(.encrypts) || record.endToEnd.contains(.needsUnicastCopy),
        !record.endToEnd.contains(.isOutsideTrees),
        record.isResolved, let copy: Frame = countedCopy(of: frame, &io)
      else { continue }
      let peer = Location(peer: EndpointIndex(UInt16(truncatingIfNeeded: index)))
      sendUnicast(copy, to: peer, ingress, isFlood: true, &io, snapshot: snapshot)
    }
  }

  /// Sends a copy of a local unicast frame to one peer, in an envelope if the route is relayed.
  @inline(never)
  mutating func sendUnicast(
    _ frame: Frame, to peer: Location, _ ingress: Ingress, isFlood: Bool,
    _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) {
    guard let record = snapshot.record(of: peer), record.isResolved else {
      return io.drop(frame, .nextHopUnresolved)
    }
    if frame.length > record.ownFrameLengthMax {
      handleOversized(
        frame, ingress, isFlood: isFlood, to: peer, limit: Int(record.ownFrameLengthMax), &io,
        snapshot: snapshot)
    } else if record.endToEnd.contains(.encrypts) {
      sendEndToEnd(frame, to: peer.endpoint, &io, snapshot: snapshot)
    } else {
      send(frame, to: peer.endpoint, from: .own(snapshot), &io, snapshot: snapshot)
    }
  }
}
