// SPDX-License-Identifier: Apache-2.0

package import APICore
import Inet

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
    let domain = ".\(names.domain)"
    return lines(
      (names.entries ?? []).map { entry in
        let isWithin = entry.hostname.lowercased().hasSuffix(domain.lowercased())
        let name = isWithin ? String(entry.hostname.dropLast(domain.count)) : entry.hostname
        let container = String(ContainerNamespace.label(entry.container).prefix(12))
        let blanks = String(repeating: " ", count: 12 - container.count)
        return "\(padded(name, to: 12)) \(padded("\(entry.address)", to: 15)) "
          + "\(blanks)\(container) \(entry.origin.name)"
      })
  }
}
