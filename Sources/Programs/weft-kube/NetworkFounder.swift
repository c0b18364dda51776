// SPDX-License-Identifier: Apache-2.0

import IPAMAPI
import Inet

/// Keeps a Node's mark true, and decides whether a node without a ring divides the range.
///
/// A node marks itself as joined, and then swaps the record. A rival that read the record before
/// the swap fails to swap it, and one that reads it later sees the mark.
struct NetworkFounder {
  /// What the node's weftd reports.
  struct Observation {
    var range: IPv4Prefix
    var phase: AllocationReport.Phase
    /// The reachable peers. Needed only without a ring.
    var peers: Set<PeerName>
  }

  enum Step: Equatable {
    case nothing
    /// weftd must be told to divide the range now, and only once.
    case divide
    /// These nodes have the ring, or may have it.
    case wait(for: [String])
  }

  /// How long a connected peer has to send its ring before it counts as having none.
  static let silenceTime: Duration = .seconds(10)

  private let cluster: NodePeerMapping
  private let node: String
  /// See `NetworkEntry.votes`.
  private let votes: Bool
  private var connectedSince: [PeerName: ContinuousClock.Instant] = [:]

  init(of cluster: NodePeerMapping, seenFrom node: String, votes: Bool) {
    self.cluster = cluster
    self.node = node
    self.votes = votes
  }

  /// `watched` may be outdated, and only saves requests.
  mutating func advance(
    _ daemon: Observation, among watched: [String: ClusterNode], in registry: some NetworkRegistry,
    at now: ContinuousClock.Instant
  ) throws(KubeError) -> Step {
    connectedSince = Dictionary(
      uniqueKeysWithValues: daemon.peers.map { ($0, connectedSince[$0] ?? now) })
    // A weftd that cannot read its store may still own addresses.
    guard daemon.phase != .off, daemon.phase != .left, let own = watched[node] else {
      return .nothing
    }
    let mark = NetworkMark(range: daemon.range, hasRing: daemon.phase == .ready)
    if own.mark != mark { try registry.setMark(mark, of: node) }
    guard !mark.hasRing, !votes else { return .nothing }
    return try found(daemon.range, among: watched, in: registry, at: now)
  }

  private func found(
    _ range: IPv4Prefix, among watched: [String: ClusterNode], in registry: some NetworkRegistry,
    at now: ContinuousClock.Instant
  ) throws(KubeError) -> Step {
    var awaited: [String] = holders(of: range, among: watched, isDivided: false, at: now)
    guard awaited.isEmpty else { return .wait(for: awaited) }
    let stored: VersionedRecord = try registry.record()
    var record: NetworkRecord = stored.record ?? NetworkRecord(range: range, isDivided: true)
    guard record.range == range else {
      throw KubeError(
        "the cluster's range is now \(record.range), but weftd has \(range): delete this pod")
    }
    awaited = holders(of: range, among: watched, isDivided: record.isDivided, at: now)
    guard awaited.isEmpty else { return .wait(for: awaited) }
    let nodes: [String: ClusterNode] = try registry.census()
    awaited = holders(of: range, among: nodes, isDivided: record.isDivided, at: now)
    guard awaited.isEmpty else { return .wait(for: awaited) }
    try registry.setMark(NetworkMark(range: range, hasRing: true), of: node)
    record.isDivided = true
    return try registry.replace(stored, by: record) ? .divide : .nothing
  }

  /// Returns the other nodes that may have a ring, sorted.
  private func holders(
    of range: IPv4Prefix, among nodes: [String: ClusterNode], isDivided: Bool,
    at now: ContinuousClock.Instant
  ) -> [String] {
    func mayHaveRing(_ other: ClusterNode) -> Bool {
      guard let mark: NetworkMark = other.mark else { return other.showsRouter }
      guard mark.range == range else { return false }
      guard !mark.hasRing, isDivided else { return mark.hasRing }
      return now - (connectedSince[cluster.peer(of: other.name).name] ?? now) < Self.silenceTime
    }
    return nodes.values.filter { $0.name != node && mayHaveRing($0) }.map(\.name).sorted()
  }
}
