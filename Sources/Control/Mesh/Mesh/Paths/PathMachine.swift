// SPDX-License-Identifier: Apache-2.0

import Inet

/// Finds, measures and chooses the paths to all peers (docs/internals/paths.md).
///
/// Reads the sessions and the topology through `MeshView`, and asks for changes in `outputs`.
struct PathMachine: Sendable {
  enum Output: Sendable {
    case steer(SessionIdentifier, SessionSteering)
    /// End a session before its timeout, so that frames and gossip take a relay.
    case abandon(SessionIdentifier, problem: String)
    /// The host has begun or ceased to have steady traffic.
    case busy(Bool)
    /// Tell the neighbours these addresses.
    case announce(PathCandidates)
    case directLink(PeerName, MeshForwardingState.DirectLink?)
    /// A peer's chosen relay differs from its next hop.
    case nextHopChanged
    /// The peers that need end-to-end keys, or their frame size limits, have changed.
    case relaysChanged
  }

  var outputs: [Output] = []
  var tables: [PeerName: PathTable] = [:]
  /// When each table next needs `advancePaths`.
  var deadlines = Deadlines<PeerName>()
  /// The round trip of each table's straight path, as of its last `advancePaths`. A table whose
  /// choice is a relay has no entry.
  var straightRoundTrips: [PeerName: Duration?] = [:]
  /// The networks that the underlay interface is directly connected to.
  var networks: [UnderlayPrefix] = []
  /// The source address of the kernel's route to each remote address.
  var sources: [UnderlayAddress: UnderlayAddress] = [:]
  /// The peers whose table `isSilent`.
  var silentPeers: Set<PeerName> = []
  /// The peers to which frames were sent in the last counted second.
  var activePeers: Set<PeerName> = []
  /// The number of peers with more than sparse traffic.
  var busyCount: Int = 0
  var hasSteadyTraffic: Bool = false
  /// Whether the addresses that neighbours were told may be outdated.
  var areAddressesStale: Bool = false
  /// The prefixes by which a host without an IPv4 default route reaches IPv4 addresses.
  var nat64: [NAT64Prefix] = []
  var direct = DirectPeers()
  /// Measures round-trip times to the peers without pings.
  var echoes = PeerEchoes()

  var deadline: MeshInstant? { echoes.dueAt.earlier(deadlines.earliest) }

  func hasWork(at now: MeshInstant) -> Bool {
    direct.isStale || deadlines.earliest.isDue(now)
  }

  /// Call when the set of peers or this host's addresses may have changed.
  mutating func invalidate() { direct.isStale = true }

  /// Brings the set of tables up to date, and returns the peers that need `advancePaths`.
  mutating func reconcile(_ mesh: MeshView, _ context: inout MeshContext) -> [PeerName] {
    let wasStale: Bool = direct.isStale
    direct.isStale = false
    guard mesh.options.traversalPorts != nil else { return [] }
    if wasStale {
      areAddressesStale = true
      reconcileDirectPeers(mesh, &context)
      reconcileTables(mesh)
    }
    return deadlines.due(at: mesh.now)
  }

  /// Changes a table, which is then advanced at the end of the input.
  mutating func updateTable(
    _ name: PeerName, now: MeshInstant,
    _ change: (inout PathTable, MeshInstant) -> Void = { _, _ in }
  ) {
    if tables.update(name, { change(&$0, now) }) != nil { deadlines[name] = now }
  }
}
