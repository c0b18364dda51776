// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI

extension TextReport {
  private static let pathCountMax: Int = 32

  /// The hosts in `weft status`, the worst path first, and the ports that they need.
  static func hosts(_ status: StatusReport) -> [(String, String)] {
    guard let mesh: MeshSummaryReport = status.mesh else { return [] }
    let paths: [PeerPathReport] = (mesh.paths ?? []).sorted { $0.peer.nickname < $1.peer.nickname }
    let kinds: [PathReport.Kind] = [.unreachable, .tcp, .relayed, .direct]
    var texts: [String] = kinds.flatMap { kind in paths.filter { $0.path.kind == kind } }
      .prefix(pathCountMax).map(line)
    if paths.count > texts.count {
      texts.append("and \(paths.count - texts.count) more: see 'weft status connections'")
    }
    let ports: String = "TCP \(mesh.port) and UDP \(mesh.port)-\(mesh.port &+ 1)"
    let isHealthy: Bool =
      !paths.isEmpty && status.problems.isEmpty && paths.allSatisfy { $0.path.kind == .direct }
    let firewall: String =
      isHealthy
      ? "no change needed; hosts connect on \(ports)" : "hosts need \(ports) to reach each other"
    return [("Hosts", "\(mesh.peer.nickname): this host")] + texts.map { ("", $0) }
      + [("Firewall", firewall)]
  }

  private static func line(of report: PeerPathReport) -> String {
    let path: PathReport = report.path
    let kind: String =
      switch path.kind {
      case .direct: "direct"
      case .relayed: "relayed by \(report.via?.title ?? "another host")"
      case .tcp: "over TCP"
      case .unreachable: "no path"
      }
    let facts: [String?] = [kind, roundTrip(of: path), path.mtu.map { "MTU \($0)" }]
    return "\(report.peer.title): " + facts.compactMap(\.self).joined(separator: ", ")
      + (path.advice.map { "; \($0)" } ?? "")
  }
}
