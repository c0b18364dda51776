// SPDX-License-Identifier: Apache-2.0

public import Inet
public import Sealing

extension MeshStateMachine {
  /// This host's mesh identity and configuration.
  public struct Options: Sendable {
    /// This host's peer name; never `.unknown`.
    public var name: PeerName
    /// A non-zero random number chosen at every daemon start.
    public var uid: UInt64
    public var nickname: String
    /// The mesh's TCP and UDP port.
    public var port: UInt16 = 6783
    /// This host's key and credential; nil disables authentication by host keys.
    public var identity: MeshIdentity?
    /// The shared mesh passwords. Without these or an identity, nothing is encrypted.
    public var passwords: PasswordRing?
    /// The primary password. Setting it removes all others.
    public var password: Password? {
      get { passwords?.primary }
      set { passwords = PasswordRing(newValue) }
    }
    /// The frame cipher suites in order of preference. Weave Net peers use `secretbox`.
    public var suites = CipherSuite.available
    /// Whether VXLAN can be encrypted with ESP, which requires AES.
    public var canUseESP = CipherSuite.aes256gcm.isAvailable
    /// The lifetime of a frame key.
    public var rekeyInterval = EncryptionParameters.rekeyInterval
    /// The identifier of a sleeve receive key that outlasts its session, by peer.
    var keyIdentifiersInUse: [PeerName: UInt32] = [:]
    /// Whether to offer periodic new handshakes on sessions with host keys (feature `renewal`).
    public var renewsSessions: Bool = true
    /// Whether peers learned from the topology are dialled.
    public var hasDiscovery = true
    /// Whether frames may fall back to TCP (feature `stream`), which needs `MeshEffect.bridge`.
    public var hasFrameStreams: Bool = false
    /// Whether other peers may route frames through this host.
    public var relays: Bool = true
    /// The extra local UDP ports for NAT hole punching; nil disables NAT traversal altogether.
    public var traversalPorts: Range<UInt16>?
    /// Returns the UDP ports that a search must leave alone, because sockets have them.
    public var usedUDPPorts: @Sendable () -> Set<UInt16> = { [] }
    /// Further addresses at which peers can reach this host.
    public var addresses: [UnderlaySocketAddress] = []
    /// Whether frames use TCP even while UDP works.
    public var forcesTCP: Bool = false
    /// Whether VXLAN must stay ready on all links, which keeps idle links from resting.
    public var needsVXLAN: Bool = false
    /// The connection limit; 0 means unlimited.
    public var connectionCountMax = 500
    /// The byte limit on all buffered partial messages; beyond it, the fullest session is closed.
    public var unfinishedLengthMax = 128 << 20
    /// The underlay subnets within which frames are not encrypted.
    public var trustedSubnets: [UnderlayPrefix] = []
    /// The overlays that we offer; VXLAN is always preferred.
    public var overlays = OverlayKind.allCases
    /// Whether to send heartbeats to Weft peers every 2 s, detecting failures within 10 s.
    public var hasFastHeartbeats = true
    public var underlayMTU = 1500
    /// The host's address family if it is single-stack.
    public var onlyFamily: AddressFamily?
    /// The MTU of container interfaces.
    public var overlayMTU = 1376
    /// The gossip channels handled by local components. Other channels are only relayed.
    public var channels: Set<GossipChannel> = []
    /// The `channels` that are synchronised by digests. Their names must not contain spaces.
    public var digestedChannels: Set<GossipChannel> = []
    /// The `channels` on which limited hosts and full members may exchange unicasts.
    public var limitedChannels: Set<GossipChannel> = []
    /// Whether to offer digests and the `quiet` feature, rather than gossip as Weave Net does.
    public var hasDigests: Bool = true
    /// Whether to advertise that our ports accept GSO packets.
    public var hasSegments: Bool = false
    /// The number of workers to advertise; nil disables spreading encrypted flows over lanes.
    public var workerCount: Int?
    /// Whether to advertise that the kernel fast path keeps forwarding while the daemon is down.
    public var outlivesDaemon: Bool = false
    /// The IPv6 prefix of container addresses, which all peers must share; nil without IPv6.
    public var prefix: ContainerIPv6Prefix?
    /// Whether to accept IPv6 sessions even on a dual-stack host with no password or IPv6 prefix.
    public var acceptsIPv6: Bool = true
    /// The initial ID of this host in VXLAN headers; nil picks a random one.
    public var shortID: ShortID?

    public init(name: PeerName, uid: UInt64, nickname: String) {
      self.name = name
      self.uid = uid
      self.nickname = nickname
    }
  }
}

extension MeshStateMachine.Options {
  /// Whether every session is encrypted, and so are frames outside trusted subnets.
  public var requiresEncryption: Bool { passwords != nil || identity?.acceptsOpenPeers == false }
  var acceptsKeylessPeers: Bool { passwords != nil || !requiresEncryption }
  var hasIdentity: Bool { identity != nil }
  var isLimited: Bool { identity?.isLimited == true }

  /// The channels for which this host offers digests.
  var offeredDigests: Set<GossipChannel> {
    hasDigests ? channels.intersection(digestedChannels).union([.topology]) : []
  }

  func standing(of name: PeerName) -> PeerStanding {
    identity?.judge.standing(of: name) ?? .unknown
  }

  /// Whether a peer's gossip and frames are refused. A removed name can return with a key that the
  /// judge accepts.
  func refuses(_ name: PeerName, hasProvedKey: @autoclosure () -> Bool) -> Bool {
    standing(of: name) == .removed && !hasProvedKey()
  }

  /// How long the secrets of one handshake are used. The end that `isFirst` normally renews them.
  func handshakeLifetime(isFirst: Bool) -> Duration {
    let interval: Duration = min(rekeyInterval, EncryptionParameters.rekeyInterval)
    return max(interval, MeshTiming.rekeyIntervalMin) * (isFirst ? 8 : 9) / 8
  }

  /// A certificate binds the name, so a member cannot just change `mesh.name`.
  var duplicateNameRemedy: String {
    hasIdentity
      ? "on the copy of the machine, run 'weft join --copy' with a token from 'weft invite'"
      : "change mesh.name on one of them (the default is derived from the machine-id, which cloned "
        + "machines share)"
  }
}
