// SPDX-License-Identifier: Apache-2.0

public import Inet
public import Sealing

/// Identifies a TCP connection to both the state machine and the transport. Never reused.
public struct SessionIdentifier: Hashable, Sendable, BitwiseCopyable {
  /// Outbound sessions count from 1; inbound sessions have bit 63 set.
  public let number: UInt64

  public init(_ number: UInt64) { self.number = number }
}

/// An event or command for `MeshStateMachine`.
public enum MeshInput: Sendable {
  /// An inbound TCP connection was accepted.
  case accepted(SessionIdentifier, remote: UnderlaySocketAddress, local: UnderlaySocketAddress)
  /// An outbound TCP connection was established.
  case dialed(SessionIdentifier, remote: UnderlaySocketAddress, local: UnderlaySocketAddress)
  case dialFailed(SessionIdentifier, reason: String)
  case received(SessionIdentifier, [UInt8])
  /// The peer or the transport closed the connection.
  case closed(SessionIdentifier, reason: String)
  /// Answers `MeshEffect.bridge` with the local UDP address that feeds the TCP connection.
  case bridged(SessionIdentifier, UnderlaySocketAddress)
  /// A heartbeat or MTU probe arrived from a neighbour.
  case special(OverlayControlFrame)
  /// An ICMP "packet too big" error reported the path MTU to `destination`.
  case datagramTooLong(destination: UnderlaySocketAddress, pathMTU: Int)
  case underlayMTU(Int)
  /// The host's only address family changed; nil means dual-stack or unknown.
  case onlyFamily(AddressFamily?)
  /// The prefixes by which this host reaches IPv4 addresses over IPv6.
  case nat64([NAT64Prefix])
  /// The addresses of the underlay interface, or the networks that it is connected to, changed.
  case addresses([UnderlayAddress], networks: [UnderlayPrefix])
  /// The source address of the kernel's route to each remote address changed.
  case sources([UnderlayAddress: UnderlayAddress])
  /// Once a second, the counts of all current keys of the `peersWithPathTables`.
  case traffic([PeerName: PeerPacketCounts])
  /// Once a second while a neighbour `isSurveyedUnencrypted`, the overlay packets of all peers.
  case underlayTraffic(PeerPacketCounts)
  /// Once a second, the peers in `MeshForwardingState.uncountedPeers` whose frames have arrived.
  case relayedTraffic([PeerName])
  /// Whether the underlay can send from ports without a socket, as NAT traversal's search does.
  case canSearchPorts(Bool)
  /// Replaces the floods that this host wants, which the neighbours are told.
  case floodInterest([UInt8])
  /// The MTU of container interfaces changed.
  case overlayMTU(Int)
  /// A link's receive key is close to its usage limit.
  case keyUsed(PeerName, OverlayKind)
  /// The receive key of an end-to-end session or a direct path is close to its usage limit.
  case sessionKeyUsed(PeerName, FrameKey)
  /// Many authentic sleeve datagrams have arrived from these neighbours since the given time.
  case sleeveTraffic(from: [PeerName], since: MeshInstant)
  /// Answers `MeshEffect.keysAwaited`: all keys are installed but these peers', which did not fit.
  case keysRead(except: Set<PeerName>)
  /// The configured passwords changed.
  case passwords(PasswordRing)
  /// Stops accepting passwords, and closes the sessions that rely on one. Needs an identity.
  case passwordsDropped
  /// This host's key, credential or membership check changed. All sessions are checked again.
  case identity(MeshIdentity?)
  /// Backpressure on a session's send queue started or ended.
  case congested(SessionIdentifier, Bool)
  /// Sends a payload on behalf of a channel's owner.
  case sendGossip(GossipChannel, [UInt8], to: GossipRecipients)
  /// Rejects a malformed gossip message and closes the connection that delivered it.
  case refuse(GossipMessage, problem: String)
  /// A unicast between a limited host and a member was refused. No session ends, because the
  /// neighbour may only have relayed the unicast.
  case refuseUnicast(from: PeerName, problem: String)
  /// The owner of a channel answers `MeshEffect.digestWanted`.
  case digest(GossipChannel, GossipDigest)
  /// The time in `MeshStateMachine.nextDeadline` is reached.
  case deadline
  /// Adds peers to connect to, or replaces the list if `isReplacing`.
  case connect([ConfiguredDialTarget], isReplacing: Bool)
  /// A target's hostname resolves differently. New addresses are dialled immediately.
  case redirect(ConfiguredDialTarget)
  /// A peer is running again; redial it immediately. A given address is treated as discovered.
  case peerIsBack(PeerName, at: UnderlaySocketAddress? = nil)
  /// Replaces the neighbours of an earlier run, whose addresses are treated as discovered.
  case formerPeers([PeerName: UnderlaySocketAddress])
  /// These peers are gone for good, so their last addresses are no longer dialled.
  case retired([PeerName])
  /// Asks neighbours for their links with late heartbeats (`MeshReport.silentLinks`).
  case silentLinksWanted
  /// Stops dialling these targets, without closing existing connections.
  case forget([ConfiguredDialTarget])
}

/// A peer address configured by the user.
public struct ConfiguredDialTarget: Hashable, Sendable {
  /// `host` or `host:port`, as entered.
  public var text: String
  /// The resolved addresses; empty if resolution failed.
  public var addresses: [UnderlaySocketAddress]
  public var hasPort: Bool

  public init(text: String, addresses: [UnderlaySocketAddress], hasPort: Bool) {
    self.text = text
    self.addresses = addresses
    self.hasPort = hasPort
  }
}

/// An action that the caller of `MeshStateMachine` must perform, in order.
public enum MeshEffect: Sendable, Equatable {
  /// Open a TCP connection and report `dialed` or `dialFailed`.
  case dial(SessionIdentifier, UnderlaySocketAddress)
  case send(SessionIdentifier, [UInt8])
  /// Tunnel frames over the TCP connection after the given bytes; report `bridged` or `closed`.
  case bridge(SessionIdentifier, after: [UInt8], hasLanes: Bool)
  /// Close immediately, discarding unsent data. No `closed` input follows.
  case close(SessionIdentifier)
  /// Send a heartbeat or MTU probe over a link in `forwarding`.
  case probe(OverlayProbe)
  /// Routes or links changed; read `forwarding` again.
  case forwardingChanged
  /// Report `keysRead` once the data plane has all keys in `forwarding`. Key exchange waits for it.
  case keysAwaited
  /// These peers were added to the topology, possibly known only by name.
  case peersFound([PeerName])
  /// These peers were removed from the topology; drop their state.
  case peersForgotten([PeerName])
  /// A neighbour has said which floods it wants; nil once that no longer holds.
  case floodInterest(PeerName, [UInt8]?)
  /// Deliver a gossip message to its channel's owner.
  case gossipDelivered(GossipMessage)
  /// The channel's owner must send the state that the recipients lack, by `MeshInput.sendGossip`.
  case stateWanted(GossipChannel, by: GossipRecipients)
  /// The channel's owner must always send a digest of its state, by `MeshInput.digest`.
  case digestWanted(GossipChannel)
  case authentication(AuthenticationOutcome)
  case note(MeshLogMessage)
}

public struct MeshLogMessage: Sendable, Equatable {
  public enum Level: Sendable { case debug, info, warning }

  public var level: Level
  public var text: String
  /// Structured log fields.
  public var details: [String: String]

  public init(_ level: Level, _ text: String, _ details: [String: String] = [:]) {
    self.level = level
    self.text = text
    self.details = details
  }
}

public enum AddressFamily: Sendable {
  case ipv4, ipv6
}

extension UnderlayAddress {
  public var family: AddressFamily { isIPv6 ? .ipv6 : .ipv4 }
}
