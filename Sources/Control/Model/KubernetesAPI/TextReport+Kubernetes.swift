// SPDX-License-Identifier: Apache-2.0

import Inet
import Policy

extension TextReport {
  /// `weft service ls`: one line per address family, port and endpoint.
  package static func text(ofKubernetes reports: [KubernetesServiceReport]) -> String {
    var table = TextTable(titles: "SERVICE", "CLUSTER IP", "EXTERNAL", "PORT", "ENDPOINTS")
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
    return table.text()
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
