// SPDX-License-Identifier: Apache-2.0

public import Forwarding
internal import Inet
internal import Tables
internal import Wire

/// Converts each frame's MAC addresses to table keys and prefetches their MAC table slots for the
/// learn and lookup stages.
public enum ParseStage {
  /// Parses every undecided frame.
  @inline(__always)
  public static func process(
    _ batch: inout Batch, memory: borrowing FrameMemory, snapshot: ForwardingSnapshot
  ) {
    let stations = snapshot.stations
    for row in batch.rows where batch.verdicts[row] == .undecided {
      let frame = batch.frames[row]
      guard frame.length >= EthernetHeader.length else {
        batch.verdicts[row] = .drop(.frameTooShort)
        continue
      }
      let receiver = MACAddress(bits: memory.word(of: frame, at: 0).byteSwapped >> 16)
      let sender = MACAddress(bits: memory.word(of: frame, at: 6).byteSwapped >> 16)
      guard sender.isStation else {
        refuse(&batch, row, memory: memory, snapshot: snapshot)
        continue
      }
      let source = SnapshotTableKey.station(sender)
      let destination = SnapshotTableKey.station(receiver)
      batch.sourceKeys[row] = source
      batch.destinationKeys[row] = destination
      batch.sourceHomes[row] = stations.home(of: source)
      batch.destinationHomes[row] = stations.home(of: destination)
      if receiver.isMulticast { batch.verdicts[row] = .flood }
    }
  }

  /// Drops a frame with an invalid source MAC, unless it is a neighbour's VXLAN heartbeat.
  ///
  /// A heartbeat is punted, with its source port and link stored in the batch.
  @inline(never)
  static func refuse(
    _ batch: inout Batch, _ row: Int, memory: borrowing FrameMemory, snapshot: ForwardingSnapshot
  ) {
    let frame = batch.frames[row]
    let origin = Location(bits: batch.origins[row])
    guard origin.isPeer, SleeveControlFrame.isControlFrame(memory.bytes(of: frame)) else {
      batch.verdicts[row] = .drop(.sourceNotStation)
      return
    }
    let source = batch.senders[address: row]
    guard let link = link(from: origin.endpoint, at: source, snapshot) else {
      batch.verdicts[row] = .drop(.specialMisplaced)
      return
    }
    // The UDP and VXLAN headers directly precede the frame.
    let headers = Frame(address: frame.address &- 16, length: 16)
    batch.senders.ports[row] =
      UInt16(truncatingIfNeeded: memory.word(of: headers, at: 0)).byteSwapped
    batch.links[row] = link
    batch.verdicts[row] = .punt
  }

  /// Returns the link to `peer` if a heartbeat from `source` can have come directly from it.
  ///
  /// Unencrypted links accept any address that `DecapStage` has admitted, since addresses can
  /// change. The control plane checks the connection ID.
  private static func link(
    from peer: EndpointIndex, at source: UnderlayAddress, _ snapshot: ForwardingSnapshot
  ) -> EndpointIndex? {
    guard let link = snapshot.linkByVXLAN(to: peer) else { return nil }
    let record = link.record
    if record.acceptsUnencrypted || record.isFrom(source) { return link.index }
    // An unresolved link has no known address, so only require a source that must encrypt.
    let isEncrypted = snapshot.neighbour(at: source) == .encrypted
    return !record.isResolved && isEncrypted ? link.index : nil
  }
}

extension ForwardingSnapshot {
  /// Returns nil if no neighbour has the address.
  @inline(__always)
  func neighbour(at address: UnderlayAddress) -> NeighbourSource? {
    let bits: UInt64 = sources.value(for: SnapshotTableKey.neighbour(address, seed: sources.seed))
    return bits == PagedTableReader.missing ? nil : NeighbourSource(bits: bits)
  }

  /// Returns the VXLAN link to a peer, or nil if it is not a neighbour.
  func linkByVXLAN(
    to peer: EndpointIndex
  ) -> (index: EndpointIndex, record: EndpointRecord)? {
    let endpoints = endpoints
    guard Int(peer.number) < endpoints.count else { return nil }
    let name = PeerName(bits: endpoints[Int(peer.number)].name)
    guard let link = link(to: name, by: .vxlan), Int(link.number) < endpoints.count
    else { return nil }
    return (link, endpoints[Int(link.number)])
  }
}

extension EndpointRecord {
  /// Whether this link accepts unencrypted packets.
  var acceptsUnencrypted: Bool { isReceiving && opening == EndpointRecord.noKey }

  /// Returns whether `source` is the known address of this link's neighbour.
  func isFrom(_ source: UnderlayAddress) -> Bool {
    isResolved && destination == source
  }
}
