// SPDX-License-Identifier: Apache-2.0

import Inet
package import Policy
package import Reports

extension TextReport {
  /// `weft networks`: one line for each named network.
  package static func text(networks: [NetworkReport]) -> String {
    var table = TextTable(columns: ["NETWORK", "SUBNET", "STATE", "HOSTS"].map { ($0, .left) })
    for one in networks {
      table.append([
        one.name, "\(one.subnet)", one.state.rawValue, one.hosts.joined(separator: ", "),
      ])
    }
    return lines(table.lines())
  }

  /// `weft service ls`: one line for each service.
  package static func text(ofServices reports: [PortForwardReport]) -> String {
    var table = TextTable(
      columns: ["NAME", "DIRECTION", "PORT", "TARGET", "LEADS TO"].map { ($0, .left) })
    for report in reports {
      let service = report.service
      let addresses = report.addresses.map(\.description).joined(separator: " ")
      table.append([
        service.name, service.direction.rawValue, "\(service.port)/\(service.transport.rawValue)",
        service.target.rawValue, addresses.isEmpty ? "the name does not resolve" : addresses,
      ])
    }
    return lines(table.lines())
  }

  /// `weft service ls`: one line for each replica.
  package static func text(
    ofBalanced reports: [BalancedServiceReport], names: DisplayNames = DisplayNames()
  ) -> String {
    let titles = ["NAME", "ADDRESS", "PORTS", "PUBLISHED", "BALANCE", "REPLICAS"]
    var table = TextTable(columns: titles.map { ($0, .left) })
    for report in reports {
      let service = report.service
      let published = (report.published ?? service.publish.map(\.rawValue)).joined(separator: ",")
      let replicas = report.replicas.map {
        "\($0.address)\($0.weight == 1 ? "" : "@\($0.weight)") \($0.state.rawValue)"
          + (names.byAddress[$0.address].map { " (\($0))" } ?? "")
      }
      table.append([
        service.name, service.prefix.map { names.families(of: $0.address) } ?? "",
        service.ports.map(\.rawValue).joined(separator: ","),
        published.isEmpty ? "-" : "\(published) \(service.mode.rawValue)",
        service.balance.rawValue, replicas.first ?? "none",
      ])
      for replica in replicas.dropFirst() { table.append(["", "", "", "", "", replica]) }
    }
    return lines(table.lines())
  }

  /// The policy and service lines of `weft status`.
  static func cluster(_ report: ClusterReport?) -> [(String, String)] {
    guard let report else { return [] }
    return [
      ("Policies", "\(report.policies), restricting \(report.restricted) of the containers here"),
      ("Services", "\(report.services) on all hosts"),
    ] + (report.kubernetes.map { [("Pods", "\($0.pods) on all nodes")] } ?? [])
  }

  /// `weft policy ls`: one line for each policy.
  package static func text(ofPolicies reports: [PolicyReport]) -> String {
    let titles = ["NAME", "SOURCE", "SELECTS", "CONTAINERS", "INGRESS", "EGRESS"]
    var table = TextTable(columns: titles.map { ($0, .left) })
    for report in reports {
      let policy = report.policy
      let rules = NetworkPolicy.Direction.allCases.map { direction -> String in
        guard policy.isolates(direction) else { return "-" }
        let count = policy.rules(direction).count
        return count == 0 ? "closed" : count == 1 ? "1 rule" : "\(count) rules"
      }
      let selector = policy.spec.podSelector?.description ?? "all"
      table.append(
        [policy.fullName, report.source.rawValue, selector, "\(report.subjects)"] + rules)
    }
    return lines(table.lines())
  }

  /// `weft policy test`: one line for each connection.
  package static func text(
    ofAnswers answers: [PolicyTestResult], names: DisplayNames = DisplayNames()
  ) -> String {
    let titles = ["FROM", "TO", "RESULT", "AT THE CLIENT", "AT THE SERVER"]
    var table = TextTable(columns: titles.map { ($0, .left) })
    for one in answers {
      let rules = [one.verdict.egress, one.verdict.ingress].map { $0.rule ?? "no policy" }
      let result = one.verdict.admits ? "admitted" : "refused"
      let from: String = one.fromIPv6?.description ?? "\(one.from)"
      let isUnresolved: Bool = one.to.address.bits == 0 && one.toIPv6 == nil
      let host: String? = isUnresolved ? one.toDomain : one.toIPv6.map { "[\($0)]" }
      let to: String = host.map { "\($0):\(one.to.port)" } ?? "\(one.to)"
      let domain: String? = isUnresolved ? nil : one.toDomain
      let client: String? = one.fromPod ?? names.byAddress[one.from]
      let server: String? = one.toPod ?? domain ?? names.byAddress[one.to.address]
      let ends = [(from, client), (to, server)].map { address, name in
        name.map { "\(address) (\($0))" } ?? address
      }
      table.append(ends + [result] + rules)
    }
    return lines(table.lines())
  }

  /// `weft service ls`: one line per address family, port and endpoint.
  package static func text(ofKubernetes reports: [KubernetesServiceReport]) -> String {
    let titles: [String] = ["SERVICE", "CLUSTER IP", "EXTERNAL", "PORT", "ENDPOINTS"]
    var table = TextTable(columns: titles.map { ($0, .left) })
    for report in reports {
      let service: KubernetesService = report.kubernetes
      var rows: [[String]] = []
      if service.hasIPv4 {
        let outer: [IPv4Address] = service.externalIPs + (service.restriction?.addresses ?? [])
        rows += report.rows(at: "\(service.clusterIP)", outer.map(\.description), service.ports)
      }
      if let part: KubernetesService.IPv6Settings = service.ipv6 {
        let outer: [IPv6Address] = part.externalIPs + part.restricted
        rows += report.rows(at: "\(part.clusterIP)", outer.map(\.description), part.ports)
      }
      for (place, row) in rows.enumerated() { table.append([place == 0 ? service.name : ""] + row) }
    }
    return lines(table.lines())
  }
}

extension KubernetesServiceReport {
  /// Returns the rows of one address family, without the name column.
  fileprivate func rows(
    at clusterIP: String, _ external: [String], _ ports: [KubernetesService.Port]
  ) -> [[String]] {
    var head: [String] = [clusterIP, external.isEmpty ? "-" : external.joined(separator: ",")]
    var rows: [[String]] = ports.isEmpty ? [head + ["-", "none"]] : []
    for port in ports {
      let endpoints: [String] = port.endpoints.map { (one: KubernetesService.Endpoint) -> String in
        let place: String = one.ipv6 == nil ? "\(one.address)" : "[\(one.host)]:\(one.address.port)"
        let words: [String?] = [place, pods[one.host], one.isReady ? nil : "terminating"]
        return words.compactMap(\.self).joined(separator: " ")
      }
      let nodePort: String = port.nodePort.map { ":\($0)" } ?? ""
      let number: String = "\(port.port)\(nodePort)/\(port.transport.rawValue)"
      rows.append(head + [number, endpoints.first ?? "none"])
      head = ["", ""]
      for endpoint in endpoints.dropFirst() { rows.append(head + ["", endpoint]) }
    }
    return rows
  }
}
