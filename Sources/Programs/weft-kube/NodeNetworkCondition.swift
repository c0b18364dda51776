// SPDX-License-Identifier: Apache-2.0

import IPAMAPI

/// Decides the `NetworkUnavailable` node condition, which keeps new pods off a node.
///
/// Each node sets its own. If a node's Weft pod is gone, the first three reachable peers by name
/// set it, after staggered delays. On a node that Weft has never served, pods may get their network
/// from another plugin, so the condition is left alone.
struct NodeNetworkCondition {
  /// The raw value is the condition's `reason`.
  enum Verdict: String {
    case up = "WeftIsUp"
    /// The Weft pod runs, but weftd does not serve.
    case down = "WeftIsDown"
    /// The node's Weft pod has ended.
    case stopped = "WeftIsStopped"
    /// Other nodes cannot reach weftd, and the node has no ready Weft pod.
    case gone = "WeftIsGone"

    var message: String {
      switch self {
      case .up: "Weft runs on this node"
      case .down: "weftd does not serve on this node; see the logs of its pod"
      case .stopped: "The pod of Weft on this node has ended"
      case .gone: "Other nodes do not reach weftd, and no pod of Weft is ready on this node"
      }
    }
  }

  enum Change: Equatable {
    case set(Verdict)
    /// Deletes the condition that version 0.7.0 has set on a node that it never served.
    case withdraw
  }

  /// How long weftd may be down, to allow for restarts.
  static let timeout: Duration = .seconds(15)
  private static let speakerCount: Int = 3

  private let cluster: NodePeerMapping
  /// The name of this node.
  private let node: String
  /// When weftd was last up, or first checked. Not the first failure, which a hang delays.
  private var lastUp: ContinuousClock.Instant?
  /// Whether Weft has been the network of this node's new pods.
  private(set) var hasServed: Bool = false
  /// When each node that is marked available became unreachable.
  private var missing: [String: ContinuousClock.Instant] = [:]

  init(of cluster: NodePeerMapping, seenFrom node: String) {
    (self.cluster, self.node) = (cluster, node)
  }

  /// Whether a node that Weft does not serve has its condition. See `CNIInstaller.isSelected`.
  static func isMistaken(_ node: ClusterNode, isSelected: Bool) -> Bool {
    node.verdict != nil && !isSelected
  }

  /// Returns the change to this node's condition; nil if no update is needed.
  mutating func own(
    among nodes: [String: ClusterNode], isUp: Bool, isSelected: Bool,
    at now: ContinuousClock.Instant
  ) -> Change? {
    let since: ContinuousClock.Instant = isUp ? now : lastUp ?? now
    lastUp = since
    guard let own = nodes[node] else { return nil }
    hasServed = hasServed || isSelected
    guard hasServed else { return Self.isMistaken(own, isSelected: isSelected) ? .withdraw : nil }
    guard !isUp else { return own.isNetworkUnavailable == false ? nil : .set(.up) }
    return now - since >= Self.timeout && own.isNetworkUnavailable != true ? .set(.down) : nil
  }

  /// Returns the unreachable nodes to mark `gone` unless their pod is ready, and restarts their
  /// timers.
  mutating func suspects(
    among nodes: [String: ClusterNode], shares: [AllocationReport.PeerTotal],
    at now: ContinuousClock.Instant
  ) -> [String] {
    let absent: Set<PeerReference> = Set(shares.filter { !$0.isReachable }.map(\.owner))
    let speakers: [PeerReference] = shares.filter { $0.isReachable && cluster.owns($0.owner) }
      .map(\.owner).sorted { $0.name < $1.name }
    guard !absent.isEmpty,
      let rank = speakers.prefix(Self.speakerCount).firstIndex(of: cluster.peer(of: node))
    else {
      missing = [:]
      return []
    }
    let names: [String] = nodes.values
      .filter { $0.isNetworkUnavailable == false && absent.contains(cluster.peer(of: $0.name)) }
      .map(\.name)
    missing = Dictionary(uniqueKeysWithValues: names.map { ($0, missing[$0] ?? now) })
    let due: [String] = missing.filter { now - $1 >= Self.timeout * (rank + 1) }.keys.sorted()
    for name in due { missing[name] = now }
    return due
  }
}
