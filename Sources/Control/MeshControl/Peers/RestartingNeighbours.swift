// SPDX-License-Identifier: Apache-2.0

internal import ControlTypes
internal import Inet
internal import Mesh

/// What a heartbeat says in the place of a connection's number (docs/internals/wire.md).
enum RestartSignal: UInt64 {
  /// Asks whether the receiver's kernel carries frames without a daemon.
  case probe = 0x7765_6674_0000_0001
  /// The same from somebody who knows of a restart, and keeps its path to the receiver.
  case beacon
  /// The kernel's answer to both.
  case answer
  /// The sender stops, and its kernel will carry nothing.
  case goodbye
  /// The sender is being replaced, and its successor connects as soon as this session ends.
  case upgrade

  /// The heartbeat that says it to a neighbour.
  func probe(for peer: PeerName, by overlay: OverlayKind = .fastdp) -> OverlayProbe {
    OverlayProbe(
      overlay: overlay, peer: peer, frameLength: overlay == .fastdp ? 64 : 22,
      connectionUID: rawValue)
  }
}

/// Neighbours whose path is kept although there is no connection, as BGP's graceful restart keeps
/// routes (RFC 4724): their daemon has ended, or ours has just begun.
///
/// The mesh's machine knows nothing of them. They are laid over what it says of forwarding, and so
/// are no hop to anybody else. Only paths by VXLAN in clear are kept, as no kernel has keys.
struct RestartingNeighbours {
  /// A neighbour as it was while it was connected.
  private struct Path {
    var neighbour: MeshForwarding.Neighbour
    let shortID: ShortID
  }

  private struct RetainedPath {
    let path: Path
    /// Whether it is known that one of both ends restarts.
    ///
    /// Two daemons that only have lost their session must not keep each other: a relay may be the
    /// way.
    var isConfirmed: Bool
    /// Until when its beacons keep it; its kernel's answers end with its own lease.
    var beaconEnd: MeshInstant
    /// Probes since it was last heard.
    var unansweredCount: Int = 0
    /// Whether its kernel has answered last, and no daemon.
    var isOnLease: Bool = false
    /// Beacons of its daemon since then.
    var beaconCount: Int = 0
  }

  private static let pause: Duration = .milliseconds(500)
  /// A kernel answers 2 s after its daemon's end; a host without power is given up before a
  /// connection to it would be.
  private static let unansweredCountMax: Int = 8

  /// How long a neighbour that runs is waited for.
  var timeout: Duration
  /// When `advance(to:)` has something to do.
  private(set) var deadline: MeshInstant?

  /// Connected neighbours whose paths would be kept.
  private var connected: [PeerName: Path] = [:]
  private var kept: [PeerName: RetainedPath] = [:]
  /// The numbers of connections whose other ends have said goodbye.
  private var leaving: Set<UInt64> = []
  /// Neighbours that have announced an upgrade, with the number of the connection that is to end.
  private var upgrading: [PeerName: UInt64] = [:]
  /// Those that are waited for after their upgrade or ours, with the pauses that have passed since.
  private var awaited: [PeerName: Int] = [:]

  /// Begins with the neighbours of a predecessor, and waits for its other `peers`.
  init(
    inheriting neighbours: [InheritedFastPathState.Neighbour], peers: [PeerName] = [],
    timeout: Duration, at now: MeshInstant
  ) {
    self.timeout = timeout
    for one in neighbours {
      let link = MeshForwarding.Neighbour.Link(
        remote: one.remote, localPort: one.local.port, isWorking: true,
        frameLengthMax: one.frameLengthMax, datagramLengthMax: 0, mayFragment: false)
      var neighbour = MeshForwarding.Neighbour(
        name: one.name, connectionUID: 0, local: one.local, isEncrypted: false, fastdp: link,
        sleeve: nil, chosen: .fastdp, losesMarks: one.losesMarks)
      neighbour.outlivesDaemon = true
      keep(Path(neighbour: neighbour, shortID: one.network.destination), isConfirmed: true, at: now)
    }
    for name in peers where !contains(name) { (awaited[name], deadline) = (0, now) }
  }

  /// Whether a neighbour's path is kept.
  func contains(_ peer: PeerName) -> Bool { kept[peer] != nil }

  /// Where one is to be dialled whose daemon has run for 2 s without a connection; else nil.
  ///
  /// Until then the usual ways have their turn, so that both ends do not dial at once.
  func overdueAddress(of peer: PeerName) -> UnderlaySocketAddress? {
    guard let one = kept[peer], one.beaconCount > 4, let vxlan = one.path.neighbour.fastdp?.remote
    else { return nil }
    // VXLAN is at the port above that of sessions.
    return UnderlaySocketAddress(vxlan.address, port: vxlan.port &- 1)
  }

  /// Whether it is, or the neighbour is about to connect again: its names and replicas stay.
  func isExpected(_ peer: PeerName) -> Bool { contains(peer) || awaited[peer] != nil }

  /// Those that are about to connect again, in order.
  var awaitedPeers: [PeerName] { awaited.keys.sorted() }

  /// A sentence on those whose kernels stand in for their daemons; nil if there are none.
  var problem: String? {
    let hosts: [String] = kept.filter(\.value.isOnLease).sorted { $0.key < $1.key }.map {
      "\($0.key) at \($0.value.path.neighbour.fastdp?.remote?.address.description ?? "?")"
    }
    return hosts.abridged.map {
      "no weftd runs on \($0), whose kernel fast path forwards only until its lease expires; start "
        + "weftd there"
    }
  }

  /// All of them, in the order of their names.
  var neighbours: [MeshForwarding.Neighbour] {
    kept.sorted { $0.key < $1.key }.map(\.value.path.neighbour)
  }

  /// What tells connected neighbours not to keep their path to us.
  var goodbyes: [OverlayProbe] {
    connected.keys.sorted().map { RestartSignal.goodbye.probe(for: $0) }
  }

  private mutating func keep(_ path: Path, isConfirmed: Bool, at now: MeshInstant) {
    kept[path.neighbour.name] = RetainedPath(
      path: path, isConfirmed: isConfirmed, beaconEnd: now.advanced(by: timeout))
    if deadline == nil { deadline = now }
  }

  /// Keeps those whose connection has just ended while frames passed, and lets go of those that the
  /// machine reaches again, or knows otherwise than they were.
  mutating func track(_ forwarding: MeshForwarding, at now: MeshInstant) {
    let neighbours = Dictionary(forwarding.neighbours.map { ($0.name, $0) }) { $1 }
    let peers = Dictionary(forwarding.peers.map { ($0.name, $0) }) { $1 }
    for (name, path) in connected
    where neighbours[name]?.connectionUID != path.neighbour.connectionUID {
      if leaving.remove(path.neighbour.connectionUID) == nil {
        keep(path, isConfirmed: false, at: now)
      }
    }
    for (name, number) in upgrading where neighbours[name]?.connectionUID != number {
      (upgrading[name], awaited[name]) = (nil, 0)
      if deadline == nil { deadline = now }
    }
    connected = [:]
    for (name, one) in neighbours
    where one.outlivesDaemon && !one.isEncrypted && one.chosen == .fastdp {
      guard let peer = peers[name], peer.nextHop == name, let shortID = peer.shortID else {
        continue
      }
      connected[name] = Path(neighbour: one, shortID: shortID)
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

  /// What the machine says, with those that are kept.
  func added(to forwarding: MeshForwarding) -> MeshForwarding {
    guard !kept.isEmpty else { return forwarding }
    var all: MeshForwarding = forwarding
    let pending = Dictionary(forwarding.neighbours.map { ($0.name, $0) }) { $1 }
    all.neighbours.removeAll { contains($0.name) }
    all.peers.removeAll { contains($0.name) }
    all.broadcast.removeAll(where: contains)
    for (name, one) in kept.sorted(by: { $0.key < $1.key }) {
      // A new connection proves its overlays beside the frames.
      var neighbour: MeshForwarding.Neighbour = pending[name] ?? one.path.neighbour
      neighbour.fastdp?.isWorking = true
      neighbour.fastdp?.frameLengthMax = one.path.neighbour.fastdp?.frameLengthMax ?? 0
      neighbour.chosen = .fastdp
      if pending[name] == nil { neighbour.sleeve = nil }
      all.neighbours.append(neighbour)
      all.peers.append(
        MeshForwarding.Peer(name: name, shortID: one.path.shortID, nextHop: name, broadcast: []))
      all.broadcast.append(name)
    }
    return all
  }

  /// A neighbour has announced an upgrade.
  mutating func expectUpgrade(of neighbour: MeshForwarding.Neighbour) {
    upgrading[neighbour.name] = neighbour.connectionUID
  }

  /// A neighbour or its kernel has said something; returns whether its path is kept no more.
  mutating func handle(_ signal: RestartSignal, from peer: PeerName, at now: MeshInstant) -> Bool {
    switch signal {
    case .probe, .upgrade: return false
    case .goodbye:
      if let path = connected[peer] { leaving.insert(path.neighbour.connectionUID) }
      return kept.removeValue(forKey: peer) != nil
    case .answer:
      kept[peer]?.beaconEnd = now.advanced(by: timeout)
      kept[peer]?.beaconCount = 0
    case .beacon:
      guard let one = kept[peer], now < one.beaconEnd else { return false }
      kept[peer]?.beaconCount += 1
    }
    kept[peer]?.isConfirmed = true
    kept[peer]?.isOnLease = signal == .answer
    kept[peer]?.unansweredCount = 0
    return false
  }

  /// Gives up those that are silent; returns whether there were any, and what is to be sent.
  mutating func advance(to now: MeshInstant) -> (hasEnded: Bool, probes: [OverlayProbe]) {
    guard let due = deadline, due <= now else { return (false, []) }
    let count: Int = kept.count + awaited.count
    awaited = awaited.filter { $0.value < Self.unansweredCountMax }.mapValues { $0 + 1 }
    kept = kept.filter { $0.value.unansweredCount < Self.unansweredCountMax }
    for name in Array(kept.keys) { kept[name]?.unansweredCount += 1 }
    deadline = kept.isEmpty && awaited.isEmpty ? nil : now.advanced(by: Self.pause)
    let probes: [OverlayProbe] = kept.sorted { $0.key < $1.key }.map { name, one in
      (one.isConfirmed ? RestartSignal.beacon : .probe).probe(for: name)
    }
    return (kept.count + awaited.count < count, probes)
  }
}
