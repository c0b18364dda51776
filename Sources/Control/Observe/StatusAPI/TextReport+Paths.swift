// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

extension TextReport {
  private static let pathCountMax: Int = 32
  /// The problems that a firewall can cause even though all known paths are direct.
  private static let firewallProblems: [ProblemCode] = [
    .firewallBlocked, .peerPathBlocked, .hostCheckFailed, .memberAbsent,
  ]

  /// The hosts in `weft status`, the worst path first, and the ports that they need.
  static func hosts(_ status: StatusReport) -> [(String, String)] {
    guard let mesh: MeshSummaryReport = status.mesh else { return [] }
    let paths: [PeerPathReport] = worstFirst(mesh.paths ?? [])
    var texts: [String] = paths.prefix(pathCountMax).map { "\($0.peer.title): \(facts(of: $0))" }
    if paths.count > texts.count {
      texts.append("and \(paths.count - texts.count) more: see 'weft status connections'")
    }
    return [("Hosts", "\(mesh.peer.nickname): this host")] + texts.map { ("", $0) }
      + firewall(status)
  }

  /// Every peer with its address, its traffic and its path.
  static func peers(_ mesh: MeshSummaryReport?) -> TextTable {
    var table = TextTable(columns: [
      ("HOST", .left), ("ADDRESS", .left), ("RECEIVED", .right), ("SENT", .right), ("PATH", .left),
    ])
    for report in worstFirst(mesh?.paths ?? []) {
      table.append([
        report.peer.title, report.address ?? "-", report.receivedBytes.map(bytes) ?? "-",
        report.sentBytes.map(bytes) ?? "-", facts(of: report),
      ])
    }
    return table
  }

  private static func worstFirst(_ paths: [PeerPathReport]) -> [PeerPathReport] {
    let sorted: [PeerPathReport] = paths.sorted { $0.peer.nickname < $1.peer.nickname }
    let kinds: [PathReport.Kind] = [.unreachable, .tcp, .relayed, .direct]
    return kinds.flatMap { kind in sorted.filter { $0.path.kind == kind } }
  }

  static func firewall(_ status: StatusReport) -> [(String, String)] {
    guard let mesh: MeshSummaryReport = status.mesh else { return [] }
    let paths: [PeerPathReport] = mesh.paths ?? []
    let ports: String = "TCP \(mesh.port) and UDP \(mesh.port)-\(mesh.port &+ 1)"
    let isHealthy: Bool =
      !paths.isEmpty && paths.allSatisfy(\.path.hasOpenPorts)
      && !status.codedProblems.contains { firewallProblems.contains($0.code) }
    let firewall: String =
      isHealthy
      ? "no change needed; hosts connect on \(ports)" : "hosts need \(ports) to reach each other"
    return [("Firewall", firewall)]
  }

  private static func facts(of report: PeerPathReport) -> String {
    let path: PathReport = report.path
    let facts: [String?] = [
      words(for: path.kind, via: report.via), path.roundTripMilliseconds.map(milliseconds),
      path.lossPercent.flatMap { $0 < 0.5 ? nil : "\(percent($0)) loss" },
      path.mtu.map { "MTU \($0)" },
    ]
    return facts.compactMap(\.self).joined(separator: ", ") + (path.advice.map { "; \($0)" } ?? "")
  }

  private static func words(for kind: PathReport.Kind, via: PeerReference?) -> String {
    switch kind {
    case .direct: "direct"
    case .relayed: "relayed by \(via?.title ?? "another host")"
    case .tcp: "over TCP"
    case .unreachable: "no path"
    }
  }

  private static func percent(_ value: Double) -> String {
    "\(Int(exactly: value.rounded()) ?? 0) %"
  }

  /// `weft status paths`: for each host, the path in use and then the other candidates.
  package static func text(ofPaths paths: [PeerPathReport]) -> String {
    guard !paths.isEmpty else { return "No other host is known.\n" }
    var table = TextTable(columns: [
      ("HOST", .left), ("PATH", .left), ("ROUND TRIP", .right), ("LOSS", .right), ("STATE", .left),
    ])
    for report in paths.sorted(by: { $0.peer.nickname < $1.peer.nickname }) {
      let path: PathReport = report.path
      let all: [PathCandidateReport] = path.candidates ?? []
      let address: String? = all.first { $0.verdict == "chosen" }?.address
      table.append([
        report.peer.title,
        words(for: path.kind, via: report.via) + (address.map { " to \($0)" } ?? ""),
        path.roundTripMilliseconds.map(milliseconds) ?? "-", path.lossPercent.map(percent) ?? "-",
        [path.kind == .unreachable ? nil : "in use", path.advice].compactMap(\.self).joined(
          separator: "; "),
      ])
      for one in all where one.verdict != "chosen" {
        table.append([
          "", words(for: one.kind, via: one.via) + (one.address.map { " to \($0)" } ?? ""),
          one.roundTripMilliseconds.map(milliseconds) ?? "-", one.lossPercent.map(percent) ?? "-",
          verdicts[one.verdict] ?? one.verdict,
        ])
      }
    }
    return table.text()
  }

  private static let verdicts: [String: String] = [
    "silent": "does not answer",
    "narrow": "MTU not measured yet, or below 1280",
    "may_loop": "could form a loop with another host's relay",
    "excluded": "not used while either host asks for TCP",
    "lossy": "loses more packets",
    "slower": "longer round trip",
    "suspended": "has lost packets; will be tried again",
    "pending": "better; takes over if that lasts",
    "unmeasured": "not compared",
    "no_gain": "not clearly better",
  ]
}

extension PathReport {
  /// Whether a direct path works, even if frames take a better one.
  fileprivate var hasOpenPorts: Bool {
    kind == .direct || candidates?.contains { $0.kind == .direct && $0.verdict != "silent" } == true
  }
}
