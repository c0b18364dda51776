// SPDX-License-Identifier: Apache-2.0

package import Inet

extension TextReport {
  /// `weft hosts`. `versions`, which a terminal gets, adds the version and the last contact.
  package static func text(hosts: [HostReport], versions: [PeerName: String]? = nil) -> String {
    let more: [String] = versions == nil ? [] : ["VERSION", "LAST CONTACT"]
    let titles: [String] = ["HOST", "ID", "PEER NAME", "STATE", "ADDRESS", "FRAMES"] + more
    var table = TextTable(columns: (titles + ["REMARK"]).map { ($0, .left) })
    for host in hosts {
      let remarks: [String?] = [
        host.isLocal ? "this host" : nil, host.holdsRoot ? "made the root key" : nil,
        host.networks.map(summary),
        host.termSeconds.map { "ephemeral (\(duration($0)))" },
        host.isAdmitted && !host.isReachable ? "unreachable" : nil,
        host.retiresInSeconds.map { "retires in \(duration($0))" },
        host.isInSync == false ? "not in sync" : nil,
        host.requiresKeys == false ? "accepts hosts without a key" : nil,
      ]
      var cells: [String] = [
        host.nickname, host.id ?? "-", "\(host.name)",
        host.state.rawValue.replacing("_", with: " "),
        host.address ?? "-", host.protection?.replacing("_", with: "-") ?? "-",
      ]
      if let versions {
        let earlier: String = host.lastContactSeconds.map { "\(duration($0)) ago" } ?? "-"
        cells += host.isReachable ? [versions[host.name] ?? "-", "now"] : ["-", earlier]
      }
      table.append(cells + [remarks.compactMap(\.self).joined(separator: ", ")])
    }
    return table.text()
  }

  private static func summary(of networks: [LimitedHostReport.Network]) -> String {
    let entries: [String] = networks.map {
      "\($0.name) (\($0.suspended == nil ? "\($0.block)" : "suspended"))"
    }
    return entries.isEmpty ? "only relays" : "has \(entries.joined(separator: ", "))"
  }

  /// `weft limit` and `weft invite --limited`.
  package static func text(limited host: LimitedHostReport) -> String {
    guard !host.networks.isEmpty else { return "\(host.nickname) has no network, and only relays." }
    var lines: [String] = [
      "\(host.nickname) reaches the containers and services of these networks, "
        + "and reads their labels:"
    ]
    for network in host.networks {
      lines.append("  \(network.name) (\(network.subnet)), from \(network.block)")
      lines += network.imports.map { "    including the import \($0)" }
      if let reason: String = network.suspended { lines.append("    suspended: \(reason)") }
    }
    return lines.map(TextTable.printable).joined(separator: "\n")
  }

  /// `weft invite list`. `now` is Unix time in seconds.
  package static func text(invitations: [InvitationReport], now: Int) -> String {
    var table = TextTable(titles: "ID", "STATE", "FOR", "EXPIRES", "USED BY", "NOTE")
    for one in invitations {
      let expiry: String =
        one.expires.map { "in \(duration(UInt64(clamping: $0 - now)))" } ?? "never"
      let users: String =
        one.hosts.count > 4 ? "\(one.hosts.count) hosts" : one.hosts.joined(separator: ", ")
      let many: String = one.termSeconds.map { "ephemeral hosts (\(duration($0)))" } ?? "many hosts"
      table.append([
        one.id, one.stranded == true ? "stranded" : one.state,
        one.limited.map { "\($0), limited" } ?? (one.reusable ? many : "one host"),
        one.state == "open" ? expiry : "-", users.isEmpty ? "-" : users, one.note,
      ])
    }
    guard invitations.contains(where: { $0.stranded == true }) else { return table.text() }
    return table.text()
      + "A stranded token is open, but names only members that are gone or unreachable."
      + "\nUnless they return, withdraw it and make a new one.\n"
  }

  /// Says whether a mesh encrypts its frames, with the exceptions.
  package static func encryption(of mesh: MeshSummaryReport) -> String {
    guard mesh.encrypted else {
      return mesh.membership == nil ? "not encrypted" : "not encrypted to hosts without a key"
    }
    guard let subnets = mesh.trustedSubnets else { return "encrypted" }
    return "encrypted, but in clear within the trusted subnets \(subnets.joined(separator: ", "))"
  }

  /// The lines of `weft status` about members and unencrypted peers.
  package static func membership(_ mesh: MeshSummaryReport) -> [(String, String)] {
    var rows: [(String, String)] = []
    if let peers = mesh.clearPeers {
      let more: String = peers.count > 8 ? " and \(peers.count - 8) more" : ""
      let names: String = peers.prefix(8).map(\.nickname).joined(separator: ", ")
      rows.append(("In clear", "frames to \(names)\(more)"))
    }
    guard let report = mesh.membership else { return rows }
    let state: String = report.state == .member ? "" : "; this host is \(report.state.rawValue)"
    let place: String = report.membersFile ?? "cluster \(report.cluster)"
    rows.append(("Members", "\(report.members) in \(place)\(state)"))
    if let count: Int = report.ephemeral {
      let own: String? = report.termSeconds.map { "; this host has a term of \(duration($0))" }
      rows.append(("Ephemeral", "\(count) of the members\(own ?? "")"))
    }
    for host in report.limited ?? [] {
      let title: String =
        host.local
        ? "this host" : host.name == nil ? "\(host.nickname), once it joins," : host.nickname
      rows.append(("Limited", "\(title) \(summary(of: host.networks))"))
    }
    if let count = report.refusedMessages {
      rows.append(("Refused", "\(count) messages of limited hosts"))
    }
    return rows + (report.migration.map { [("To do", $0)] } ?? [])
  }
}
