// SPDX-License-Identifier: Apache-2.0

public import Inet
public import Sealing

/// The mesh's links and routes, as needed by the data plane.
///
/// Routes use only connections that both ends report as established. Every next hop is an
/// established element of `neighbours`.
public struct MeshForwardingState: Sendable, Equatable {
  /// A directly connected peer, listed as soon as the handshake completes.
  public struct Neighbour: Sendable, Equatable {
    /// The state of one overlay (VXLAN or sleeve) to a neighbour.
    public struct Link: Sendable, Equatable {
      /// The remote UDP address, or nil until it is learned.
      public var remote: UnderlaySocketAddress?
      public var localPort: UInt16
      /// Whether heartbeats have confirmed the link in both directions.
      public var isWorking: Bool
      /// The longest inner frame that needs no fragmentation, in bytes with the Ethernet header.
      public var frameLengthMax: Int
      /// The longest heartbeat or probe in bytes. Ignores the peer's MTU, which could block them.
      public var probeLengthMax: Int
      /// The largest unfragmented UDP payload for sleeve, in bytes; 0 for VXLAN.
      public var datagramLengthMax: Int
      /// Whether a probe has shown that IP fragments reach the peer.
      public var mayFragment: Bool
      /// The link's keys, or nil if it is unencrypted.
      public var security: LinkKeySet?
      /// The parameters for several sequences of packet numbers (lanes); nil if there is only one.
      public var lanes: LinkLanes?
      /// While frames travel over TCP, the local address that replaces `remote` for them.
      /// Heartbeats and probes stay on UDP.
      public var bridge: UnderlaySocketAddress?

      public init(
        remote: UnderlaySocketAddress?, localPort: UInt16, isWorking: Bool, frameLengthMax: Int,
        datagramLengthMax: Int, mayFragment: Bool, probeLengthMax: Int? = nil,
        security: LinkKeySet? = nil, lanes: LinkLanes? = nil
      ) {
        self.remote = remote
        self.localPort = localPort
        self.isWorking = isWorking
        self.frameLengthMax = frameLengthMax
        self.probeLengthMax = probeLengthMax ?? frameLengthMax
        self.datagramLengthMax = datagramLengthMax
        self.mayFragment = mayFragment
        self.security = security
        self.lanes = lanes
      }
    }

    public var name: PeerName
    /// Identifies the connection; identical at both ends and new after a reconnect.
    public var connectionUID: UInt64
    /// The local address of the TCP session, also used as the source of datagrams.
    public var local: UnderlaySocketAddress
    /// Whether frames must be encrypted on every overlay.
    public var isEncrypted: Bool
    /// Set if only `mesh.trusted_subnets` leaves frames unencrypted: the remote address of the
    /// session, from which frames must come.
    public var trustedAddress: UnderlayAddress?
    /// The VXLAN link; nil if not negotiated or disabled.
    public var fastdp: Link?
    /// The sleeve link; nil if not negotiated or disabled.
    public var sleeve: Link?
    /// A link that carries the frames in place of `sleeve`: one through NAT while the heartbeats of
    /// `sleeve` fail, or the previous session's during a handover. Nil otherwise.
    public var directPath: Link?
    /// The active overlay; nil until the connection is established.
    public var chosen: OverlayKind?
    /// Whether this is a Weft peer whose ports do not accept GSO packets.
    public var lacksGSO: Bool
    /// Whether this is a Weft peer that discards outer ECN marks, unlike Weave Net's VXLAN.
    public var dropsECN: Bool
    /// Whether the peer passes the outer ECN marks of sleeve datagrams on to their frames.
    public var propagatesSleeveECN: Bool = false
    /// Whether ECN is copied outwards only after a survey has shown that the network passes it.
    public var needsECNSurvey: Bool = false
    /// Whether the peer accepts encrypted sleeve records with a partial checksum.
    public var finishesChecksums: Bool
    /// Whether both ends keep forwarding on this path while a daemon is down.
    public var outlivesDaemon: Bool = false
    /// Whether the path is known to leave the local network of either end.
    public var isDistant: Bool = false
    /// Whether the link is unencrypted and the peer answers surveys.
    public var isSurveyedUnencrypted: Bool = false

    public var isEstablished: Bool { chosen != nil }

    public init(
      name: PeerName, connectionUID: UInt64, local: UnderlaySocketAddress, isEncrypted: Bool,
      fastdp: Link?, sleeve: Link?, chosen: OverlayKind?, lacksGSO: Bool = false,
      dropsECN: Bool = false, finishesChecksums: Bool = false
    ) {
      self.name = name
      self.connectionUID = connectionUID
      self.local = local
      self.isEncrypted = isEncrypted
      self.fastdp = fastdp
      self.sleeve = sleeve
      self.chosen = chosen
      self.lacksGSO = lacksGSO
      self.dropsECN = dropsECN
      self.finishesChecksums = finishesChecksums
    }
  }

  /// The routes for one remote peer.
  public struct Peer: Sendable, Equatable {
    public var name: PeerName
    /// The peer's VXLAN short ID. Without one, only sleeve can reach it.
    public var shortID: ShortID?
    /// The neighbour to which unicast frames are sent; nil if the peer is unreachable.
    public var nextHop: PeerName?
    /// The neighbours to which this peer's flooded frames are relayed.
    public var broadcast: [PeerName]
    /// Changes whenever the peer's daemon starts; 0 if unknown.
    public var uid: UInt64

    public init(
      name: PeerName, shortID: ShortID?, nextHop: PeerName?, broadcast: [PeerName], uid: UInt64 = 0
    ) {
      self.uid = uid
      self.name = name
      self.shortID = shortID
      self.nextHop = nextHop
      self.broadcast = broadcast
    }
  }

  /// The protection of relayed unicast frames to and from one peer.
  public struct EndToEnd: Sendable, Equatable {
    /// Whether relayed frames are encrypted in both directions or dropped. If false, frames are
    /// encrypted as soon as there is a transmit key.
    public var isRequired: Bool
    /// The transmit key; nil until an end-to-end handshake has completed.
    public var sealing: FrameKey?
    /// Up to two receive keys, newest first.
    public var openings: [FrameKey]
    /// The longest frame on the peer's first hop, in bytes; nil if unknown.
    public var remoteFrameLengthMax: Int?
  }

  /// The keys for relayed frames, by peer; empty without host keys.
  public var endToEnd: [PeerName: EndToEnd] = [:]
  /// The links opened by NAT traversal, which `neighbours` and `peers` do not include.
  public var directLinks: [PeerName: DirectLink] = [:]
  /// The known limited hosts, present or not.
  public var limitedHosts: Set<PeerName> = []
  /// Limited hosts and the members behind them. Limited hosts may not relay broadcasts, so these
  /// peers are not in the broadcast trees, and get their copies by unicast.
  public var peersOutsideTrees: Set<PeerName> = []
  /// This host's ID in VXLAN headers; nil during a collision, which disables VXLAN.
  public var shortID: ShortID?
  /// The directly connected peers, sorted by name.
  public var neighbours: [Neighbour]
  /// All other peers, sorted by name.
  public var peers: [Peer]
  /// The neighbours that receive locally originated floods, sorted by name.
  public var broadcast: [PeerName]
  /// The neighbours that pass those floods on to other peers.
  public var floodRelays: Set<PeerName> = []

  public init(
    shortID: ShortID?, neighbours: [Neighbour], peers: [Peer], broadcast: [PeerName]
  ) {
    self.shortID = shortID
    self.neighbours = neighbours
    self.peers = peers
    self.broadcast = broadcast
  }
}

/// What the sender on an encrypted sleeve link needs to spread flows over lanes.
public struct LinkLanes: Sendable, Equatable {
  public var remoteWorkerCount: Int
  /// Whether a peer that answers no surveys reports that the lanes' source ports reach it.
  public var arePortsOpen: Bool

  public init(remoteWorkerCount: Int, arePortsOpen: Bool) {
    (self.remoteWorkerCount, self.arePortsOpen) = (remoteWorkerCount, arePortsOpen)
  }
}

/// The current frame keys of one link.
public struct LinkKeySet: Sendable, Equatable {
  public var suite: CipherSuite
  /// The transmit key; nil until the peer has offered one.
  public var sealing: FrameKey?
  /// Up to two receive keys, newest first.
  public var openings: [FrameKey]
  /// When the transmit key was installed.
  public var renewedAt: MeshInstant

  public init(
    suite: CipherSuite, sealing: FrameKey? = nil, openings: [FrameKey], renewedAt: MeshInstant
  ) {
    (self.suite, self.sealing, self.openings, self.renewedAt) = (
      suite, sealing, openings, renewedAt
    )
  }
}
