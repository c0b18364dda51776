// SPDX-License-Identifier: Apache-2.0

package import Inet

/// Names for terminals.
extension TextReport {
  /// `weft status dns`: the names as Weave prints them, and below them what is wrong.
  package static func text(_ names: NamesReport) -> String {
    var table = TextTable([.right, .left], separator: " ")
    if !names.isComplete { table.append(["Status:", "waits for the names of other hosts"]) }
    for problem in names.problems { table.append(["Problem:", problem]) }
    let (entries, rest) = (WeaveText.names(names), lines(table.lines()))
    return entries + (entries.isEmpty || rest.isEmpty ? "" : "\n") + rest
  }

  /// `weft dns-args`: what `docker run` needs to have a container ask us; nothing if nobody answers
  /// at an address that containers reach.
  package static func resolverArguments(_ names: NamesReport) -> String {
    (names.addresses.first { $0.isContainersServer } ?? names.resolver).map {
      "--dns=\($0) --dns-search=\(names.domain)"
    } ?? ""
  }

  /// The lines about names in `weft status`.
  static func names(_ names: NamesReport?) -> [(String, String)] {
    guard let names else { return [] }
    let servers = names.allServers.joined(separator: ", ")
    let places: [IPv4Address] = [names.resolver].compactMap(\.self) + names.addresses
    return [
      ("Names", "\(names.count) in \(names.domain), \(names.ownCount) of them here"),
      (
        "",
        places.isEmpty
          ? "answered nowhere; `weft expose` gives this host an address that containers ask"
          : "answered at \(places.map(\.description).joined(separator: ", "))"
            + (servers.isEmpty ? "" : ", others asked of \(servers)")
      ), ("", ""),
    ]
  }
}

extension NamesReport {
  /// Whether there is an address at which containers can ask.
  package var hasContainersServer: Bool { !containersServers.isEmpty }

  /// What the resolv.conf of a container on the overlay is to name.
  package var containersServers: [IPv4Address] {
    resolver.map { [$0] } ?? addresses.filter(\.isContainersServer)
  }
}

extension IPv4Address {
  /// Whether a container can ask at the address: it is not one of the loopback.
  package var isContainersServer: Bool { bits >> 24 != 127 && bits != 0 }
}

/// Names as Weave prints them.
extension WeaveText {
  /// `status dns`: a line for each name, with its container, and the host that it is on.
  package static func names(_ names: NamesReport) -> String {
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
