// SPDX-License-Identifier: Apache-2.0

package import Inet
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
  /// The addresses that are ready at some port.
  package var readyAddresses: Set<IPv4Address> {
    Set(ports.flatMap { $0.endpoints.filter(\.isReady).map(\.address.address) })
  }
}

extension TextReport {
  /// `weft service ls`: one line for each endpoint of each port.
  package static func text(ofKubernetes reports: [KubernetesServiceReport]) -> String {
    let titles: [String] = ["SERVICE", "CLUSTER IP", "EXTERNAL", "PORT", "ENDPOINTS"]
    var table: TextTable = TextTable(columns: titles.map { ($0, .left) })
    for report in reports {
      let service: ClusterService = report.kubernetes
      let outer: [IPv4Address] = service.externalIPs + (service.restriction?.addresses ?? [])
      let external: String = outer.map(\.description).joined(separator: ",")
      var head: [String] = [
        service.name, "\(service.clusterIP)", external.isEmpty ? "-" : external,
      ]
      if service.ports.isEmpty { table.append(head + ["-", "none"]) }
      for port in service.ports {
        let endpoints: [String] = port.endpoints.map { one in
          let words: [String?] = [
            "\(one.address)", report.pods["\(one.address.address)"],
            one.isReady ? nil : "terminating",
          ]
          return words.compactMap(\.self).joined(separator: " ")
        }
        let nodePort: String = port.nodePort.map { ":\($0)" } ?? ""
        let number: String = "\(port.port)\(nodePort)/\(port.transport.rawValue)"
        table.append(head + [number, endpoints.first ?? "none"])
        head = ["", "", ""]
        for endpoint in endpoints.dropFirst() { table.append(head + ["", endpoint]) }
      }
    }
    return lines(table.lines())
  }
}
