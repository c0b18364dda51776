// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inet
import Policy
import PolicyComponents
import ServiceAPI
import ServiceComponents
import TestSupport

@testable import ControlPlane

/// A policy simple enough to evaluate without the policy compiler.
struct SimulatedPolicy {
  /// The only UDP port that policies allow.
  static let port: UInt16 = 7
  /// A policy encodes its change ID as a TCP port at this offset.
  static let markPort = 1000

  let direction: NetworkPolicy.Direction
  /// The `app` label of the selected containers; nil selects all.
  let subject: String?
  /// The `app` label of allowed peers.
  let peer: String

  func written(name: String, change: Int) throws -> NetworkPolicy {
    let selector = subject.map { #"{"matchLabels": {"app": "\#($0)"}}"# } ?? "{}"
    let (list, end) = direction == .ingress ? ("ingress", "from") : ("egress", "to")
    let json = """
      {"metadata": {"name": "\(name)"}, "spec": {"podSelector": \(selector),
       "policyTypes": ["\(direction.rawValue)"], "\(list)": [{
        "\(end)": [{"podSelector": {"matchLabels": {"app": "\(peer)"}}}],
        "ports": [{"port": 1, "endPort": \(Self.markPort + change)},
                  {"protocol": "UDP", "port": \(Self.port)}]}]}}
      """
    return try JSONDecoder().decode(NetworkPolicy.self, from: Data(json.utf8))
  }
}

/// Probes connections and fails the simulation if a denied one passes.
///
/// Each end is checked against the policies its host currently reports, which `ChangeHistory`
/// validates.
final class PolicyChecker {
  /// The labels and restrictions that a host may validly apply to a container. An empty label means
  /// none.
  struct Standing {
    var apps: Set<String>
    /// The labels that may apply after a restart.
    var appsOnDisk: Set<String>
    /// Directions restricted when the daemon last exited.
    var restricted: Set<NetworkPolicy.Direction> = []
    /// Directions restricted when the host lost its disk.
    var lost: Set<NetworkPolicy.Direction> = []
    /// Directions that must fail closed because the rules are unknown.
    var closed: Set<NetworkPolicy.Direction> = []
    /// After a restart the host may block the container until it is reattached.
    var hasSeenRestart = false
  }

  private struct Probe {
    let client: Int
    let host: Int
    /// The policies on the client's host at send time.
    let policies: [SimulatedPolicy]
    let standing: Standing
    var server: Int?
  }

  static let policyNames = ["p0", "p1", "p2"]
  static let serviceNames = ["s0", "s1"]
  static let servicePort: UInt16 = 80

  private unowned let world: HostWorld
  var history = ChangeHistory(names: policyNames + serviceNames)
  /// Keyed by change ID.
  var policies: [Int: SimulatedPolicy] = [:]
  /// By container.
  var standings: [Standing] = []
  /// Every label of each address since the last convergence; remote hosts may still use any of
  /// them.
  var rumours: [IPv4Address: Set<String>] = [:]
  private var probes: [Probe] = []
  private var shown: [Int: (start: Int, turn: Int, listing: ChangeHistory.Listing)] = [:]

  init(_ world: HostWorld) {
    self.world = world
    world.witness = { [unowned self] in evaluate($1, at: $0) }
    // A policy ends the fail-closed state even if it is replaced before the next probe.
    world.afterTurn = { [unowned self] machine in
      let isClosed = zip(self.world.containers, standings).contains {
        $0.host == machine.number && !$1.closed.isEmpty
      }
      if isClosed { listing(of: machine) }
    }
  }

  /// What `weft policy ls` and `weft service ls` show on a host.
  @discardableResult
  func listing(of machine: HostWorld.Machine) -> ChangeHistory.Listing {
    guard let daemon = machine.daemon else { return [:] }
    if let known = shown[machine.number], known.start == machine.incarnation,
      known.turn == daemon.turnCount
    {
      return known.listing
    }
    var listing: ChangeHistory.Listing = [:]
    for policy in daemon.dispatcher.cluster.policies.reports.map(\.policy) {
      let rule = (policy.rules(.ingress) + policy.rules(.egress)).first
      listing[policy.name] = rule?.ports?.first?.endPort.map { $0 - SimulatedPolicy.markPort }
    }
    for report in daemon.dispatcher.cluster.balancer.reports {
      listing[report.service.name] = Int(report.service.interval)
    }
    if let problem = history.record(listing, of: machine.number) { world.fail(problem) }
    shown[machine.number] = (machine.incarnation, daemon.turnCount, listing)
    reopen(on: machine.number, by: listing.values.compactMap { policies[$0] })
    return listing
  }

  /// Ends the fail-closed state of directions that a policy restricts again.
  private func reopen(on host: Int, by policies: [SimulatedPolicy]) {
    for one in world.containers where one.host == host && one.number < standings.count {
      let apps = standings[one.number].apps
      let again = policies.filter { $0.subject.map(apps.contains) ?? true }.map(\.direction)
      standings[one.number].closed.subtract(again)
      standings[one.number].lost.subtract(again)
    }
  }

  func policies(on host: Int) -> [SimulatedPolicy] {
    listing(of: world.machines[host]).values.compactMap { policies[$0] }
  }

  /// Returns the directions restricted under all of a container's possible labels.
  func restrictions(of container: Int, on host: Int) -> Set<NetworkPolicy.Direction> {
    let policies = policies(on: host)
    return Set(NetworkPolicy.Direction.allCases).filter { direction in
      standings[container].apps.allSatisfy { app in
        policies.contains { $0.direction == direction && $0.subject ?? app == app }
      }
    }
  }

  /// Whether one end may allow a connection with a peer that has any label in `peers`.
  static func admits(
    _ direction: NetworkPolicy.Direction, _ standing: Standing, _ policies: [SimulatedPolicy],
    peers: Set<String>, port: UInt16
  ) -> Bool {
    !standing.closed.contains(direction)
      && standing.apps.contains { app in
        let own = policies.filter { $0.direction == direction && $0.subject ?? app == app }
        return own.isEmpty
          || port == SimulatedPolicy.port && own.contains { peers.contains($0.peer) }
      }
  }

  /// Adds the labels of attached containers to `rumours`.
  func spreadRumours() {
    for one in world.containers where one.host != nil {
      rumours[one.address, default: []].formUnion(standings[one.number].apps)
    }
  }

  /// Sends a connection's first frame and returns the probe ID.
  @discardableResult
  func probe(from client: Int, to address: IPv4Address, at mac: MACAddress, port: UInt16) -> Int {
    let (own, number) = (world.containers[client], probes.count)
    guard let host = own.host else { preconditionFailure("the client is attached") }
    let shown = policies(on: host)
    probes.append(
      Probe(client: client, host: host, policies: shown, standing: standings[client]))
    let builder = FrameBuilder(
      sourceMAC: own.mac, destinationMAC: mac, source: own.address, destination: address)
    world.enter(
      builder.udp(
        sourcePort: UInt16(10_000 + number % 50_000), destinationPort: port,
        payload: octets(UInt64(number), 8)), from: client)
    world.runIteration(world.machines[host])
    return number
  }

  /// Returns the container that received the probe, if any.
  func server(of probe: Int) -> Int? { probes[probe].server }

  private func evaluate(_ bytes: [UInt8], at server: Int) {
    let own = world.containers[server]
    guard bytes[23] == 17, bytes.starts(with: octets(own.mac.bits, 6)), let host = own.host else {
      return
    }
    let number = bytes[42..<50].reduce(0) { $0 << 8 | Int($1) }
    let (probe, port) = (probes[number], UInt16(bytes[36]) << 8 | UInt16(bytes[37]))
    probes[number].server = server
    guard probe.client != server else { return }
    spreadRumours()
    listing(of: world.machines[host])
    let isLocal = probe.host == host
    let clients = isLocal ? probe.standing.apps : rumours[world.containers[probe.client].address]
    let servers = isLocal ? standings[server].apps : rumours[own.address]
    let ends = [
      (NetworkPolicy.Direction.egress, probe.standing, probe.policies, servers ?? []),
      (.ingress, standings[server], policies(on: host), clients ?? []),
    ]
    for (direction, standing, policies, peers) in ends
    where !Self.admits(direction, standing, policies, peers: peers, port: port) {
      world.fail(
        "container \(probe.client) on host \(probe.host) reaches port \(port) of container"
          + " \(server) on host \(host) against the \(direction) of \(standing), with the peer"
          + " \(peers.sorted()) and \(policies)")
    }
  }
}
