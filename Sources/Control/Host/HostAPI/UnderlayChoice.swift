// SPDX-License-Identifier: Apache-2.0

package import Inet

/// Selects the underlay interface from the routing table, for `weft` and for `interface = "auto"`.
package struct UnderlayChoice {
  /// Name prefixes of local container and VM bridges.
  private static let inner: [String] = ["weft", "weave", "docker", "br-", "cni", "podman", "virbr"]

  private let own: [(interface: String, address: UnderlayAddress)]
  private let read: (String) -> String

  /// Takes the addresses of the interfaces that are up, and a reader of files in /proc.
  package init(
    addresses: [(interface: String, address: UnderlayAddress)], read: @escaping (String) -> String
  ) {
    own = addresses.filter { !["lo", "weft0"].contains($0.interface) }
    self.read = read
  }

  /// Returns the interface of the route to one of `hosts`, else of the default route, else the only
  /// candidate. `source` returns the source address of the route to a host.
  package func interface(towards hosts: [String], source: (String) -> UnderlayAddress?) -> String? {
    for host in hosts {
      let address: UnderlayAddress? = source(host)
      if let found = own.first(where: { $0.address == address }) { return found.interface }
    }
    // On an IPv6-only network, the IPv4 default route may lead to a translator.
    let defaults: [String] = [ofDefaultRoute(), ofDefaultRouteOfIPv6()].compactMap(\.self)
    let routable: [String] = own.filter { !$0.address.isAuxiliary }.map(\.interface)
    if let name = defaults.first(where: routable.contains) ?? defaults.first { return name }
    let outer = own.filter { one in !Self.inner.contains { one.interface.hasPrefix($0) } }
    let ipv4 = outer.filter { !$0.address.isIPv6 && !$0.address.isAuxiliary }
    let names = Set((ipv4.isEmpty ? outer : ipv4).map(\.interface))
    return names.count == 1 ? names.first : nil
  }

  private func ofDefaultRouteOfIPv6() -> String? {
    // Field 2 is the prefix length, and field 6 the metric as eight hex digits.
    let lines: [Substring] = read("/proc/net/ipv6_route").split(separator: "\n")
    let routes: [[Substring]] = lines.map { $0.split(separator: " ") }
    let defaults: [[Substring]] = routes.filter { $0.count > 9 && $0[1] == "00" && $0[9] != "lo" }
    return defaults.min { $0[5] < $1[5] }.map { String($0[9]) }
  }

  private func ofDefaultRoute() -> String? {
    var best: (name: String, metric: Int)?
    for line in read("/proc/net/route").split(separator: "\n") {
      let fields: [Substring] = line.split(separator: "\t")
      guard fields.count > 7, let metric = Int(fields[6]) else { continue }
      let (name, mask) = (String(fields[0]), String(fields[7]))
      guard mask == "00000000", name != "*" else { continue }
      if metric < best?.metric ?? .max { best = (name, metric) }
    }
    return best?.name
  }
}
