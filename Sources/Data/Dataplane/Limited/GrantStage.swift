// SPDX-License-Identifier: Apache-2.0

import CIntrinsics
import Telemetry
import Forwarding
import Inet
import Tables
import Wire

/// Confines limited hosts to their grants (docs/internals/limited-hosts.md).
///
/// Their frames are always encrypted, so the kernel's fast path never forwards one.
enum GrantStage {
  /// Linux's lowest ephemeral port. Lower ports of weft0 belong to servers.
  private static var clientPortMin: UInt16 { 32_768 }

  /// About 8 a second, in CPU ticks. All namespaces share the kernel's 1,024 IPv6 neighbours.
  static var solicitationBudget: TokenBucket { TokenBucket(countMax: 64, interval: 1 << 28) }

  /// Drops all but envelopes among the frames that a limited neighbour relays, or wants relayed.
  /// Runs before envelopes are opened.
  @inline(never)
  static func requireEnvelopes(
    _ batch: inout Batch, memory: borrowing FrameMemory, snapshot: ForwardingSnapshot
  ) {
    for row in batch.rows {
      let bit: UInt64 = 1 &<< UInt64(truncatingIfNeeded: row)
      guard batch.indirectRows & bit != 0 || batch.verdicts[row].relayed != nil,
        snapshot.has(.isLimited, for: Location(batch.links[row]))
      else { continue }
      if !batch.isGSO, EndToEndStage.isEnvelope(memory.bytes(of: batch.frames[row])) { continue }
      batch.verdicts[row] = .drop(.notGranted)
      batch.indirectRows &= ~bit
    }
  }

  /// Drops what a limited host may not send, and what it would read as a relay. Runs before the
  /// frames from the underlay are parsed, so that no address is learned from a refused frame.
  @inline(never)
  static func admit(
    _ batch: inout Batch, solicitations: inout TokenBucket, memory: borrowing FrameMemory,
    snapshot: ForwardingSnapshot
  ) {
    for row in batch.rows {
      let (frame, origin): (Frame, Location) = (
        batch.frames[row], Location(bits: batch.origins[row])
      )
      if let receiver: EndpointIndex = batch.verdicts[row].relayed {
        guard snapshot.has(.isOutsideTrees, for: Location(receiver)),
          !EndToEndStage.isEnvelope(memory.bytes(of: frame))
        else { continue }
        batch.verdicts[row] = .drop(.notGranted)
      } else if batch.verdicts[row] == .undecided,
        let name: UInt64 = snapshot.limitedHost(at: origin),
        let reason = objection(to: memory.bytes(of: frame), from: name, &solicitations, snapshot)
      {
        batch.verdicts[row] = .drop(reason)
      }
    }
  }

  private static func objection(
    to frame: Span<UInt8>, from name: UInt64, _ solicitations: inout TokenBucket,
    _ snapshot: ForwardingSnapshot
  ) -> DropReason? {
    guard let sent = Permit(sending: frame, by: name, snapshot) else { return .notGranted }
    if sent.packet.addsNeighbour, !solicitations.take(at: cintrinsics_ticks()) {
      return .floodLimited
    }
    guard frame[0] & 1 == 0 else { return nil }
    guard let receiver = snapshot.location(of: frame.loadMACAddress(at: 0)), !receiver.isEndpoint
    else {
      // A limited host sends each member a copy of a frame whose destination it does not know.
      return sent.packet.kind == .resolution ? nil : .nobodyToFloodTo
    }
    return sent.reaches(receiver.port, snapshot) ? nil : .notGranted
  }

  /// Drops the frames that their limited host may not receive. Runs after the lookup stage.
  @inline(never)
  static func confine(
    _ batch: inout Batch, memory: borrowing FrameMemory, snapshot: ForwardingSnapshot
  ) {
    for row in batch.rows where batch.verdicts[row].isForEndpoint {
      guard let name: UInt64 = snapshot.limitedHost(at: Location(bits: batch.verdicts[row].bits)),
        !mayReceive(memory.bytes(of: batch.frames[row]), at: name, snapshot)
      else { continue }
      batch.verdicts[row] = .drop(.notGranted)
    }
  }

  @inline(never)
  static func mayReceive(
    _ frame: Span<UInt8>, at name: UInt64, _ snapshot: ForwardingSnapshot
  ) -> Bool {
    guard let grant = GrantTable(of: name, in: snapshot),
      let packet = GrantedPacket(frame, prefix: snapshot.isolationParameters.prefix),
      frame[0] & 1 == 1 || grant.owns(frame.loadMACAddress(at: 0))
    else { return false }
    guard packet.kind == .resolution else {
      return network(of: packet, remote: packet.destination, local: packet.source, grant, snapshot)
        != nil
    }
    guard let address: IPv4Address = packet.source.address ?? packet.destination.address,
      let network: GrantTable.Network = grant.network(of: address)
    else { return false }
    // The host needs the questions about its block, and the announcements of its neighbours.
    guard let target: IPv4Address = packet.destination.address else { return true }
    return network.block.matches(target) || target == packet.source.address
  }

  /// Returns the network in which a packet may pass between the limited host and this one.
  private static func network(
    of packet: GrantedPacket, remote: GrantedPacket.End, local: GrantedPacket.End,
    _ grant: GrantTable, _ snapshot: ForwardingSnapshot
  ) -> GrantTable.Network? {
    guard let own: IPv4Address = local.address, let network = grant.network(of: own) else {
      return nil
    }
    if let other: IPv4Address = remote.address {
      if network.block.matches(other) { return network }
      if snapshot.matches(UInt64(other.bits), grant.clusterSubnets) { return nil }
    }
    return grant.isPublished(own, transport: packet.transport, port: local.port) ? network : nil
  }

  /// A frame that a limited host may send, and the network in which it may do so.
  struct Permit: BitwiseCopyable {
    let packet: GrantedPacket
    private let grant: GrantTable
    private let network: GrantTable.Network

    @inline(never)
    init?(sending frame: Span<UInt8>, by name: UInt64, _ snapshot: ForwardingSnapshot) {
      guard let grant = GrantTable(of: name, in: snapshot),
        let packet = GrantedPacket(frame, prefix: snapshot.isolationParameters.prefix),
        case let mac = frame.loadMACAddress(at: 6), grant.owns(mac)
      else { return nil }
      // A claim never takes an address from a station that only the MAC table knows.
      if !grant.hasPrefix(of: mac), let known: Location = snapshot.location(of: mac),
        snapshot.limitedHost(at: known) != name
      {
        return nil
      }
      let found: GrantTable.Network? =
        packet.kind == .resolution
        ? Self.network(resolvedBy: packet, isARP: frame.loadUInt16(at: 12) == 0x0806, grant)
        : GrantStage.network(
          of: packet, remote: packet.source, local: packet.destination, grant, snapshot)
      guard let found else { return nil }
      if let reporter: IPv4Address = packet.reporter, !found.block.matches(reporter),
        snapshot.matches(UInt64(reporter.bits), grant.clusterSubnets)
      {
        return nil
      }
      (self.packet, self.grant, network) = (packet, grant, found)
    }

    private static func network(
      resolvedBy packet: GrantedPacket, isARP: Bool, _ grant: GrantTable
    ) -> GrantTable.Network? {
      let source: IPv4Address? = packet.source.address
      let target: IPv4Address? = packet.destination.address
      guard let address: IPv4Address = source ?? target, let network = grant.network(of: address),
        network.subnet.matches(target ?? address)
      else { return nil }
      // An ARP probe claims its target. A solicitation from a link-local address claims nothing.
      return network.block.matches(address) || source == nil && !isARP ? network : nil
    }

    /// weft0 gets only what is for an import, or may answer a connection of the host.
    func reaches(_ port: PortIndex, _ snapshot: ForwardingSnapshot) -> Bool {
      guard Location(port) == snapshot.isolationParameters.gateway else {
        return grant.contains(port, in: network)
      }
      guard !packet.isOnLink else { return false }
      guard packet.kind != .resolution else { return true }
      guard let source = packet.source.address, network.block.matches(source),
        let address: IPv4Address = packet.destination.address
      else { return false }
      if snapshot.has(address.bits, grant.imports) { return true }
      let isForClient: Bool =
        packet.transport != IPProtocol.tcp || packet.destination.port ?? 0 >= clientPortMin
      return packet.kind != .other && isForClient
    }
  }
}

extension BitPattern {
  fileprivate func matches(_ address: IPv4Address) -> Bool { matches(UInt64(address.bits)) }
}

extension ForwardingSnapshot {
  /// Whether `GrantStage` has anything to check.
  @inline(__always)
  var hasLimitedHosts: Bool {
    !endToEndRules.isDisjoint(with: EndToEndRules.isLimited.union(.isOutsideTrees))
  }

  /// Returns the peer name of a limited host; nil for any other location.
  @inline(__always)
  func limitedHost(at location: Location) -> UInt64? {
    guard let record = record(of: location), record.endToEnd.contains(.isLimited) else {
      return nil
    }
    return record.name
  }
}
