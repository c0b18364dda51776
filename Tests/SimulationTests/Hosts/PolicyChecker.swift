// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inet
import Policy
import Reports
import TestSupport

@testable import ClusterControl
@testable import ControlPlane

/// A policy of a world, simple enough to be judged without the compiler of policies.
struct SimulatedPolicy {
  /// The one port of UDP that policies admit.
  static let port: UInt16 = 7
  /// The first of the ports of TCP by which a policy tells the number of its change.
  static let markPort = 1000

  let direction: NetworkPolicy.Direction
  /// The label `app` of those whom it is about; nil: all.
  let subject: String?
  /// That of those at the other end.
  let peer: String

  /// As a user would write it.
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

/// Sends first frames of connections, and fails the world if one passes that should not.
///
/// Each end is judged by the policies that its host shows at that moment, and what a host shows is
/// judged by `ChangeHistory`.
final class PolicyChecker {
  /// What a host may take a container for; the empty label stands for none.
  struct Standing {
    var apps: Set<String>
    /// What it may take it for after a restart.
    var appsOnDisk: Set<String>
    /// The directions in which it was restricted when its host's daemon ended last.
    var restricted: Set<NetworkPolicy.Direction> = []
    /// Those in which it was when its host lost its disk.
    var lost: Set<NetworkPolicy.Direction> = []
    /// Those in which nothing may pass, as its rules cannot be known.
    var closed: Set<NetworkPolicy.Direction> = []
    /// Whether its host has restarted, and so may keep it closed until it is attached anew.
    var hasSeenRestart = false
  }

  private struct Probe {
    let client: Int
    let host: Int
    /// What its host showed when it was sent, and took the client for.
    let policies: [SimulatedPolicy]
    let standing: Standing
    var server: Int?
  }

  static let policyNames = ["p0", "p1", "p2"]
  static let serviceNames = ["s0", "s1"]
  static let servicePort: UInt16 = 80

  private unowned let world: HostWorld
  var history = ChangeHistory(names: policyNames + serviceNames)
  /// By the number of their change.
  var policies: [Int: SimulatedPolicy] = [:]
  /// By container.
  var standings: [Standing] = []
  /// The labels that each address had since all hosts last agreed: others may not know better.
  var rumours: [IPv4Address: Set<String>] = [:]
  private var probes: [Probe] = []
  private var shown: [Int: (start: Int, turn: Int, listing: ChangeHistory.Listing)] = [:]

  init(_ world: HostWorld) {
    self.world = world
    world.witness = { [unowned self] in evaluate($1, at: $0) }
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

  /// A direction that was held closed is the policies' again once one of them restricts it.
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

  /// The directions in which a container is restricted, whatever it is taken for.
  func restrictions(of container: Int, on host: Int) -> Set<NetworkPolicy.Direction> {
    let policies = policies(on: host)
    return Set(NetworkPolicy.Direction.allCases).filter { direction in
      standings[container].apps.allSatisfy { app in
        policies.contains { $0.direction == direction && $0.subject ?? app == app }
      }
    }
  }

  /// Whether one end may admit a connection with somebody who has one of the labels `peers`.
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

  /// Notes the labels of all who are there.
  func spreadRumours() {
    for one in world.containers where one.host != nil {
      rumours[one.address, default: []].formUnion(standings[one.number].apps)
    }
  }

  /// A container opens a connection; returns its number.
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

  /// The container that a connection came to; nil if it came to none.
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
