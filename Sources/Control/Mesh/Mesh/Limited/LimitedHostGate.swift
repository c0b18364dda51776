// SPDX-License-Identifier: Apache-2.0

import Gob
import Inet
import Telemetry

/// Decides what a limited neighbour may send, before any other part of the mesh reads or relays it
/// (docs/internals/limited-hosts.md). Whatever is not named here is refused.
struct LimitedHostGate: Sendable {
  enum Verdict: Equatable {
    /// Deliver this payload in place of the original.
    case pass([UInt8])
    /// A part of a tunnel, allegedly from that member.
    case tunnel([UInt8], from: PeerName)
    /// An honest host sends this too, but it has no effect.
    case ignore
    case refuse(String)
  }

  /// What one host may cause. It outlasts the host's sessions.
  private struct Share {
    var sessions = TokenBucket(countMax: 16, pause: .seconds(2))
    /// One token for each message, and for each 4 KiB of it.
    var messages = TokenBucket(countMax: 512, pause: .milliseconds(4))
    /// The unicasts that this host passes on to other members, counted likewise.
    var relayed = TokenBucket(countMax: 256, pause: .milliseconds(20))
    /// Each description is gossiped to all members.
    var descriptions = TokenBucket(countMax: 64, pause: .seconds(1))
  }

  static let messageLengthMax: Int = 128 << 10
  static let connectionCountMax: Int = 512

  private var shares: [PeerName: Share] = [:]

  mutating func admitsSession(of name: PeerName, now: MeshInstant) -> Bool {
    shares[name, default: Share()].sessions.take(now: now)
  }

  /// `host` has the name and the nickname of the neighbour's certificate.
  mutating func judge(
    _ tag: MessageTag, _ payload: [UInt8], from host: HandshakeFeatures, _ mesh: MeshView
  ) -> Verdict {
    guard payload.count <= Self.messageLengthMax else { return .refuse("the message is too long") }
    let envelope: GossipEnvelope? =
      tag == .gossipUnicast ? try? GossipEnvelope(gob: payload, isUnicast: true) : nil
    // Tunnels carry the members' own traffic, and have their own limits.
    if let envelope, envelope.channel == GossipChannel.tunnels.name {
      return envelope.destination == mesh.options.name
        ? .tunnel(envelope.payload, from: envelope.source) : .refuse("a tunnel to another host")
    }
    guard shares[host.name, default: Share()].messages.take(Self.cost(of: payload), now: mesh.now)
    else { return .refuse("too many messages") }
    switch tag {
    case .heartbeat, .overlayControl: return .pass(payload)
    case .digest: return judge(digest: payload, from: host, mesh)
    case .gossipUnicast:
      guard let envelope else { return .refuse("a malformed unicast") }
      return judge(envelope, from: host.name, mesh)
    case .gossip, .gossipBroadcast: return .refuse("gossip about shared state")
    case .legacyEstablished, .legacyFragmentationReceived, .legacyPathMTUVerified:
      return .refuse("an obsolete message")
    }
  }

  private static func cost(of payload: [UInt8]) -> Int { 1 + payload.count / 4096 }

  private mutating func judge(
    _ envelope: GossipEnvelope, from name: PeerName, _ mesh: MeshView
  ) -> Verdict {
    let channel = GossipChannel(envelope.channel)
    guard envelope.source == name else { return .refuse("a unicast in another host's name") }
    guard mesh.options.isOpenToLimitedHosts(channel) else {
      return .refuse("a unicast on the channel \(channel)")
    }
    // The sender needs no answer: any traffic of the session shows that this host is running.
    guard channel != .nameConflicts else { return .ignore }
    guard let destination = envelope.destination, !mesh.topology.limited.contains(destination)
    else {
      return .refuse("a unicast to another limited host")
    }
    guard
      destination == mesh.options.name
        || shares[name]?.relayed.take(Self.cost(of: envelope.payload), now: mesh.now) == true
    else { return .refuse("too many unicasts to other members") }
    return .pass(envelope.gob)
  }

  private mutating func judge(
    digest payload: [UInt8], from host: HandshakeFeatures, _ mesh: MeshView
  ) -> Verdict {
    switch try? DigestMessage(payload) {
    case .changes(let changes)?:
      guard changes.count == 1, changes[0].peer.name == host.name else {
        return .refuse("a description of another host")
      }
      return judge(changes[0], from: host, mesh)
    case .versions(let versions)?:
      let own: PeerDescriptionVersion? = versions.first { $0.name == host.name }
      return own.map { .pass(DigestMessage.versions([$0]).bytes) } ?? .ignore
    case .wanted?, .total(.topology, _, _)?: return .pass(payload)
    case .silentWanted?, .silent?: return .ignore
    case .total?, .pull?, .pulled?: return .refuse("a digest of shared state")
    case nil: return .refuse("a malformed digest")
    }
  }

  private mutating func judge(
    _ change: PeerDescriptionDelta, from host: HandshakeFeatures, _ mesh: MeshView
  ) -> Verdict {
    let whole: PeerDescription = change.applied(to: mesh.topology.peers[host.name]) ?? change.peer
    guard whole.uid == host.uid, whole.connections.count <= Self.connectionCountMax else {
      return .refuse("an invalid description")
    }
    guard shares[host.name]?.descriptions.take(now: mesh.now) == true else {
      return .refuse("too many changes of its connections")
    }
    var checked: PeerDescriptionDelta = change
    checked.peer = Self.sanitised(change.peer, nickname: host.nickname, in: mesh.topology)
    return .pass(DigestMessage.changes([checked]).bytes)
  }

  /// Removes what would mislead members: another nickname, a short ID in use, private addresses.
  static func sanitised(
    _ description: PeerDescription, nickname: String, in topology: Topology
  ) -> PeerDescription {
    var peer: PeerDescription = description
    peer.nickname = nickname
    if let id: ShortID = peer.shortID, topology.isTaken(id, besides: peer.name) {
      peer.shortID = nil
    }
    for (index, connection) in peer.connections.enumerated()
    where connection.address != PeerDescription.relayMarkerAddress
      && UnderlaySocketAddress(connection.address)?.address.isPublic != true
    {
      peer.connections[index].address = ""
    }
    return peer
  }
}

extension MeshStateMachine.Options {
  /// Whether unicasts on a channel pass between a limited host and a full member.
  func isOpenToLimitedHosts(_ channel: GossipChannel) -> Bool {
    [.tunnels, .relayed, .paths, .nameConflicts, PeerEchoes.channel].contains(channel)
      || limitedChannels.contains(channel)
  }
}
