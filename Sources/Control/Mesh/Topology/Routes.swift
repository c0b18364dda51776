// SPDX-License-Identifier: Apache-2.0

public import Inet

/// The ways through a topology, the same that every other peer computes.
///
/// No frame carries a hop count: that nothing goes in circles depends on every peer finding the
/// same ways, so neither the order nor the moment of stopping may be different here.
public struct Routes: Sendable {
  /// Which connections count.
  public enum EdgeFilter: Sendable {
    /// Those that one end names: for gossip.
    case all
    /// Those that both ends call established: for frames.
    case established
  }

  /// Which connections count.
  public let edges: EdgeFilter
  /// The first hop to every peer that can be reached; without ourselves.
  public private(set) var unicast: [PeerName: PeerName] = [:]
  /// Connections that were walked over so far: how much work it was.
  public private(set) var stepCount = 0
  private let graph: TopologyGraph
  private let ownIndex: Int?
  /// What `broadcast` computed, by source.
  private var broadcasts: [PeerName: [PeerName]] = [:]

  /// Computes the ways from ourselves.
  public init(_ topology: Topology, edges: EdgeFilter) {
    self.edges = edges
    graph = TopologyGraph(topology.peers, edges: edges)
    ownIndex = graph.index(of: topology.ownName)
    guard let ownIndex else { return }
    unicast.reserveCapacity(graph.names.count)
    for (index, firstHop) in graph.firstHops(from: ownIndex).enumerated() where index != ownIndex {
      if let firstHop { unicast[graph.names[index]] = graph.names[firstHop] }
    }
  }

  /// The neighbours to whom we pass on what `source` broadcast, by name; computed when first asked
  /// for and kept.
  ///
  /// Nobody for a source that is not known, and for one whose broadcasts do not come here.
  public mutating func broadcast(from source: PeerName) -> [PeerName] {
    if let known = broadcasts[source] { return known }
    guard let ownIndex, let start = graph.index(of: source) else { return [] }
    // Established connections lead both ways. Without this each of a crowd that somebody invented
    // would be walked from.
    if edges == .established, start != ownIndex, unicast[source] == nil { return [] }
    let neighbours = graph.neighbours(of: ownIndex, notReachedFrom: start, steps: &stepCount)
    let names = neighbours.map { graph.names[$0] }
    broadcasts[source] = names
    return names
  }
}

/// The ways for gossip, calculated when something is passed on, and for frames, calculated at most
/// every 100 ms, and less often where that is much work.
struct MeshRoutes: Sendable {
  /// For gossip.
  var all: Routes
  /// For frames.
  var established: Routes
  /// When those for frames have to be calculated again; nil: they are right.
  private(set) var dueAt: MeshInstant?
  /// Whether those for gossip are behind the topology.
  private var isGossipStale = false
  private var calculatedAt: MeshInstant?
  /// Connections of all peers at that time.
  private var connectionCount: Int = 0

  /// Calculates both.
  init(_ topology: Topology) {
    all = Routes(topology, edges: .all)
    established = Routes(topology, edges: .established)
  }

  /// The topology changed; in `fastConvergence` the pause may be as short as that.
  mutating func invalidate(now: MeshInstant, fastConvergence: Duration? = nil) {
    isGossipStale = true
    let pause = pause(atLeast: min(fastConvergence ?? MeshTiming.routes, MeshTiming.routes))
    let due = max(now, calculatedAt?.advanced(by: pause) ?? now)
    dueAt = min(dueAt ?? due, due)
  }

  /// From one calculation to the next: long enough that all of them take about a tenth of the time,
  /// as a step takes some nanoseconds, and all that follows from a connection some hundred.
  private func pause(atLeast least: Duration) -> Duration {
    let work = Duration.nanoseconds(max(20 * established.stepCount, 2000 * connectionCount))
    return min(max(work, least), MeshTiming.routesMax)
  }

  /// Calculates those for gossip again if they are behind, so that messages take the ways of now.
  mutating func renewForGossip(_ topology: Topology) {
    guard isGossipStale else { return }
    all = Routes(topology, edges: .all)
    isGossipStale = false
  }

  /// Calculates both again.
  mutating func calculate(_ topology: Topology, now: MeshInstant) {
    renewForGossip(topology)
    established = Routes(topology, edges: .established)
    dueAt = nil
    calculatedAt = now
    connectionCount = topology.connectionCount
  }
}
