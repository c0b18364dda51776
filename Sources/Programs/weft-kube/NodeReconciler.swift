// SPDX-License-Identifier: Apache-2.0

import APIClient
import HostAPI
import IPAMAPI
import Inet
import MeshAPI
import Posix

/// Reconciles weftd's peers, address takeovers and node conditions with the node list. Runs on each
/// change and every few seconds, because weftd may restart.
struct NodeReconciler {
  struct Options {
    let node: String
    /// The namespace of Weft's pods.
    let namespace: String
    /// Additional peers to dial outside the cluster (`WEFT_PEERS`).
    let otherPeers: [String]
    /// How long a deleted node must be unreachable before its addresses are reclaimed.
    let grace: Duration

    /// See `NetworkEntry.votes`.
    var votes: Bool { !otherPeers.isEmpty }

    init(_ settings: Settings) throws(KubeError) {
      node = try settings.nodeName()
      namespace = settings.namespace
      otherPeers = try settings.otherPeers()
      grace = .seconds(try settings.number("WEFT_TAKEOVER_SECONDS", in: 1...604_800) ?? 60)
    }
  }

  private static let period: Duration = .seconds(5)

  private let options: Options
  private let cluster: NodePeerMapping
  private let server: KubernetesClient
  private let daemon: APIClient
  private let installation: CNIInstaller
  private var departures: DeletedNodeTracker
  private var distantNodes: DistantNodes
  private var condition: NodeNetworkCondition
  /// The end of the API server's `Retry-After` period.
  private var quietUntil: ContinuousClock.Instant?
  private var network: NetworkReconciler
  private var nodes: [String: ClusterNode] = [:]
  private var lastRound: ContinuousClock.Instant?
  /// The API socket at the last round, which a restart replaces; nil if weftd did not respond.
  private var socket: FileStatus?
  /// Whether the running weftd has given this node an overlay address.
  private(set) var isExposed: Bool = false
  /// The last round's errors, kept to avoid logging them repeatedly.
  private var problems: Set<String> = []

  init(
    _ options: Options, _ cluster: NodePeerMapping, _ server: KubernetesClient,
    _ client: APIClient, _ installation: CNIInstaller
  ) {
    self.options = options
    self.cluster = cluster
    self.server = server
    daemon = client
    network = NetworkReconciler(options, cluster, server, client)
    self.installation = installation
    distantNodes = DistantNodes(of: cluster)
    condition = NodeNetworkCondition(of: cluster, seenFrom: options.node)
    departures = DeletedNodeTracker(
      of: cluster, seenFrom: options.node, grace: options.grace, hasOtherPeers: options.votes)
  }

  /// Whether Weft has been the network of this node's new pods.
  var hasServed: Bool { condition.hasServed || installation.isSelected }

  var warnings: [PodEvent] { problems.map { PodEvent(warning: "NodeSetupFailed", $0) } }

  /// Runs a reconciliation round if one is due.
  mutating func runIfDue(to nodes: [String: ClusterNode], at now: ContinuousClock.Instant) {
    // The conflist follows the node's address, and the condition must follow the conflist soon.
    let isSettled: Bool = nodes == self.nodes && isExposed && condition.hasServed == hasServed
    let pause: Duration = isSettled ? Self.period : .seconds(1)
    if let lastRound, now - lastRound < pause { return }
    self.nodes = nodes
    var (found, quiet): (Set<String>, ContinuousClock.Instant?) = ([], quietUntil)
    var allocation: AllocationReport?
    do { allocation = try reconcile(at: now) } catch {
      (socket, isExposed) = (nil, false)
      found.insert("\(error)")
    }
    // Steps run independently: getting the host's address may depend on a takeover.
    func attempt(_ failure: String, isOfServer: Bool = true, _ step: () throws -> Void) {
      guard !isOfServer || now >= quiet ?? now else { return }
      do { try step() } catch {
        found.insert("\(failure): \(error)")
        if let pause = (error as? KubeError)?.retryAfter, pause > .zero { quiet = .now + pause }
      }
    }
    if let allocation {
      let shares: [AllocationReport.PeerTotal] = allocation.shares
      attempt("cannot update peers", isOfServer: false) { try dial(at: now) }
      attempt("no takeover yet") { try takeOver(shares, at: now) }
      attempt("this node is not in the cluster's network") {
        try network.advance(allocation, among: nodes, at: now)
      }
      attempt("this node has no address", isOfServer: false) { try expose(allocation) }
      attempt("cannot leave a former range") {
        if isExposed { try network.leaveFormerRanges(for: allocation.range) }
      }
      attempt("cannot update other nodes' conditions") {
        try updateOtherNodeConditions(shares, at: now)
      }
    }
    attempt("cannot update NetworkUnavailable") { try announce(at: .now) }
    quietUntil = quiet
    for problem in found.subtracting(problems).sorted() { Log.warning(problem) }
    if found.isEmpty, !problems.isEmpty { Log.info("recovered from earlier errors") }
    // Measure from the end of the round, so that slow rounds do not starve the watches.
    (problems, lastRound) = (found, .now)
  }

  private mutating func reconcile(at now: ContinuousClock.Instant) throws -> AllocationReport {
    let client = APIClient(socketPath: daemon.socketPath, timeout: .seconds(10))
    let report: AllocationReport = try client.call(API.allocation)
    // After the call, so that a new daemon's report is never attributed to the previous daemon.
    let current: FileStatus? = try? Files.status(of: daemon.socketPath)
    if current == nil || current != socket {
      isExposed = false
      departures.postponeAll(at: now)
    }
    socket = current
    return report
  }

  private mutating func dial(at now: ContinuousClock.Instant) throws {
    let hasChoice: Bool = nodes.values.contains { !$0.otherAddresses.isEmpty }
    let connections: [ConnectionReport] = hasChoice ? try daemon.call(API.listConnections) : []
    distantNodes.update(nodes, connections: connections, at: now)
    let targets: [String] = NodePeerMapping.targets(
      of: options.node, among: nodes, and: options.otherPeers, distant: distantNodes.names)
    guard try daemon.call(API.listTargets).sorted() != targets else { return }
    try daemon.call(API.connect, ConnectRequest(targets: targets, isReplacing: true))
    Log.info("peers to dial: \(targets.isEmpty ? "none" : targets.joined(separator: " "))")
  }

  private mutating func takeOver(
    _ shares: [AllocationReport.PeerTotal], at now: ContinuousClock.Instant
  ) throws {
    for peer in departures.due(nodes: nodes.keys, shares: shares, at: now) {
      departures.postpone(peer, at: now)
      // Confirm with a list, because the watch may lag.
      let present = try server.nodes(named: NodePeerMapping.nodeName(of: peer)).keys
      guard !present.map(cluster.peer).contains(peer) else { continue }
      let unheard: [String] = departures.unheard(
        among: nodes, shares: shares, reachable: try network.reachablePeers())
      guard unheard.isEmpty else {
        throw KubeError(
          "\(peer.nickname) may have given addresses to \(ClusterNode.title(of: unheard)), which "
            + "this node has never reached: open TCP port 6783, or delete the Nodes that are gone")
      }
      // weftd rejects the takeover if the peer is reachable.
      let count = try daemon.call(API.takeOver, peer.name.description).count
      departures.settle(peer)
      let kind: String = cluster.owns(peer) ? "node" : "the former router of node"
      Log.info("\(kind) \(peer.nickname) is gone: \(count) addresses taken over")
    }
  }

  /// Gives the node an overlay address, which it needs to reach remote pods even before it has its
  /// own.
  private mutating func expose(_ allocation: AllocationReport) throws {
    guard !isExposed else { return }
    // Without a ring, the request would wait, and keep `NetworkFounder` from making one.
    guard options.votes || ![.idle, .priming].contains(allocation.phase) else { return }
    // The request would wait for an address, and keep policies and Events waiting too.
    if allocation.isFull == true, allocation.activeCount == 0 {
      throw KubeError(allocation.obstacle ?? "the subnet is full")
    }
    let addresses = try daemon.call(API.expose, ExposeHostRequest(addresses: [])).addresses
    isExposed = true
    Log.info("this node has \(addresses.map(\.description).joined(separator: " "))")
  }

  private mutating func announce(at now: ContinuousClock.Instant) throws {
    let isSelected: Bool = installation.isSelected
    switch condition.own(among: nodes, isUp: isExposed, isSelected: isSelected, at: now) {
    case nil: break
    case .withdraw: try server.withdrawCondition(of: options.node)
    case .set(let verdict):
      try server.set(verdict, of: options.node)
      Log.info("NetworkUnavailable is set to \(verdict == .up ? "False" : "True")")
    }
  }

  private mutating func updateOtherNodeConditions(
    _ shares: [AllocationReport.PeerTotal], at now: ContinuousClock.Instant
  ) throws {
    for name in condition.suspects(among: nodes, shares: shares, at: now).shuffled().prefix(16)
    where try !server.hasReadyPod(on: name, in: options.namespace) {
      try server.set(.gone, of: name)
      Log.info("Weft is gone from node \(name): its NetworkUnavailable is set to True")
    }
  }
}
