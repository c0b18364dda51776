// SPDX-License-Identifier: Apache-2.0

import ServiceAPI
import APICore
import Components
import FoundationEssentials
import Inet
import Membership
import MeshAPI
import Routing

/// Derives from the grants and the cluster view what each limited host may reach and see.
struct GrantKeeper {
  /// The grants as written, including suspended networks.
  var hosts: [LimitedHost] = []
  /// The allocation range, if any.
  private let range: IPv4Prefix?
  private var claims: [PeerName: LimitedHostClaims] = [:]
  /// Why a network is closed to its host, by the network's block.
  private var suspensions: [IPv4Prefix: String] = [:]
  private var inForce: [LimitedHost] = []
  private var rules: [GrantRules] = []
  private var views: [PeerName: LimitedView] = [:]
  private var ownClaims: LimitedHostClaims?

  init(range: IPv4Prefix?) { self.range = range }

  /// Whether this host is the limited one.
  var isLimited: Bool { hosts.first?.isLocal == true }

  /// Takes the `records` part of a limited host's view. Returns whether it has changed.
  mutating func recordClaims(
    _ bytes: [UInt8], of peer: PeerName, _ outbox: inout EventOutbox
  ) -> Bool {
    guard var new = try? JSONCoding.decode(LimitedHostClaims.self, from: Data(bytes)) else {
      outbox.refuseUnicast(from: peer, problem: "a malformed list of addresses")
      return false
    }
    new.truncate()
    return claims.updateValue(new, forKey: peer) != new
  }

  /// Completes a new view, and tells the other components what has changed. `networks` has the
  /// subnets of the usable networks, or is nil on a host that allocates no addresses.
  mutating func update(
    _ view: inout ClusterView, _ records: ReplicatedRecords, _ containers: LocalContainers,
    networks: [String: [IPv4Prefix]]?,
    writer: PeerName, _ outbox: inout EventOutbox
  ) {
    guard !hosts.isEmpty || !inForce.isEmpty else { return }
    findSuspensions(in: view, networks: networks)
    view.limitedHosts = hosts
    for index in hosts.indices {
      view.limitedHosts[index].networks.removeAll { suspensions[$0.block] != nil }
    }
    claims = claims.filter { hosts.map(\.peer).contains($0.key) }
    for host in view.limitedHosts where !host.isLocal {
      view.limitedGateways[host.gateway] = host.peer.flatMap { claims[$0] }?.addresses.filter(
        host.owns)
    }
    if view.limitedHosts != inForce { outbox.emit(.grantsInForce(view.limitedHosts)) }
    inForce = view.limitedHosts

    let outside: [IPv4Prefix] = (networks ?? [:]).values.joined().filter {
      range?.covers($0) != true
    }
    let subnets: [IPv4Prefix] =
      [range].compactMap(\.self) + outside.sorted { $0.address < $1.address }
    var wanted: [GrantRules] = inForce.compactMap {
      view.rules(of: $0, at: writer, clusterSubnets: subnets)
    }
    for index in wanted.indices {
      wanted[index].macs = view.uncontestedMACs(of: wanted[index].peer, among: claims)
    }
    if wanted != rules { outbox.send(.tables(.grants(wanted))) }
    rules = wanted
    if isLimited {
      sendClaims(in: view, &outbox)
    } else {
      sendViews(of: view, records, containers, writer: writer, &outbox)
    }
  }

  /// The limited host could pose as whatever else has an address in its block.
  private mutating func findSuspensions(in view: ClusterView, networks: [String: [IPv4Prefix]]?) {
    suspensions = [:]
    guard !isLimited else { return }
    let blocks: [IPv4Prefix] = hosts.flatMap(\.blocks)
    for network in hosts.flatMap(\.networks) {
      let block: IPv4Prefix = network.block
      if let networks, networks[network.name]?.contains(network.subnet) != true {
        suspensions[block] = "an older network has its subnet"
      } else if blocks.count(where: { $0.covers(block) || block.covers($0) }) > 1 {
        suspensions[block] = "another limited host was given \(block) too"
      } else if let address: IPv4Address = view.usedAddress(in: block) {
        suspensions[block] = "a full member uses \(address), which is in the block \(block)"
      }
    }
  }

  private mutating func sendClaims(in view: ClusterView, _ outbox: inout EventOutbox) {
    guard let own = inForce.first.map({ LimitedHostClaims(of: $0, in: view) }), own != ownClaims
    else { return }
    ownClaims = own
    outbox.send(.views(.records, [nil: Array(ReplicatedRecord.body(own).utf8)]))
  }

  private mutating func sendViews(
    of view: ClusterView, _ records: ReplicatedRecords, _ containers: LocalContainers,
    writer: PeerName,
    _ outbox: inout EventOutbox
  ) {
    var wanted: [PeerName: LimitedView] = [:]
    for host in inForce {
      if let peer: PeerName = host.peer {
        wanted[peer] = LimitedView(for: host, of: view, records, containers)
      }
    }
    guard wanted != views else { return }
    views = wanted
    outbox.send(
      .views(.records, wanted.reduce(into: [:]) { $0[$1.key] = $1.value.payload(writer: writer) }))
  }

  // MARK: Reports

  func reports(in view: ClusterView) -> [LimitedHostReport] {
    hosts.map { host in
      let networks: [LimitedHostReport.Network] = host.networks.map { network in
        var report = LimitedHostReport.Network(
          name: network.name, subnet: network.subnet, block: network.block)
        report.suspended = suspensions[network.block]
        report.imports = view.imports.records.map(\.request).filter {
          $0.networks.contains(where: network.isNamed)
        }
        .map { "\($0.name) (\($0.target))" }
        return report
      }
      return LimitedHostReport(
        nickname: host.nickname, name: host.peer, local: host.isLocal, networks: networks)
    }
  }

  func problems(in view: ClusterView) -> [Problem] {
    var problems: [Problem] = []
    for host in hosts {
      for network in host.networks {
        if host.isLocal {
          problems += view.problems(ofHostIn: network, of: host)
          problems += view.problems(ofContainersIn: network, of: host)
        }
        guard let reason: String = suspensions[network.block] else { continue }
        let command: String = LimitRequest.command(
          host: host.nickname, networks: host.networks.map(\.name))
        problems.append(
          Problem(
            .grantSuspended,
            "the network \(network.name) is closed to \(host.nickname), because \(reason); "
              + "for another block, run `\(command)`"))
      }
    }
    return Array(problems.prefix(8))
  }
}
