// SPDX-License-Identifier: Apache-2.0

import Inet

extension TextReport {
  /// `weft status dns`: the records, followed by problems. Without a header the records are in
  /// Weave Net's format.
  package static func text(_ names: DNSStatusReport, hasHeader: Bool = false) -> String {
    var table = TextTable(titles: "NAME", "ADDRESS", "CONTAINER", "HOST")
    for entry in hasHeader ? names.entries ?? [] : [] {
      let container = String(ContainerNamespace.label(entry.container).prefix(12))
      table.append([names.shortName(of: entry), "\(entry.address)", container, entry.origin.title])
    }
    let status: [(String, String)] =
      names.isComplete ? [] : [("Status", "waiting for DNS records from other hosts")]
    return paragraphs(
      hasHeader ? table.text() : WeaveCompatibleRenderer.names(names),
      lines(labelled(status + names.problems.map { ("Problem", $0) })))
  }

  /// `weft dns-args`: the `docker run` flags for Weft's resolver; empty if containers cannot reach
  /// it.
  package static func resolverArguments(_ names: DNSStatusReport) -> String {
    (names.addresses.first { $0.isReachableFromContainers } ?? names.resolver).map {
      "--dns=\($0) --dns-search=\(names.domain)"
    } ?? ""
  }

  /// The DNS lines of `weft status`.
  package static func names(_ names: DNSStatusReport?) -> [(String, String)] {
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

extension WeaveCompatibleRenderer {
  /// `weave status dns`: one line per record, with its address, container and peer.
  package static func names(_ names: DNSStatusReport) -> String {
    lines(
      (names.entries ?? []).map { entry in
        let name: String = names.shortName(of: entry)
        let container = String(ContainerNamespace.label(entry.container).prefix(12))
        let blanks = String(repeating: " ", count: 12 - container.count)
        return "\(padded(name, to: 12)) \(padded("\(entry.address)", to: 15)) "
          + "\(blanks)\(container) \(entry.origin.name)"
      })
  }
}

extension DNSStatusReport {
  fileprivate func shortName(of entry: DNSEntryReport) -> String {
    let isWithin: Bool = entry.hostname.lowercased().hasSuffix(".\(domain.lowercased())")
    return isWithin ? String(entry.hostname.dropLast(domain.count + 1)) : entry.hostname
  }
}
