// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The names that a runtime writes into a container's `/etc/hosts`, as for `extra_hosts`.
///
/// They come from the container's configuration, because the container can write to that file.
package struct ExtraHosts: Codable, Hashable, Sendable {
  /// Stands for the address of the container's host.
  package static let gateway: String = "host-gateway"
  private static let countMax: (names: Int, addresses: Int) = (64, 8)

  /// Addresses or `gateway`, by lowercase name. The field name is persisted and replicated.
  private var entries: [String: [String]] = [:]

  /// Parses `NAME[;NAME…]:ADDRESS`, and skips other lines. Returns nil if no name remains.
  ///
  /// `gateways` replace `gateway`. If nil, it means the host's address in the container's subnet.
  package init?(_ lines: [String], gateways: [UnderlayAddress]? = nil) {
    for line in lines {
      guard let end = line.firstIndex(where: { $0 == ":" || $0 == "=" }) else { continue }
      let value: String = String(line[end...].dropFirst()).filter { $0 != "[" && $0 != "]" }
      let addresses: [String] =
        value == Self.gateway
        ? gateways?.map(\.description) ?? [value] : UnderlayAddress(value).map { ["\($0)"] } ?? []
      for name in line[..<end].split(separator: ";").map({ $0.lowercased() })
      where NetworkLabels.isName(name) && !addresses.isEmpty {
        guard entries[name] != nil || entries.count < Self.countMax.names else { continue }
        entries[name] = Array(
          (entries[name, default: []] + addresses).prefix(Self.countMax.addresses))
      }
    }
    if entries.isEmpty { return nil }
  }

  package var names: [String] { entries.keys.sorted() }

  /// `gateways` are the addresses of the container's host in the container's subnets.
  package func addresses(of name: String, gateways: [IPv4Address]) -> [UnderlayAddress] {
    (entries[name] ?? []).flatMap { (text: String) -> [UnderlayAddress] in
      UnderlayAddress(text).map { [$0] } ?? gateways.map { UnderlayAddress($0) }
    }
  }

  /// Returns the names that an entry of `weft.egress` matches.
  package func names(matching peer: LabelRule.Peer) -> [String] {
    switch peer {
    case .name(let name): entries[name] == nil ? [] : [name]
    case .domain(let pattern): names.filter { DomainPattern($0)?.intersection(pattern) != nil }
    case .any, .ipv4, .ipv6: []
    }
  }
}
