// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The names that a runtime writes into a container's `/etc/hosts`, as for `extra_hosts`.
///
/// They come from the container's configuration, because the container can write to that file.
package struct ExtraHosts: Codable, Hashable, Sendable {
  /// Stands for the address of the container's host.
  package static let gateway: String = "host-gateway"
  private static let countMax: (names: Int, addresses: Int) = (64, 16)

  /// By lowercase name. The field name is persisted and replicated.
  private var entries: [String: [UnderlayAddress]] = [:]

  /// Parses `NAME[;NAME…]:ADDRESS`, and skips other lines. Returns nil if no name remains.
  ///
  /// `gateways` are the addresses that replace `gateway`.
  package init?(_ lines: [String], gateways: [String] = []) {
    for line in lines {
      guard let end = line.firstIndex(where: { $0 == ":" || $0 == "=" }) else { continue }
      let value: String = String(line[end...].dropFirst()).filter { $0 != "[" && $0 != "]" }
      let texts: [String] = value == Self.gateway ? gateways : [value]
      let addresses: [UnderlayAddress] = texts.compactMap { UnderlayAddress($0) }
      for name in line[..<end].split(separator: ";").map({ $0.lowercased() })
      where NetworkLabels.isName(name) && !addresses.isEmpty {
        guard entries[name] != nil || entries.count < Self.countMax.names else { continue }
        entries[name] = Array((self[name] + addresses).prefix(Self.countMax.addresses))
      }
    }
    if entries.isEmpty { return nil }
  }

  package var names: [String] { entries.keys.sorted() }

  package subscript(name: String) -> [UnderlayAddress] { entries[name.lowercased()] ?? [] }

  package func name(of address: UnderlayAddress) -> String? {
    entries.filter { $1.contains(address) }.keys.min()
  }

  /// Returns the addresses of the names that an entry of `weft.egress` matches.
  package func addresses(matching peer: LabelRule.Peer) -> Set<UnderlayAddress> {
    switch peer {
    case .name(let name): Set(self[name])
    case .domain(let pattern):
      Set(entries.filter { DomainPattern($0.key)?.intersection(pattern) != nil }.values.joined())
    case .any, .host, .ipv4, .ipv6: []
    }
  }
}
