// SPDX-License-Identifier: Apache-2.0

import Components
import DNSAPI
import IPAMAPI
import Inet
import Mesh
import MeshAPI

extension WeaveCompatibleRenderer {
  /// Renders the output of `weave status`.
  static func status(_ report: WeaveRouterReport, version: String) -> String {
    let mesh = report.mesh
    let subnets = mesh.trustedSubnets.map(\.description).joined(separator: ", ")
    let router = [
      ("Version", "\(version) (version check update disabled)"), ("", ""),
      ("Service", "router"), ("Protocol", "weave \(WeaveRouterReport.protocolVersion)"),
      ("Name", report.label(of: report.name)),
      ("Encryption", mesh.isEncrypted ? "enabled" : "disabled"),
      ("PeerDiscovery", mesh.hasDiscovery ? "enabled" : "disabled"),
      ("Targets", "\(mesh.targets.count)"), ("Connections", connectionCounts(mesh)),
      ("Peers", peerCounts(mesh)), ("TrustedSubnets", subnets.isEmpty ? "none" : subnets),
    ]
    return lines(
      (router + addresses(report.allocation) + names(report.names)).map { label, value in
        let blanks = String(repeating: " ", count: 15 - label.count)
        return label.isEmpty ? "" : "\(blanks)\(label): \(value)"
      })
  }

  private static func addresses(_ allocation: AllocationReport?) -> [(String, String)] {
    guard let allocation else { return [] }
    return [
      ("", ""), ("Service", "ipam"), ("Status", phase(allocation)),
      ("Range", "\(allocation.range)"), ("DefaultSubnet", "\(allocation.defaultSubnet)"),
    ]
  }

  private static func names(_ names: DNSStatusReport?) -> [(String, String)] {
    guard let names else { return [] }
    return [
      ("", ""), ("Service", "dns"), ("Domain", names.domain),
      ("Upstream", names.allServers.joined(separator: ", ")),
      ("TTL", "\(names.timeToLive)"), ("Entries", "\(names.count)"),
    ]
  }

  /// Renders the output of `weave status connections`. As in Weave Net, attributes have no
  /// separator.
  static func connections(_ report: WeaveRouterReport) -> String {
    lines(
      report.mesh.connections.map { connection in
        let attributes = connection.attributes.filter { $0.key != "name" }
          .sorted { $0.key < $1.key }.map { "\($0.key)=\($0.value)" }.joined()
        return [
          arrow(connection.isOutbound), padded(connection.address, to: 21),
          padded(connection.state.rawValue, to: 11), report.info(of: connection),
          attributes,
        ].joined(separator: " ")
      })
  }

  /// Formats connection counts by state. States that Weave Net does not list count only towards the
  /// total.
  private static func connectionCounts(_ mesh: MeshReport) -> String {
    let states: [MeshReport.Connection.State] = [
      .established, .pending, .retrying, .failed, .connecting,
    ]
    let counts = states.compactMap { state in
      let count = mesh.connections.count { $0.state == state }
      return count == 0 ? nil : "\(count) \(state.rawValue)"
    }
    let total = "\(mesh.connections.count)"
    return counts.isEmpty ? total : "\(total) (\(counts.joined(separator: ", ")))"
  }

  private static func peerCounts(_ mesh: MeshReport) -> String {
    let connections = MeshPeerReport.all(in: mesh).flatMap(\.connections).filter { !$0.isTunnel }
    let established = connections.count { $0.established }
    let counts = [(established, "established"), (connections.count - established, "pending")]
      .filter { $0.0 > 0 }.map { "\($0.0) \($0.1)" }
    let total = "\(mesh.peers.count)"
    return counts.isEmpty
      ? total : "\(total) (with \(counts.joined(separator: ", ")) connections)"
  }
}
