// SPDX-License-Identifier: Apache-2.0

import APIClient
import HostAPI
import IPAMAPI
import Inet
import MeshAPI

/// Carries out what `NetworkFounder` decides, and frees the node of former ranges.
struct NetworkReconciler {
  /// How long a node may lack the ring without a warning.
  private static let patience: Duration = .seconds(5)

  private let registry: APIServerRegistry
  private let daemon: APIClient
  private var founder: NetworkFounder
  private var waitingSince: ContinuousClock.Instant?
  /// The former ranges in which the node may still have an address; nil until the record is read.
  private var formerRanges: [IPv4Prefix]?

  init(
    _ options: NodeReconciler.Options, _ cluster: NodePeerMapping, _ server: KubernetesClient,
    _ daemon: APIClient
  ) {
    registry = APIServerRegistry(server: server, namespace: options.namespace)
    self.daemon = daemon
    founder = NetworkFounder(of: cluster, seenFrom: options.node, votes: options.votes)
  }

  /// Throws while the node waits for the ring.
  mutating func advance(
    _ report: AllocationReport, among nodes: [String: ClusterNode], at now: ContinuousClock.Instant
  ) throws {
    let peers: Set<PeerName> = report.phase == .ready ? [] : try reachablePeers()
    let seen = NetworkFounder.Observation(range: report.range, phase: report.phase, peers: peers)
    switch try founder.advance(seen, among: nodes, in: registry, at: now) {
    case .nothing: waitingSince = nil
    case .divide:
      try daemon.call(API.divide)
      Log.info("no node has a part of \(report.range) yet, so this node divides it")
    case .wait(let holders):
      let since: ContinuousClock.Instant = waitingSince ?? now
      waitingSince = since
      guard now - since >= Self.patience else { return }
      throw KubeError(
        "the range may be divided already on \(ClusterNode.title(of: holders)), from where this "
          + "node has not heard of it: open TCP port 6783 between the nodes, start Weft there, or "
          + "delete the Nodes that are gone. After a change of WEFT_RANGE, delete all Weft pods")
    }
  }

  func reachablePeers() throws -> Set<PeerName> { Set(try daemon.call(API.listPeers).map(\.name)) }

  /// Removes the node's address in each former range, and with it the route, after the last pod.
  mutating func leaveFormerRanges(for range: IPv4Prefix) throws {
    let former: [IPv4Prefix] = try formerRanges ?? registry.record().record?.formerRanges ?? []
    formerRanges = former
    guard !former.isEmpty else { return }
    let old: [IPv4Prefix] = try daemon.call(API.listHostAttachments).flatMap(\.addresses)
      .filter { $0.subnet != range && former.contains($0.subnet) }
    formerRanges = old.map(\.subnet)
    guard !old.isEmpty else { return }
    let used = Set<IPv4Prefix>(
      try daemon.call(API.listAttachments).flatMap(\.addresses).map(\.subnet))
    for address in old where !used.contains(address.subnet) {
      _ = try daemon.call(API.hide, UnexposeHostRequest(addresses: [address]))
      Log.info("\(address) is removed, because no pod of this node is in that former range")
    }
  }
}
