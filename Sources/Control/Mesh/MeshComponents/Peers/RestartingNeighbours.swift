// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import Inet
internal import Mesh

/// A graceful restart message, sent in a heartbeat's connection ID field (docs/internals/wire.md).
enum GracefulRestartMessage: UInt64 {
  /// Asks whether the receiver's kernel is forwarding without a daemon.
  case probe = 0x7765_6674_0000_0001
  /// A probe from a daemon that knows of a restart and is retaining its path to the receiver.
  case beacon
  /// The kernel fast path's reply to a probe or beacon.
  case answer
  /// The sender is stopping, and its kernel will not keep forwarding.
  case goodbye
  /// The sender is being replaced, and the new daemon connects as soon as this session ends.
  case upgrade

  /// An empty unicast on this channel stands for `upgrade` where a heartbeat may not arrive.
  static let upgradeChannel = GossipChannel("weft-upgrade")
  /// The payload on that channel which says that the link's keys go to the new daemon.
  static let keysPassed: [UInt8] = [1]

  /// Returns the heartbeat that carries this signal to a neighbour.
  func probe(for peer: PeerName, by overlay: OverlayKind = .fastdp) -> OverlayProbe {
    OverlayProbe(
      overlay: overlay, peer: peer, frameLength: overlay == .fastdp ? 64 : 22,
      connectionUID: rawValue)
  }
}

/// Retains the paths to disconnected neighbours while either daemon restarts, like BGP graceful
/// restart (RFC 4724).
///
/// The paths are overlaid on the state machine's output without its knowledge, so no route leads
/// through them. Only unencrypted VXLAN paths are retained, because the kernel has no keys.
struct RestartingNeighbours {
  /// A neighbour's last connected state.
  private struct ConnectedPath {
    var neighbour: MeshForwardingState.Neighbour
    let shortID: ShortID
  }

  private struct RetainedPath {
    let path: ConnectedPath
    /// Whether one end is known to be restarting. A mere session loss may need a relay instead.
    var isConfirmed: Bool
    /// When the peer daemon's beacons stop sustaining the path. Kernel replies end with its lease.
    var beaconEnd: MeshInstant
    /// Probes sent since the last response.
    var unansweredCount: Int = 0
    /// Whether the last response came from the peer's kernel rather than a daemon.
    var isOnLease: Bool = false
    /// Whether the peer's kernel has ever replied, which shows that its daemon crashed.
    var hasCrashed: Bool = false
    /// Whether this host's previous daemon passed the path on in an upgrade.
    var isHandedOver: Bool = false
    /// Beacons received since the last kernel reply.
    var beaconCount: Int = 0
  }

  private static let pause: Duration = .milliseconds(500)
  /// Allows for the 2 s until a kernel starts replying, yet drops a dead host before its connection
  /// would time out.
  private static let unansweredCountMax: Int = 8

  /// How long to wait for a running neighbour to reconnect.
  var timeout: Duration
  /// When to call `advance(to:)` next.
  private(set) var deadline: MeshInstant?

  /// The connected neighbours whose paths are eligible for retention.
  private var connected: [PeerName: ConnectedPath] = [:]
  private var kept: [PeerName: RetainedPath] = [:]
  /// The IDs of connections whose peers have sent `goodbye`.
  private var leaving: Set<UInt64> = []
  /// Neighbours that have announced an upgrade, with the ID of the connection that will end.
  private var upgrading: [PeerName: UInt64] = [:]
  /// Peers expected to reconnect after an upgrade of either end, with the probe intervals elapsed.
  private var awaited: [PeerName: Int] = [:]

  /// Retains the old daemon's neighbours, and expects its other `peers` to reconnect. In a mesh
  /// that requires encryption, the neighbours `areTrusted`.
  init(
    inheriting neighbours: [InheritedFastPathState.Neighbour], areTrusted: Bool = false,
    peers: [PeerName] = [], timeout: Duration, at now: MeshInstant
  ) {
    self.timeout = timeout
    for one in neighbours {
      let link = MeshForwardingState.Neighbour.Link(
        remote: one.remote, localPort: one.local.port, isWorking: true,
        frameLengthMax: one.frameLengthMax, datagramLengthMax: 0, mayFragment: false)
      var neighbour = MeshForwardingState.Neighbour(
        name: one.name, connectionUID: 0, local: one.local, isEncrypted: false, fastdp: link,
        sleeve: nil, chosen: .fastdp, dropsECN: one.dropsECN)
      neighbour.outlivesDaemon = true
      if areTrusted { neighbour.trustedAddress = one.remote.address }
      keep(
        ConnectedPath(neighbour: neighbour, shortID: one.network.destination), isConfirmed: true,
        at: now)
    }
    for name in peers { kept[name]?.isHandedOver = true }
    for name in peers where !contains(name) { (awaited[name], deadline) = (0, now) }
  }

  /// Whether the path to a peer is being retained.
  func contains(_ peer: PeerName) -> Bool { kept[peer] != nil }

  /// Returns the address to dial if the peer's daemon has run for 2 s without reconnecting.
  ///
  /// The delay lets normal dialling go first, so that both ends do not dial at once.
  func overdueAddress(of peer: PeerName) -> UnderlaySocketAddress? {
    guard let one = kept[peer], one.beaconCount > 4, let vxlan = one.path.neighbour.fastdp?.remote
    else { return nil }
    // The session port is one below the VXLAN port.
    return UnderlaySocketAddress(vxlan.address, port: vxlan.port &- 1)
  }

  /// Whether a peer is retained or about to reconnect, so that its DNS names and replicas are kept.
  func isExpected(_ peer: PeerName) -> Bool { contains(peer) || awaited[peer] != nil }

  /// The sorted peers that are about to reconnect.
  var awaitedPeers: [PeerName] { awaited.keys.sorted() }

  /// The paths to the peers that are retained or about to reconnect.
  var paths: [PeerName: PeerPath] {
    var paths: [PeerName: PeerPath] = awaited.mapValues { _ in .upgrading }
    for (name, one) in kept {
      let isUpgrading: Bool = (one.isHandedOver || awaited[name] != nil) && !one.hasCrashed
      paths[name] = isUpgrading ? .upgrading : .retained
    }
    return paths
  }

  /// The short IDs of the retained neighbours whose daemons crashed.
  var crashed: [PeerName: ShortID] { kept.filter(\.value.hasCrashed).mapValues(\.path.shortID) }

  /// A status message about peers whose kernels are forwarding without a daemon, if any.
  var problem: String? {
    let hosts: [String] = kept.filter(\.value.isOnLease).sorted { $0.key < $1.key }.map {
      "\($0.key) at \($0.value.path.neighbour.fastdp?.remote?.address.description ?? "?")"
    }
    return hosts.abridged.map {
      "no weftd runs on \($0), whose kernel fast path forwards only until its lease expires; start "
        + "weftd there"
    }
  }

  /// The retained neighbours, sorted by name.
  var neighbours: [MeshForwardingState.Neighbour] {
    kept.sorted { $0.key < $1.key }.map(\.value.path.neighbour)
  }

  /// The heartbeats that tell connected neighbours not to retain their paths to this host.
  var goodbyes: [OverlayProbe] {
    connected.keys.sorted().map { GracefulRestartMessage.goodbye.probe(for: $0) }
  }

  private mutating func keep(_ path: ConnectedPath, isConfirmed: Bool, at now: MeshInstant) {
    kept[path.neighbour.name] = RetainedPath(
      path: path, isConfirmed: isConfirmed, beaconEnd: now.advanced(by: timeout))
    if deadline == nil { deadline = now }
  }

  /// Retains the working paths of connections that just ended, and drops those of peers that have
  /// reconnected or changed.
  mutating func track(_ forwarding: MeshForwardingState, at now: MeshInstant) {
    let neighbours = Dictionary(forwarding.neighbours.map { ($0.name, $0) }) { $1 }
    let peers = Dictionary(forwarding.peers.map { ($0.name, $0) }) { $1 }
    for (name, path) in connected
    where neighbours[name]?.connectionUID != path.neighbour.connectionUID {
      if leaving.remove(path.neighbour.connectionUID) == nil {
        keep(path, isConfirmed: false, at: now)
      }
    }
    for (name, number) in upgrading {
      // A direct link outlasts its peer's daemon, so the loss of all paths counts as its end.
      let direct: MeshForwardingState.Neighbour? = forwarding.directLinks[name]?.neighbour
      let hasPath: Bool = direct?.isEstablished == true || peers[name]?.nextHop != nil
      guard (neighbours[name] ?? (hasPath ? direct : nil))?.connectionUID != number else {
        continue
      }
      (upgrading[name], awaited[name]) = (nil, 0)
      if deadline == nil { deadline = now }
    }
    connected = [:]
    for (name, one) in neighbours
    where one.outlivesDaemon && !one.isEncrypted && one.chosen == .fastdp {
      guard let peer = peers[name], peer.nextHop == name, let shortID = peer.shortID else {
        continue
      }
      connected[name] = ConnectedPath(neighbour: one, shortID: shortID)
    }
    guard !kept.isEmpty else { return }
    let owners = Dictionary(forwarding.peers.map { ($0.shortID, $0.name) }) { $1 }
    kept = kept.filter { name, one in
      let (new, shortID) = (neighbours[name], one.path.shortID)
      let isReached: Bool = new?.isEstablished == true && peers[name]?.nextHop == name
      let isAlike: Bool =
        new.map {
          $0.outlivesDaemon && !$0.isEncrypted
            && $0.fastdp?.remote == one.path.neighbour.fastdp?.remote
        } ?? true
      return !isReached && isAlike && peers[name]?.shortID ?? shortID == shortID
        && owners[shortID] ?? name == name && forwarding.shortID != shortID
    }
  }

  /// Returns the state machine's forwarding state with the retained paths added.
  func added(to forwarding: MeshForwardingState) -> MeshForwardingState {
    guard !kept.isEmpty else { return forwarding }
    var all: MeshForwardingState = forwarding
    let pending = Dictionary(forwarding.neighbours.map { ($0.name, $0) }) { $1 }
    all.neighbours.removeAll { contains($0.name) }
    all.peers.removeAll { contains($0.name) }
    all.broadcast.removeAll(where: contains)
    for (name, one) in kept.sorted(by: { $0.key < $1.key }) {
      // A new connection verifies its overlays while traffic continues on the retained path.
      var neighbour: MeshForwardingState.Neighbour = pending[name] ?? one.path.neighbour
      neighbour.fastdp?.isWorking = true
      neighbour.fastdp?.frameLengthMax = one.path.neighbour.fastdp?.frameLengthMax ?? 0
      neighbour.chosen = .fastdp
      if pending[name] == nil { neighbour.sleeve = nil }
      all.neighbours.append(neighbour)
      all.peers.append(
        MeshForwardingState.Peer(
          name: name, shortID: one.path.shortID, nextHop: name, broadcast: []))
      all.broadcast.append(name)
    }
    return all
  }

  mutating func dropPaths(where isForbidden: (MeshForwardingState.Neighbour) -> Bool) {
    kept = kept.filter { !isForbidden($0.value.path.neighbour) }
  }

  /// Returns false for a repeated announcement.
  @discardableResult
  mutating func expectUpgrade(of neighbour: MeshForwardingState.Neighbour) -> Bool {
    upgrading.updateValue(neighbour.connectionUID, forKey: neighbour.name) == nil
  }

  /// Handles a restart signal. Returns whether a retained path was dropped or a crash was found.
  mutating func handle(
    _ signal: GracefulRestartMessage, from peer: PeerName, at now: MeshInstant
  ) -> Bool {
    let isCrashNew: Bool = signal == .answer && kept[peer]?.hasCrashed == false
    switch signal {
    case .probe, .upgrade: return false
    case .goodbye:
      if let path = connected[peer] { leaving.insert(path.neighbour.connectionUID) }
      return kept.removeValue(forKey: peer) != nil
    case .answer:
      kept[peer]?.beaconEnd = now.advanced(by: timeout)
      kept[peer]?.beaconCount = 0
      kept[peer]?.hasCrashed = true
    case .beacon:
      guard let one = kept[peer], now < one.beaconEnd else { return false }
      kept[peer]?.beaconCount += 1
    }
    kept[peer]?.isConfirmed = true
    kept[peer]?.isOnLease = signal == .answer
    kept[peer]?.unansweredCount = 0
    return isCrashNew
  }

  /// Expires unresponsive peers. Returns whether any expired, and the probes to send.
  mutating func advance(to now: MeshInstant) -> (hasEnded: Bool, probes: [OverlayProbe]) {
    guard let due = deadline, due <= now else { return (false, []) }
    let count: Int = kept.count + awaited.count
    awaited = awaited.filter { $0.value < Self.unansweredCountMax }.mapValues { $0 + 1 }
    kept = kept.filter { $0.value.unansweredCount < Self.unansweredCountMax }
    for name in Array(kept.keys) { kept[name]?.unansweredCount += 1 }
    deadline = kept.isEmpty && awaited.isEmpty ? nil : now.advanced(by: Self.pause)
    let probes: [OverlayProbe] = kept.sorted { $0.key < $1.key }.map { name, one in
      (one.isConfirmed ? GracefulRestartMessage.beacon : .probe).probe(for: name)
    }
    return (kept.count + awaited.count < count, probes)
  }
}
