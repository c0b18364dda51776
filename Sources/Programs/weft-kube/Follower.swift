// SPDX-License-Identifier: Apache-2.0

import ControlClient
import Inet
import Reports

/// Compares what weftd does with what the nodes call for, and does what is missing.
///
/// It does so upon each change, and every few seconds without one, as weftd may be restarted.
struct Follower {
  /// What the environment says about it.
  struct Options {
    let node: String
    let otherPeers: [String]
    /// How long a deleted node has to be out of reach before it loses its addresses.
    let grace: Duration

    init(_ settings: Settings) throws(KubeError) {
      node = try settings.nodeName()
      otherPeers = try settings.otherPeers()
      grace = .seconds(try settings.number("WEFT_TAKEOVER_SECONDS", in: 1...604_800) ?? 60)
    }
  }

  private static let period: Duration = .seconds(5)

  private let options: Options
  private let cluster: Cluster
  private let server: APIServer
  private let client: ControlClient
  private var departures: Departures
  private var nodes: [String: ClusterNode] = [:]
  private var lastRound: ContinuousClock.Instant?
  /// How long weftd had run at the last round; nil if it did not answer.
  private var uptime: UInt64?
  private var isExposed: Bool = false
  /// What failed in the last round, which is not said again.
  private var problems: Set<String> = []

  init(_ options: Options, _ cluster: Cluster, _ server: APIServer, _ client: ControlClient) {
    self.options = options
    self.cluster = cluster
    self.server = server
    self.client = client
    departures = Departures(of: cluster, seenFrom: options.node, grace: options.grace)
  }

  /// Makes a round if one is due.
  mutating func attend(to nodes: [String: ClusterNode], at now: ContinuousClock.Instant) {
    let pause = nodes == self.nodes && isExposed ? Self.period : .seconds(1)
    if let lastRound, now - lastRound < pause { return }
    self.nodes = nodes
    var found: Set<String> = []
    do {
      let shares = try look(at: now)
      // None waits for another: the host's own address may be one that has to be taken over.
      do { try dial() } catch { found.insert("peers are not set: \(error)") }
      do { try takeOver(shares, at: now) } catch { found.insert("no takeover yet: \(error)") }
      do { try announce() } catch { found.insert("the network is not announced: \(error)") }
    } catch {
      (uptime, isExposed) = (nil, false)
      found.insert("\(error)")
    }
    for problem in found.subtracting(problems).sorted() { Log.warning(problem) }
    if found.isEmpty, !problems.isEmpty { Log.info("all is well again") }
    // From its end, so that slow rounds leave time for the watch.
    (problems, lastRound) = (found, .now)
  }

  private mutating func look(at now: ContinuousClock.Instant) throws -> [AllocationReport.Share] {
    let status = try client.status()
    if status.uptimeSeconds < uptime ?? .max {
      isExposed = false
      departures.postponeAll(at: now)
    }
    uptime = status.uptimeSeconds
    return status.allocation?.shares ?? []
  }

  private func dial() throws {
    let targets = Cluster.targets(of: options.node, among: nodes, and: options.otherPeers)
    guard try client.targets().sorted() != targets else { return }
    try client.connect(ConnectRequest(targets: targets, isReplacing: true))
    Log.info("peers to dial: \(targets.isEmpty ? "none" : targets.joined(separator: " "))")
  }

  private mutating func takeOver(
    _ shares: [AllocationReport.Share], at now: ContinuousClock.Instant
  ) throws {
    for peer in departures.due(nodes: nodes.keys, shares: shares, at: now) {
      departures.postpone(peer, at: now)
      // A watch may be behind, and a list is not.
      let present = try server.nodes(named: Cluster.nodeName(of: peer)).keys
      guard !present.map(cluster.peer).contains(peer) else { continue }
      // weftd refuses if it reaches the peer at this moment.
      let count = try client.takeOver(peer.name.description).count
      departures.settle(peer)
      Log.info("node \(peer.nickname) is gone: \(count) addresses taken over")
    }
  }

  /// A node needs an address of its own before it has a pod, to reach those of other nodes.
  private mutating func announce() throws {
    if !isExposed {
      let addresses = try client.expose(ExposeRequest(addresses: [])).addresses
      isExposed = true
      Log.info("this node has \(addresses.map(\.description).joined(separator: " "))")
    }
    guard nodes[options.node]?.hasNetwork == false else { return }
    try server.announceNetwork(of: options.node)
    Log.info("NetworkUnavailable is set to False")
  }
}
