// SPDX-License-Identifier: Apache-2.0

package import Inet
package import Reports

extension TextReport {
  /// `weft status connections`: how each peer is reached, or why it is not.
  package static func text(_ connections: [ConnectionReport]) -> String {
    var table = TextTable(columns: [
      ("", .left), ("ADDRESS", .left), ("STATE", .left), ("OVERLAY", .left), ("ENCRYPTED", .left),
      ("KEY AGE", .right), ("MTU", .right), ("PEER", .left), ("REMARK", .left),
    ])
    for connection in connections {
      let arrow =
        switch connection.direction {
        case .inbound: "<-"
        case .outbound: "->"
        case nil: ""
        }
      table.append([
        arrow, connection.address ?? "-", connection.state.rawValue, connection.overlay ?? "-",
        encryption(connection),
        connection.security.map { duration(UInt64(clamping: $0.keyAgeSeconds)) } ?? "-",
        (connection.mtu ?? connection.path?.mtu).map { "\($0)" } ?? "-",
        connection.peer.map(label) ?? "-",
        remark(connection),
      ])
      if let refusals = refusals(connection.security) {
        table.append(Array(repeating: "", count: table.columnCount - 1) + [refusals])
      }
    }
    return lines(table.lines())
  }

  /// Returns the protection of a relayed path, the cipher suite of a direct one or, until that is
  /// up, whether it will be encrypted.
  private static func encryption(_ connection: ConnectionReport) -> String {
    if connection.via != nil, let protection = connection.protection {
      return protection == "clear" ? "no" : protection.replacing("_", with: "-")
    }
    return connection.security?.suite ?? connection.encrypted.map { $0 ? "yes" : "no" } ?? "-"
  }

  /// Formats the authentication and replay failure counts; nil if both are zero.
  private static func refusals(_ security: EncryptionReport?) -> String? {
    guard let refused = security?.refused, refused.total > 0 else { return nil }
    return "refused \(refused.notAuthentic) not authentic, \(refused.replayed) replayed"
  }

  private static func label(_ peer: PeerReference) -> String { "\(peer.name)(\(peer.nickname))" }

  private static func remark(_ connection: ConnectionReport) -> String {
    var parts: [String] = []
    if let via = connection.via { parts.append("via \(label(via))") }
    if !connection.problem.isEmpty { parts.append(connection.problem) }
    if !connection.overlayReason.isEmpty { parts.append(connection.overlayReason) }
    if connection.underlay == "kernel" { parts.append("carried by the kernel") }
    if !connection.underlayReason.isEmpty {
      let way = connection.underlay == "segments" ? "the workers" : "the kernel's sockets"
      parts.append("by \(way): \(connection.underlayReason)")
    }
    if let time = connection.path.flatMap(roundTrip) { parts.append("round trip \(time)") }
    if let advice = connection.path?.advice { parts.append(advice) }
    if let seconds = connection.retrySeconds { parts.append("retry in \(duration(seconds))") }
    return parts.joined(separator: "; ")
  }

  /// The mesh's lines in `weft status`.
  static func mesh(_ mesh: MeshSummaryReport?) -> [(String, String)] {
    guard let mesh else { return [] }
    let counts = mesh.connections.sorted { $0.key < $1.key }.map { "\($0.value) \($0.key)" }
    return [
      (
        "Mesh",
        "\(label(mesh.peer)), TCP and UDP port \(mesh.port), "
          + encryption(of: mesh)
      ),
      (
        "Peers",
        "\(mesh.peers), connections: " + (counts.isEmpty ? "none" : counts.joined(separator: ", "))
      ),
    ] + membership(mesh) + [("", "")]
  }
}

extension TextReport {
  /// `weft status ipam`: Weave Net's output, followed by problems and pending requests.
  package static func text(_ allocation: AllocationReport) -> String {
    var table = TextTable([.right, .left], separator: " ")
    if allocation.phase != .ready {
      table.append(["Status:", WeaveCompatibleRenderer.phase(allocation)])
    }
    for problem in allocation.problems { table.append(["Problem:", problem]) }
    for waiting in allocation.waiting { table.append(["Waiting:", text(waiting)]) }
    let (shares, rest) = (WeaveCompatibleRenderer.shares(allocation), lines(table.lines()))
    return shares + (shares.isEmpty || rest.isEmpty ? "" : "\n") + rest
  }

  /// Addresses without their prefix length, on one line; nothing if there are none.
  package static func line(of addresses: [IPv4Prefix], ipv6: ContainerIPv6Prefix? = nil) -> String {
    let words: [String] =
      addresses.map(\.address.description)
      + addresses.compactMap { ipv6?.address(of: $0.address).description }
    return words.isEmpty ? "" : words.joined(separator: " ") + "\n"
  }

  private static func text(_ waiting: AllocationReport.PendingRequest) -> String {
    "\(ContainerNamespace.label(waiting.holder)) for \(waiting.isClaim ? "" : "any of ")"
      + "\(waiting.wanted), \(duration(waiting.seconds)): \(waiting.reason)"
  }

  /// The IPAM lines of `weft status`, omitting the `problems` already shown.
  static func allocation(
    _ allocation: AllocationReport?, besides problems: [String]
  ) -> [(String, String)] {
    guard let allocation else { return [] }
    let isWhole = allocation.defaultSubnet == allocation.range
    return [
      (
        "IPAM",
        "\(allocation.range), \(WeaveCompatibleRenderer.phase(allocation))"
          + (isWhole ? "" : ", default subnet \(allocation.defaultSubnet)")
          + (allocation.ipv6Prefix.map { ", IPv6 in \($0)" } ?? "")
      ),
      (
        "",
        "\(allocation.activeCount) in use and \(allocation.freeCount) free here, "
          + "\(allocation.unreachableCount) unreachable, \(allocation.waiting.count) waiting"
      ),
    ] + allocation.problems.filter { !problems.contains($0) }.map { ("Problem", $0) } + [("", "")]
  }
}

extension TextReport {
  /// `weft status dns`: the records in Weave Net's format, followed by problems.
  package static func text(_ names: DNSStatusReport) -> String {
    var table = TextTable([.right, .left], separator: " ")
    if !names.isComplete { table.append(["Status:", "waiting for DNS records from other hosts"]) }
    for problem in names.problems { table.append(["Problem:", problem]) }
    let (entries, rest) = (WeaveCompatibleRenderer.names(names), lines(table.lines()))
    return entries + (entries.isEmpty || rest.isEmpty ? "" : "\n") + rest
  }

  /// `weft dns-args`: the `docker run` flags for Weft's resolver; empty if containers cannot reach
  /// it.
  package static func resolverArguments(_ names: DNSStatusReport) -> String {
    (names.addresses.first { $0.isReachableFromContainers } ?? names.resolver).map {
      "--dns=\($0) --dns-search=\(names.domain)"
    } ?? ""
  }

  /// The DNS lines of `weft status`.
  static func names(_ names: DNSStatusReport?) -> [(String, String)] {
    guard let names else { return [] }
    let servers = names.allServers.joined(separator: ", ")
    let places: [IPv4Address] = [names.resolver].compactMap(\.self) + names.addresses
    return [
      ("Names", "\(names.count) in \(names.domain), \(names.ownCount) of them here"),
      (
        "",
        places.isEmpty
          ? "not listening; run `weft expose` to give containers a DNS address"
          : "answered at \(places.map(\.description).joined(separator: ", "))"
            + (servers.isEmpty ? "" : ", upstream \(servers)")
      ), ("", ""),
    ]
  }
}
