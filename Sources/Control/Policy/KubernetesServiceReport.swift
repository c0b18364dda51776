// SPDX-License-Identifier: Apache-2.0

import Inet
package import Reports

/// A Service of Kubernetes, as one node knows it.
package struct KubernetesServiceReport: Codable, Equatable, Sendable {
  /// What the API server says.
  package let kubernetes: ClusterService
  /// The pods among its endpoints, as `namespace/name` by address.
  package let pods: [String: String]

  /// Describes a Service.
  package init(_ service: ClusterService, pods: [String: String]) {
    kubernetes = service
    self.pods = pods
  }
}

extension ClusterService {
  /// How many addresses are ready at some port, in the family that has more of them.
  package func readyCount(where counts: (Endpoint) -> Bool = { _ in true }) -> Int {
    func count(_ ports: [Port]) -> Int {
      let ready: [Endpoint] = ports.flatMap(\.endpoints).filter { $0.isReady && counts($0) }
      return Set(ready.map { $0.ipv6?.number ?? UInt128($0.address.address.bits) }).count
    }
    return max(count(ports), count(ipv6?.ports ?? []))
  }

  /// False for one that is there in IPv6 only.
  package var hasIPv4: Bool { clusterIP.bits != 0 }
}

extension ClusterService.Endpoint {
  /// Its address of either family, without the port.
  package var host: String { ipv6?.description ?? address.address.description }
}

extension TextReport {
  /// `weft service ls`: one line for each endpoint of each port, in each family.
  package static func text(ofKubernetes reports: [KubernetesServiceReport]) -> String {
    let titles: [String] = ["SERVICE", "CLUSTER IP", "EXTERNAL", "PORT", "ENDPOINTS"]
    var table: TextTable = TextTable(columns: titles.map { ($0, .left) })
    for report in reports {
      let service: ClusterService = report.kubernetes
      var rows: [[String]] = []
      if service.hasIPv4 {
        let outer: [IPv4Address] = service.externalIPs + (service.restriction?.addresses ?? [])
        rows += report.rows(at: "\(service.clusterIP)", outer.map(\.description), service.ports)
      }
      if let part: ClusterService.IPv6Part = service.ipv6 {
        let outer: [IPv6Address] = part.externalIPs + part.restricted
        rows += report.rows(at: "\(part.clusterIP)", outer.map(\.description), part.ports)
      }
      for (place, row) in rows.enumerated() { table.append([place == 0 ? service.name : ""] + row) }
    }
    return lines(table.lines())
  }
}

extension KubernetesServiceReport {
  /// The lines of one family, without the column of the name.
  fileprivate func rows(
    at clusterIP: String, _ external: [String], _ ports: [ClusterService.Port]
  ) -> [[String]] {
    var head: [String] = [clusterIP, external.isEmpty ? "-" : external.joined(separator: ",")]
    var rows: [[String]] = ports.isEmpty ? [head + ["-", "none"]] : []
    for port in ports {
      let endpoints: [String] = port.endpoints.map { (one: ClusterService.Endpoint) -> String in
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
