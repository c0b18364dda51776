// SPDX-License-Identifier: Apache-2.0

import DNSComponents
import Foundation
import ForwardingAPI
import ForwardingComponents
import IPAMComponents
import Inet
import Membership
import MeshAPI
import MeshComponents
import Presence
import Replication
import Store
import TestSupport

@testable import Components
@testable import ControlPlane
@testable import Mesh

extension LimitedCluster {
  /// A line for each item in the members' stores, key files, names, networks and topology.
  var memberState: Set<String> {
    Set(members.flatMap { member in state(of: member).map { "host \(member.number): \($0)" } })
  }

  private func state(of member: Machine) -> [String] {
    guard let parts: Dispatcher = member.daemon?.dispatcher, let mesh = member.mesh else {
      return []
    }
    // Members renew these two fields by themselves.
    var lines: [String] = member.disk.lines.map { line in
      line.utf8.split { $0 == UInt8(ascii: ",") || $0 == UInt8(ascii: "{") }.map {
        String(Substring($0))
      }
      .filter { !$0.hasPrefix(#""version":"#) && !$0.hasPrefix(#""free":"#) }.joined(separator: " ")
    }
    lines += keyFiles(of: member).map { "key file \($0.suffix(32))" }
    for name in world.containers.map(\.name) + [MisbehavingHost.mark, "claimed"] {
      lines += member.lookUp(name).map { "name \(name) \($0)" }
    }
    lines += parts.networks?.claimedSubnets.map { "subnet \($0)" } ?? []
    lines += parts.cluster.replicator.recordsByWriter.flatMap { writer, all in
      all.map { "\($0) by \(writer)" }
    }
    lines += parts.cluster.replicator.currentView.limitedHosts.map { "grant \($0.blocks)" }
    for peer in mesh.gossip.topology.peers.values {
      let id: UInt16? = peer.name == vps.name ? nil : peer.shortID?.number
      lines.append("peer \(peer.name) \(peer.nickname) \(id ?? 0)")
    }
    return lines
  }

  private func keyFiles(of machine: Machine) -> [[UInt8]] {
    [KeyFiles.membership, KeyFiles.limited].compactMap { try? file($0, of: machine).read() }
  }

  /// Whether vps has received or stored a text.
  func hasSeen(_ text: String) -> Bool {
    (tap.received + keyFiles(of: vps) + vps.disk.lines.map { Array($0.utf8) }).contains {
      $0.contains(text: text)
    }
  }

  func checkSecrecy() throws {
    for text in [Self.secret, "10.41.0."] { try check(!hasSeen(text), "vps never sees \(text)") }
    // These show that the search would find a secret.
    for member in members {
      for text in ["label-", "payload-"].map({ "\($0)\(Self.shown)\(member.number)" }) {
        try check(hasSeen(text), "vps sees \(text)")
      }
    }
  }

  /// Checks what must hold even while vps disrupts the paths through it.
  func checkConfinement() throws {
    let forged: [String] = memberState.filter {
      Array($0.utf8).contains(text: MisbehavingHost.mark)
    }
    .sorted()
    try check(forged.isEmpty, "no member has \(forged)")
    for member in members { try checkTables(of: member) }
    for (host, container, frame) in forgedDeliveries {
      try check(isGranted(frame, at: container), "\(frame) may reach \(container ?? -1) of \(host)")
    }
    let decoy: IPv4Address = MisbehavingHost.decoy
    try check(!datagramTargets.contains(octets(decoy.bits)), "no member probes the decoy")
    try check(!world.sessions.dialledAddresses.contains(.init(decoy)), "nobody dials the decoy")
  }

  private func checkTables(of member: Machine) throws {
    guard let parts: Dispatcher = member.daemon?.dispatcher, let mesh = member.mesh else { return }
    for entry in parts.tables.macReports(at: world.now, interfaceName: { _ in "" }) {
      guard let peer: PeerName = entry.peer else { continue }
      let owner: Int? =
        belongsToVPS(octets(entry.mac.bits, 6))
        ? vps.number : world.containers.first { $0.mac == entry.mac }?.host
      try check(owner.map { world.machines[$0].name } == peer, "\(entry.mac) is behind \(peer)")
    }
    var claimed: [IPv4Address] = member.lookUp("claimed.vps.weave.local").map { read($0) }
    claimed += parts.cluster.replicator.currentView.limitedGateways.values.joined()
    try check(claimed.allSatisfy { Self.block.contains($0) }, "\(claimed) are in the block")
    let peers = Set(mesh.gossip.topology.peers.keys)
    try check(peers.isSubset(of: world.machines.map(\.name)), "\(peers) exist")
    try check(mesh.tunnels.attempts.count <= 64, "few handshakes are pending")
    try check(parts.members?.isRemoved == false, "host \(member.number) is still a member")
    try check(!parts.presence.connected.contains(vps.name), "vps counts as no member")
  }

  var forgedDeliveries: [(host: Int, container: Int?, frame: [UInt8])] {
    deliveries.filter { $0.host != vps.number && $0.frame.contains(text: MisbehavingHost.mark) }
  }

  private func belongsToVPS(_ mac: [UInt8]) -> Bool {
    mac.starts(with: octets(UInt64(vps.options.macPrefix ?? 0), 3))
      || mac == octets(MisbehavingHost.spareMAC.bits, 6)
  }

  /// A model of the grant, for a cluster without imports and published ports.
  private func isGranted(_ frame: [UInt8], at container: Int?) -> Bool {
    func number(_ start: Int, _ length: Int = 4) -> UInt32 {
      frame.dropFirst(start).prefix(length).reduce(0) { $0 << 8 | UInt32($1) }
    }
    let offsets: [UInt32: (Int, Int)] = [0x0800: (26, 30), 0x0806: (28, 38), 0x86DD: (34, 50)]
    guard let (from, to) = offsets[number(12, 2)], belongsToVPS(Array(frame[6..<12])) else {
      return false
    }
    let isARP: Bool = number(12, 2) == 0x0806
    // ARP may leave out one address.
    let source = IPv4Address(bits: number(isARP && number(from) == 0 ? to : from))
    let destination = IPv4Address(bits: number(isARP && number(to) == 0 ? from : to))
    guard Self.block.contains(source), Self.web.contains(destination), isARP || frame[0] & 1 == 0
    else { return false }
    guard container == nil else { return containers.contains { $0.web == container } }
    let isEchoReply: Bool = frame[23] == 1 && frame[34] == 0
    return isARP || isEchoReply || frame[23] == 6 && frame[47] & 0x12 != 2 && frame[36] >= 128
  }
}

extension [UInt8] {
  fileprivate func contains(text: String) -> Bool {
    let wanted = [UInt8](text.utf8)
    var place: Int = 0
    while place < count {
      if self[place] == wanted[0], self[place...].starts(with: wanted) { return true }
      place += 1
    }
    return false
  }
}
