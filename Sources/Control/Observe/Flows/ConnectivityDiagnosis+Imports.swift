// SPDX-License-Identifier: Apache-2.0

package import Inet
package import ServiceAPI

extension ConnectivityDiagnosis {
  /// Checks the network, port and hosts of the import at `server`. `subnets` are the client's, and
  /// empty unless it is a container. Returns false if the import is not for the client's networks.
  package mutating func record(
    imports: [ImportReport], at server: SocketAddress, transport: UInt8, from client: String,
    in subnets: [IPv4Prefix]
  ) -> Bool {
    let all: [(report: ImportReport, network: ImportReport.Network)] = imports.flatMap { report in
      report.networks.filter { $0.address?.address == server.address }.map { (report, $0) }
    }
    guard let (report, network) = all.first(where: { $0.network.state == .active }) ?? all.first
    else { return true }
    let name: String = report.service.name
    guard subnets.isEmpty || subnets.contains(where: { $0.subnet == network.address?.subnet })
    else {
      add(
        .problem, "import",
        "\(name) at \(server.address) is imported for \(network.name), which is no network of "
          + "\(client); repeat `weft service import` on \(report.host) with a further --network")
      return false
    }
    if network.state != .active {
      let states: [String] = all.map { "\($0.report.host) is \($0.network.state.rawValue)" }
      add(
        .problem, "import",
        "no host serves \(name): \(states.joined(separator: ", ")); see `weft status` there")
    } else if let only: PortMapping = report.service.mapping,
      !only.ports.contains(server.port) || transport != (only.isUDP ? 17 : 6)
    {
      add(.problem, "import", "\(name) does not have this port; it has \(only.rawValue)")
    } else {
      add(.ok, "import", "\(report.host) forwards \(name) to \(report.service.target)")
    }
    return true
  }
}
