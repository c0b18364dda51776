// SPDX-License-Identifier: Apache-2.0

import Inet

extension TextReport {
  /// `weft service ls`: one line for each service.
  package static func text(ofServices reports: [PortForwardReport]) -> String {
    var table = TextTable(titles: "NAME", "DIRECTION", "PORT", "TARGET", "LEADS TO")
    for report in reports {
      let service = report.service
      let addresses = report.addresses.map(\.description).joined(separator: " ")
      table.append([
        service.name, service.direction.rawValue,
        "\(service.scope.prefix)\(service.ports)/\(service.transport.rawValue)",
        service.target.rawValue, addresses.isEmpty ? "the name does not resolve" : addresses,
      ])
    }
    return table.text()
  }

  /// `weft service ls`: one line for each replica.
  package static func text(
    ofBalanced reports: [BalancedServiceReport], names: DisplayNames = DisplayNames(),
    showsHosts: Bool = false
  ) -> String {
    let titles: [String] = ["NAME", "ADDRESS", "PORTS", "PUBLISHED", "BALANCE", "REPLICAS"]
    var table = TextTable(columns: (titles + (showsHosts ? ["HOST"] : [])).map { ($0, .left) })
    for report in reports {
      let service = report.service
      let published = (report.published ?? service.publish.map(\.rawValue)).joined(separator: ",")
      let replicas = report.replicas.map {
        "\($0.address)\($0.weight == 1 ? "" : "@\($0.weight)") \($0.state.rawValue)"
          + ($0.outage.map { ", \($0.rawValue)" } ?? "")
          + (names.byAddress[$0.address].map { " (\($0))" } ?? "")
      }
      let hosts: [String] = report.replicas.map { $0.host ?? "-" }
      table.append([
        service.name, service.prefix.map { names.families(of: $0.address) } ?? "",
        service.ports.map(\.rawValue).joined(separator: ","),
        published.isEmpty ? "-" : "\(published) \(service.mode.rawValue)",
        service.balance.rawValue + (service.prefersNearby ? ", nearby" : "")
          + (service.reset == .failing ? ", reset failing" : ""),
        replicas.first ?? "none", hosts.first ?? "",
      ])
      for (replica, host) in zip(replicas, hosts).dropFirst() {
        table.append(["", "", "", "", "", replica, host])
      }
    }
    return table.text()
  }

  /// The policy and service lines of `weft status`.
  package static func cluster(_ report: ClusterReport?) -> [(String, String)] {
    guard let report else { return [] }
    return [
      ("Policies", "\(report.policies), restricting \(report.restricted) of the containers here"),
      ("Services", "\(report.services) on all hosts"),
    ] + (report.kubernetes.map { [("Pods", "\($0.pods) on all nodes")] } ?? [])
  }
}
