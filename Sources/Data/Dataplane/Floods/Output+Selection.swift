// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Tables
internal import Wire

/// Selects the ports and endpoints that want a flood (docs/internals/floods.md).
extension OutputStage {
  private typealias Key = FloodTable.Key

  /// Passes a local port's IGMP and MLD to the snooper. Returns true if the frame is consumed.
  @inline(__always)
  mutating func consume(
    _ frame: Frame, _ kind: FloodKind, _ ingress: Ingress, _ io: inout StageResources,
    snapshot: ForwardingSnapshot
  ) -> Bool {
    let port: PortIndex = ingress.origin.port
    switch kind {
    case .report:
      guard !snooper.read(frame, from: port, at: ticks, &io) else { return false }
      io.drop(frame, .groupReportMalformed)
      return true
    case .routing(let destination):
      guard port.number == 0, GroupQuery.isOwn(io.memory.bytes(of: frame)) else {
        snooper.record(.router, at: port, ticks: ticks, &io)
        return false
      }
      sendOwnQuery(frame, to: destination, &io, snapshot: snapshot)
      return true
    default: return false
    }
  }

  /// The query bypasses policies, and reaches no router, whose own queries it could silence.
  @inline(never)
  private mutating func sendOwnQuery(
    _ frame: Frame, to destination: UnderlayAddress, _ io: inout StageResources,
    snapshot: ForwardingSnapshot
  ) {
    let group = Key(.portsByGroup, FloodTable.value(ofGroup: destination))
    var waiting: Location?
    var ports = FloodRecipients(.queriedPorts, in: snapshot.floods)
    while let next: Location = ports.next(snapshot) {
      guard
        !destination.isSnoopedGroup || snapshot.floods.has(next, under: group)
          || snapshot.floods.has(next, under: Key(.allGroupPorts))
      else { continue }
      if let waiting, let copy: Frame = countedCopy(of: frame, &io) {
        io.send(copy, to: waiting.port)
      }
      waiting = next
    }
    guard let waiting else { return io.drop(frame, .nobodyToFloodTo) }
    io.send(frame, to: waiting.port)
  }

  @inline(__always)
  func ports(
    for kind: FloodKind, _ frame: Frame, _ memory: borrowing FrameMemory,
    _ snapshot: ForwardingSnapshot
  ) -> FloodRecipients {
    let table: FloodTable = snapshot.floods
    switch kind {
    case .other, .broadcast, .routing: return FloodRecipients(allPortsOf: snapshot)
    case .unknownUnicast:
      let low: UInt32 = memory.bytes(of: frame).loadUInt32(at: 2)
      return FloodRecipients(.openPorts, Key(.portsByMAC, low), in: table)
    case .resolution(let target, _):
      return FloodRecipients(.openPorts, Key(.portsByAddress, target), in: table)
    case .group(let group):
      let key = Key(.portsByGroup, FloodTable.value(ofGroup: group))
      return FloodRecipients(.allGroupPorts, key, in: table)
    // An IGMPv2 listener stays silent if it hears the report of another.
    case .report: return FloodRecipients(.routerPorts, in: table)
    }
  }

  @inline(never)
  mutating func endpoints(
    for kind: FloodKind, _ frame: Frame, from origin: Location, _ io: inout StageResources,
    _ snapshot: ForwardingSnapshot
  ) -> FloodRecipients {
    let table: FloodTable = snapshot.floods
    switch kind {
    case .other, .routing: break
    case .unknownUnicast:
      guard !snapshot.endToEndRules.contains(.resolves), hasVanished(frame, &io, snapshot) else {
        break
      }
      return FloodRecipients(.openHosts, in: table)
    case .resolution(let target, let sender):
      guard snapshot.matches(UInt64(target), snapshot.isolationParameters.subnets),
        !floodsRepetition(of: target, by: sender, from: origin)
      else { break }
      // The hosts with the sender's own block notice if they have the same address.
      return FloodRecipients(
        .openHosts, Key(.hostsByBlock, FloodTable.block(of: target)),
        Key(.hostsByBlock, FloodTable.block(of: sender)), in: table)
    case .broadcast(let source):
      guard let subnet: UInt32 = snapshot.subnet(of: source, at: origin.port),
        table.has(Key(.knownSubnets, subnet))
      else { break }
      return FloodRecipients(.openHosts, Key(.hostsBySubnet, subnet), in: table)
    case .group(let group):
      let key = Key(.hostsByGroup, FloodTable.value(ofGroup: group))
      return FloodRecipients(.allGroupHosts, key, in: table)
    case .report: return FloodRecipients(.allGroupHosts, in: table)
    }
    return FloodRecipients(allEndpointsOf: snapshot)
  }

  /// A repeated request goes to all hosts, in case one answers for an address that it has not
  /// announced, as with proxy ARP. Each port gets about ten such floods a second.
  private mutating func floodsRepetition(
    of target: UInt32, by sender: UInt32, from origin: Location
  ) -> Bool {
    let now: UInt64 = ticks
    return !recentFloods.record(UInt64(sender) << 32 | UInt64(target), at: now).isFirst
      && recentFloods.takeTurn(UInt64(origin.bits), at: now)
  }

  /// Asks the selective hosts for a destination that stays unknown. Returns true once they have
  /// not answered for a second.
  private mutating func hasVanished(
    _ frame: Frame, _ io: inout StageResources, _ snapshot: ForwardingSnapshot
  ) -> Bool {
    guard snapshot.floods.has(Key(.selectiveHosts)) else { return false }
    let wanted: MACAddress = io.memory.mac(in: frame, at: 0)
    let sighting = recentFloods.record(SnapshotTableKey.station(wanted), at: ticks)
    if sighting.hasTurn, !sighting.isFirst {
      sendQuery(
        to: MACQuery.requestGroup, from: io.memory.mac(in: frame, at: 6), about: wanted,
        among: FloodRecipients(.selectiveHosts, in: snapshot.floods), &io, snapshot: snapshot)
    }
    return sighting.isLasting
  }
}
