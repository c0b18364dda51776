// SPDX-License-Identifier: Apache-2.0

public import Forwarding
internal import Inet
internal import Tables
internal import Wire

/// Reads both addresses of every frame, turns them into table keys, and asks for the places in the
/// table where the look-ups of both will start.
///
/// The memory answers for one frame while the next is being read; learn and look up come later.
public enum ParseStage {
  /// Runs over the whole batch; frames that were decided before are left alone.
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
      let source = SnapshotKey.station(sender)
      let destination = SnapshotKey.station(receiver)
      batch.sourceKeys[row] = source
      batch.destinationKeys[row] = destination
      batch.sourceHomes[row] = stations.home(of: source)
      batch.destinationHomes[row] = stations.home(of: destination)
      if receiver.isMulticast { batch.verdicts[row] = .flood }
    }
  }

  /// Decides about a frame that no station sent: it is dropped, unless it is a neighbour's
  /// heartbeat over VXLAN, which is for the control plane.
  ///
  /// Who sent a heartbeat and over which link are in the batch from here on.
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
    // Right before the frame are the headers of UDP and VXLAN.
    let headers = Frame(address: frame.address &- 16, length: 16)
    batch.senders.ports[row] =
      UInt16(truncatingIfNeeded: memory.word(of: headers, at: 0)).byteSwapped
    batch.links[row] = link
    batch.verdicts[row] = .punt
  }

  /// The link to a peer, if that is the neighbour who sends from `source`; nil if the frame only
  /// came past a neighbour.
  ///
  /// In clear an address proves nothing, and a neighbour may send from another than it did: which
  /// connection a heartbeat is of decides the control plane.
  private static func link(
    from peer: EndpointIndex, at source: UnderlayAddress, _ snapshot: ForwardingSnapshot
  ) -> EndpointIndex? {
    guard let link = snapshot.linkByVXLAN(to: peer) else { return nil }
    let record = link.record
    if record.takesClear || record.isFrom(source) { return link.index }
    // As long as it is not resolved, its address is not known either, only that it has to seal.
    let isEncrypted = snapshot.neighbour(at: source) == 1
    return !record.isResolved && isEncrypted ? link.index : nil
  }
}

extension ForwardingSnapshot {
  /// What the source table has for a neighbour who sends from an address.
  @inline(__always)
  func neighbour(at address: UnderlayAddress) -> UInt64 {
    sources.value(for: SnapshotKey.neighbour(address, seed: sources.seed))
  }

  /// The link by VXLAN to a peer, if that is a neighbour.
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
  /// Of a link: whether what comes over it comes in clear.
  var takesClear: Bool { isReceiving && opening == EndpointRecord.noKey }

  /// Of a link: whether `source` is known to be its neighbour's address.
  func isFrom(_ source: UnderlayAddress) -> Bool {
    isResolved && destination == source
  }
}
