// SPDX-License-Identifier: Apache-2.0

import Policy
import APICore
import HostNetwork
import Inet
import Replication
import Routing
import ServiceAPI

/// Decides when the TCP connections to a replica are reset, and when a service counts as down.
struct ReplicaLossTracker {
  /// Lets a stopped replica's last segments and their acknowledgements pass.
  private static let goneSeconds: Int = 2
  /// Connections survive a short outage. The mesh takes up to 3 s more to notice the silence.
  private static let unreachableSeconds: Int = 6
  /// How long a replica that is gone stays in `lost`, so that a busy firewall does not miss it.
  private static let retentionSeconds: Int = 10
  /// A failover or a restart should not raise a problem.
  private static let downSeconds: Int = 15

  private struct Replica: Hashable {
    let service: String
    let address: IPv4Address
  }

  /// The last report of each service.
  private var reports: [String: BalancedServiceReport] = [:]
  /// The services without replicas, or with one that is not up. Only those need a look each second.
  private var degraded: Set<String> = []
  /// The replicas that have left their services, with the seconds since.
  private var departed: [Replica: (service: BalancedService, seconds: Int)] = [:]
  private var secondsUnreachable: [Replica: Int] = [:]
  private var secondsDown: [String: Int] = [:]
  /// The result of the last `tick`, for the switch and for nftables.
  private(set) var lost: [LostReplica: FirewallRules.LostBackend] = [:]

  mutating func record(_ changes: [String: BalancedServiceReport?]) {
    for (name, report) in changes {
      let present = Set(report?.replicas.map(\.address) ?? [])
      // A created service that is removed and created again keeps its connections.
      if let before = reports[name], report != nil || name.contains("@") {
        for address in before.replicas.map(\.address)
        where !present.contains(address) && before.service.prefix?.contains(address) == true {
          departed[Replica(service: name, address: address)] = (before.service, 0)
        }
      }
      // Without `firewall.keep_source`, nftables knows only the virtual IP as the backend.
      if report == nil, name.contains("@"), let ended = reports[name]?.service,
        let own = ended.prefix
      {
        departed[Replica(service: name, address: own.address)] = (ended, 0)
      } else if let own: IPv4Prefix = report?.service.prefix {
        departed[Replica(service: name, address: own.address)] = nil
      }
      reports[name] = report
      degraded.remove(name)
      if let report, present.isEmpty || report.replicas.contains(where: { $0.state != .up }) {
        degraded.insert(name)
      }
    }
  }

  /// Call each second.
  mutating func tick(_ view: ClusterView) {
    lost = [:]
    // A container that still runs has only been deselected, and one that is back resets by itself.
    departed = departed.mapValues { ($0.service, $0.seconds + 1) }.filter {
      $1.seconds <= Self.retentionSeconds && view.containerEntries[$0.address] == nil
    }
    for (replica, state) in departed where state.seconds >= Self.goneSeconds {
      lose(replica.address, of: state.service)
    }
    let before = (
      unreachable: exchange(&secondsUnreachable, with: [:]), down: exchange(&secondsDown, with: [:])
    )
    for name in degraded {
      guard let report = reports[name] else { continue }
      let states = Set(report.replicas.filter { $0.weight > 0 }.map(\.state))
      // The published ports of labels are about to end with their last replica.
      let isExpected: Bool =
        !states.isEmpty || !report.service.publish.isEmpty && view.labelServices[name] == nil
      if isExpected, states.isDisjoint(with: [.up, .unchecked]) {
        secondsDown[name] = before.down[name, default: 0] + 1
      }
      for one in report.replicas where one.state != .up {
        let replica = Replica(service: name, address: one.address)
        if view.isCutOff(one.address) || one.outage == .disconnected {
          secondsUnreachable[replica] = before.unreachable[replica, default: 0] + 1
        }
        let isStopping: Bool =
          view.containerEntries[one.address]?.member.declaration?.state == .stopping
        if states.contains(.up), secondsUnreachable[replica, default: 0] >= Self.unreachableSeconds
        {
          lose(one.address, of: report.service)
        } else if one.state == .failing, report.service.reset == .failing, !isStopping {
          lose(one.address, of: report.service, sparing: Set(view.members(admittedTo: report)))
        }
      }
    }
  }

  private mutating func lose(
    _ address: IPv4Address, of service: BalancedService, sparing clients: Set<IPv4Address> = []
  ) {
    guard let own: IPv4Address = service.prefix?.address else { return }
    lost[LostReplica(address, of: own, sparing: clients)] = FirewallRules.LostBackend(
      address, of: own, hostPorts: service.publish.filter { !$0.isUDP }.map(\.ports))
  }

  var problems: [Problem] {
    secondsDown.filter { $1 >= Self.downSeconds }.keys.sorted().prefix(8).map { name in
      let states = Set(reports[name]?.replicas.filter { $0.weight > 0 }.map(\.state.rawValue) ?? [])
      let cause: String =
        states.isEmpty
        ? "no container matches" : "all are " + states.sorted().joined(separator: " or ")
      return "the service \(name) has no replica for its clients: \(cause); see `weft service ls`"
    }.coded(.serviceUnavailable)
  }
}
