// SPDX-License-Identifier: Apache-2.0

public import Inet

/// Unicast and broadcast routes computed from the topology.
///
/// Frames have no TTL, so loop freedom requires every peer to compute identical routes. Do not
/// change the traversal order or the stopping condition.
public struct Routes: Sendable {
  /// Selects the connections that routes may use.
  public enum EdgeFilter: Sendable {
    /// Connections reported by at least one end; used for gossip.
    case all
    /// Connections that both ends report as established; used for frames.
    case established
  }

  public let edges: EdgeFilter
  /// The next hop to every reachable remote peer.
  public private(set) var unicast: [PeerName: PeerName] = [:]
  /// The number of edges traversed so far, as a measure of cost.
  public private(set) var stepCount = 0
  private let graph: TopologyGraph
  /// This host's index in `graph`; nil if absent.
  private let ownIndex: Int?
  /// The limited hosts, and the peers that only a limited host connects to this one.
  private var outsideTrees: Set<PeerName>
  /// The cached results of `broadcast`, by source.
  private var broadcasts: [PeerName: [PeerName]] = [:]

  /// Computes the unicast routes from this host.
  public init(_ topology: Topology, edges: EdgeFilter) {
    self.edges = edges
    graph = TopologyGraph(topology.peers, edges: edges, leaves: topology.limited)
    outsideTrees = topology.limited
    ownIndex = graph.index(of: topology.ownName)
    guard let ownIndex else { return }
    unicast.reserveCapacity(graph.names.count)
    for (index, firstHop) in graph.firstHops(from: ownIndex).enumerated() where index != ownIndex {
      if let firstHop { unicast[graph.names[index]] = graph.names[firstHop] }
    }
    if topology.limited.contains(topology.ownName) { outsideTrees = Set(graph.names) }
    guard edges == .established, !topology.limited.isEmpty else { return }
    // A frame that has reached the destination's part of the mesh stays there, so no loop forms.
    let hops: [Int?] = TopologyGraph(topology.peers, edges: edges).firstHops(from: ownIndex)
    for (name, hop) in zip(graph.names, hops) where unicast[name] == nil && name != topology.ownName
    {
      guard let hop else { continue }
      unicast[name] = graph.names[hop]
      outsideTrees.insert(name)
    }
  }

  /// Whether the broadcast trees connect this host with a reachable peer.
  func isInTrees(_ name: PeerName) -> Bool { !outsideTrees.contains(name) }

  /// Returns the sorted neighbours to which broadcasts from `source` are relayed; empty if the
  /// source is unknown or unreachable. Results are cached.
  public mutating func broadcast(from source: PeerName) -> [PeerName] {
    if let known = broadcasts[source] { return known }
    guard let ownIndex, let start = graph.index(of: source), isInTrees(source) else { return [] }
    // Established edges are symmetric. This avoids a traversal for each bogus, unreachable peer.
    if edges == .established, start != ownIndex, unicast[source] == nil { return [] }
    let neighbours = graph.neighbours(of: ownIndex, notReachedFrom: start, steps: &stepCount)
    let names = neighbours.map { graph.names[$0] }.filter { isInTrees($0) }
    broadcasts[source] = names
    return names
  }
}

/// Cached routes. Gossip routes are recomputed on demand; frame routes normally at most every 100
/// ms, and less often in a large topology.
struct MeshRouteCache: Sendable {
  /// The routes for gossip.
  var all: Routes
  /// The routes for frames.
  var established: Routes
  /// When to recompute the frame routes; nil if they are current.
  private(set) var dueAt: MeshInstant?
  /// The minimum interval between route calculations while the host is overloaded.
  var backoff: Duration = .zero
  private var isGossipStale = false
  private var calculatedAt: MeshInstant?
  /// The topology's connection count at the last calculation.
  private var connectionCount: Int = 0

  init(_ topology: Topology) {
    all = Routes(topology, edges: .all)
    established = Routes(topology, edges: .established)
  }

  /// Schedules a recalculation. `fastConvergence` shortens the minimum interval.
  mutating func invalidate(now: MeshInstant, fastConvergence: Duration? = nil) {
    isGossipStale = true
    let pause = pause(atLeast: min(fastConvergence ?? MeshTiming.routes, MeshTiming.routes))
    let due = max(now, calculatedAt?.advanced(by: pause) ?? now)
    dueAt = min(dueAt ?? due, due)
  }

  /// Returns an interval that keeps route calculation near 10% of CPU time, assuming a few
  /// nanoseconds per step and a few hundred per connection.
  private func pause(atLeast least: Duration) -> Duration {
    let work = Duration.nanoseconds(max(20 * established.stepCount, 2000 * connectionCount))
    return min(max(work, least, backoff), MeshTiming.routesMax)
  }

  /// Recomputes the gossip routes if they are stale.
  mutating func renewForGossip(_ topology: Topology) {
    guard isGossipStale else { return }
    all = Routes(topology, edges: .all)
    isGossipStale = false
  }

  mutating func calculate(_ topology: Topology, now: MeshInstant) {
    renewForGossip(topology)
    established = Routes(topology, edges: .established)
    dueAt = nil
    calculatedAt = now
    connectionCount = topology.connectionCount
  }
}
