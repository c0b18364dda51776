// SPDX-License-Identifier: Apache-2.0

public import Inet

/// The mesh status shown to users.
public struct MeshReport: Sendable, Equatable {
  /// The status of a connection or a dial target.
  public struct Connection: Sendable, Equatable {
    /// The states shown by `weft status connections`.
    public enum State: String, Sendable {
      case pending, established, failed, retrying, connecting, waiting, suspended
      /// Forwarding continues while the peer's daemon restarts. Set outside `MeshStateMachine`.
      case restarting
    }

    public var address: String
    public var isOutbound: Bool
    public var state: State
    /// Whether the TCP session is encrypted; nil without a session.
    public var isEncrypted: Bool?
    /// The cipher suite for frames, or nil if they are unencrypted.
    public var suite: String?
    /// The remote peer, if known.
    public var peer: PeerName?
    public var nickname: String = ""
    /// The active or preferred overlay; nil before the handshake.
    public var overlay: String?
    /// Why the overlay was selected; empty before the first selection.
    public var overlayReason = ""
    /// How encapsulated packets are sent: `xdp`, `socket`, or nil if none are yet.
    public var underlay: String?
    /// Why sockets are used instead of XDP; empty if they are not.
    public var underlayReason = ""
    /// Whether the peer's heartbeats are late. A pending connection uses the TCP heartbeats.
    public var isSilent: Bool = false
    /// Whether the peer has dialled from an address at which it is not known to be reachable.
    public var isBehindNAT: Bool = false
    /// The error message; empty if there was no failure.
    public var problem = ""
    /// Whether the target is this daemon itself.
    public var isSelf: Bool = false
    /// The time until the next attempt, if one is scheduled.
    public var retryAfter: Duration?
    /// Overlay attributes: `name`, `mtu` and `encrypted`.
    public var attributes: [String: String] = [:]

    public init(address: String, isOutbound: Bool, state: State) {
      self.address = address
      self.isOutbound = isOutbound
      self.state = state
    }
  }

  /// The bytes of datagrams in frame streams.
  public struct FrameStreamCounts: Sendable, Equatable {
    public var sentBytes: UInt64 = 0
    public var receivedBytes: UInt64 = 0
    /// The bytes dropped because a queue was full.
    public var droppedBytes: UInt64 = 0
    /// The bytes dropped to keep a queue short.
    public var congestionDroppedBytes: UInt64 = 0

    public init() {}
  }

  /// Mesh counters since daemon start.
  public struct Counts: Sendable, Equatable {
    /// Connections that ended.
    public var terminations: UInt64 = 0
    /// Handshakes that replaced the secrets of a session, a relayed session or a direct path.
    public var renewals: UInt64 = 0
    /// Failed handshakes, by reason.
    public var refusals: [String: UInt64] = [:]
    public var gossipReceived: UInt64 = 0
    /// Gossip messages sent or relayed, counted per neighbour.
    public var gossipSent: UInt64 = 0
    /// Messages that were too long to be sent.
    public var unsentMessages: UInt64 = 0
    /// Peers rejected because of topology size limits.
    public var leftOutPeers: UInt64 = 0
    /// Messages with an unknown or obsolete tag.
    public var unknownMessages: UInt64 = 0
    /// Overlay control frames from peers without a connection.
    public var unknownDatagrams: UInt64 = 0
    /// Messages that limited hosts were not allowed to send.
    public var refusedMessages: UInt64 = 0
    /// Overlay counters, summed over current and past connections.
    public var overlays = OverlaySelector.Counts()
    /// The traffic sent over TCP while UDP fails. Set outside `MeshStateMachine`.
    public var frameStreams = FrameStreamCounts()

    public init() {}
  }

  /// All known peers, this host first.
  public var peers: [PeerDescription] = []
  /// The next hop for each peer; `.unknown` for this host.
  public var unicastRoutes: [(destination: PeerName, via: PeerName)] = []
  /// For each source peer, the neighbours to which its flooded frames are relayed.
  public var broadcastRoutes: [(source: PeerName, via: [PeerName])] = []
  public var paths: [PeerName: MeshPathStatus] = [:]
  /// All connections and unconnected dial targets.
  public var connections: [Connection] = []
  /// For each neighbour that reported any, its peers with late heartbeats.
  public var silentLinks: [PeerName: [PeerName]] = [:]
  /// The configured peer addresses, as entered by the user.
  public var targets: [String] = []
  /// A message for each current problem, including the remedy.
  public var problems: [String] = []
  public var counts = Counts()
  /// Whether every peer needs a password or a key.
  public var isEncrypted = false
  /// Whether this host authenticates with a host key.
  public var hasIdentity: Bool = false
  public var acceptsPassword: Bool = false
  public var protection: [PeerName: PeerProtection] = [:]
  /// Whether peers learned from the topology are dialled.
  public var hasDiscovery = true
  /// The mesh's TCP and UDP port.
  public var port: UInt16 = 6783
  /// The underlay subnets within which frames are not encrypted.
  public var trustedSubnets: [UnderlayPrefix] = []

  public init() {}

  public static func == (left: MeshReport, right: MeshReport) -> Bool {
    left.peers == right.peers && left.connections == right.connections && left.paths == right.paths
      && left.silentLinks == right.silentLinks && left.targets == right.targets
      && left.problems == right.problems
      && left.counts == right.counts && left.protection == right.protection
      && left.hasIdentity == right.hasIdentity && left.acceptsPassword == right.acceptsPassword
      && left.unicastRoutes.elementsEqual(right.unicastRoutes, by: ==)
      && left.broadcastRoutes.elementsEqual(right.broadcastRoutes, by: ==)
      && left.isEncrypted == right.isEncrypted && left.hasDiscovery == right.hasDiscovery
      && left.port == right.port && left.trustedSubnets == right.trustedSubnets
  }
}
