// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Mesh
internal import Reports
internal import Routing

// What people see of the tables.
extension Tables {
  /// Where every known station is.
  func macReports(at now: MeshInstant, interfaceName: (PortIndex) -> String) -> [MACReport] {
    let names = self.names
    return stations(at: now).compactMap { station in
      guard station.location.isEndpoint else {
        return MACReport(
          mac: station.mac, port: interfaceName(station.location.port),
          ageSeconds: station.ageSeconds)
      }
      if let peer = names.peers[station.location.endpoint] {
        return MACReport(mac: station.mac, peer: peer, ageSeconds: station.ageSeconds)
      }
      guard let endpoint = names.endpoints[station.location.endpoint] else { return nil }
      return MACReport(
        mac: station.mac, endpoint: endpoint.address, network: endpoint.network,
        ageSeconds: station.ageSeconds)
    }
  }

  /// Says of each direct connection whether the kernel carries its frames, and else why not.
  func noteKernelWays(in report: inout MeshReport, obstacle: String?) {
    for (place, connection) in report.connections.enumerated() where connection.underlay == "xdp" {
      let hasWay = connection.peer.map { hasKernelWay(to: $0) } ?? false
      let reason =
        obstacle
        ?? (hasWay ? nil : "the kernel carries only VXLAN in clear, of hosts with a fast path")
      report.connections[place].underlay = reason == nil ? "kernel" : "segments"
      report.connections[place].underlayReason = reason ?? ""
    }
  }
}
