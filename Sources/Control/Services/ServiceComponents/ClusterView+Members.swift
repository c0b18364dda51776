// SPDX-License-Identifier: Apache-2.0

import Inet
import Policy
import Replication
import ServiceAPI

extension ClusterView {
  /// The addresses of this host's containers that have the label `weft.service`.
  var localReplicas: [IPv4Prefix] {
    own.members.filter { $0.declaration?.service != nil }.flatMap(\.prefixes)
  }

  /// Whether a container's host is silent or absent. False while the host's kernel forwards
  /// without its daemon.
  func isCutOff(_ address: IPv4Address) -> Bool {
    containerEntries[address].map { $0.availability == .absent || silentPeers.contains($0.peer) }
      ?? false
  }

  /// Whether all reachable replicas fail. Members of a cluster may then need each other to recover.
  func isOnlyForMembers(_ report: BalancedServiceReport) -> Bool {
    let candidates = report.replicas.filter {
      $0.weight > 0 && ($0.state == .failing || !isCutOff($0.address))
    }
    return Set(candidates.map(\.state)) == [.failing]
  }

  /// Returns the local clients that reach a service's failing replicas.
  func members(admittedTo report: BalancedServiceReport) -> [IPv4Address] {
    guard let subnet = labelServices[report.service.name]?.subnet, isOnlyForMembers(report) else {
      return []
    }
    return localReplicas.filter { $0.subnet == subnet }.map(\.address)
  }
}
