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
      guard record.endToEnd.contains(.encrypts), record.isResolved,
        let copy: Frame = countedCopy(of: frame, &io)
      else { continue }
      let peer = EndpointIndex(UInt16(truncatingIfNeeded: index))
      if copy.length <= record.ownFrameLengthMax {
        sendEndToEnd(copy, to: peer, &io, snapshot: snapshot)
      } else {
        handleOversized(
          copy, ingress, isFlood: true, to: Location(peer: peer),
          limit: Int(record.ownFrameLengthMax), &io, snapshot: snapshot)
      }
    }
  }
}
