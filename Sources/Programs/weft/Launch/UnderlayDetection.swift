// SPDX-License-Identifier: Apache-2.0

import Inet

/// Selects the underlay interface from the routing table.
enum UnderlayDetection {
  /// Name prefixes of local container and VM bridges.
  private static let inner: [String] = ["weft", "weave", "docker", "br-", "cni", "podman", "virbr"]

  /// Returns the interface of the route to one of `hosts`, else of the default route, else the only
  /// candidate. If the choice is ambiguous, returns nil and warns unless `isQuiet`.
  static func interface(towards hosts: [String], isQuiet: Bool = false) -> String? {
    let own = HostNetworkQueries.addresses().filter { !["lo", "weft0"].contains($0.interface) }
    for host in hosts {
      let source = HostNetworkQueries.source(towards: host)
      if let found = own.first(where: { $0.address == source }) { return found.interface }
    }
    // On an IPv6-only network, the IPv4 default route may lead to a translator.
    let defaults: [String] = [ofDefaultRoute(), ofDefaultRouteOfIPv6()].compactMap(\.self)
    let routable: [String] = own.filter { !$0.address.isAuxiliary }.map(\.interface)
    if let name = defaults.first(where: routable.contains) ?? defaults.first { return name }
    let outer = own.filter { one in !inner.contains { one.interface.hasPrefix($0) } }
    let ipv4 = outer.filter { !$0.address.isIPv6 && !$0.address.isAuxiliary }
    let names = Set((ipv4.isEmpty ? outer : ipv4).map(\.interface))
    if names.count == 1 { return names.first }
    if isQuiet { return nil }
    StandardError.write(
      "weft: cannot determine the underlay interface from the routes, so kernel sockets are used; "
        + "set --interface for better performance")
    return nil
  }

  private static func ofDefaultRouteOfIPv6() -> String? {
    // Field 2 is the prefix length, and field 6 the metric as eight hex digits.
    let lines: [Substring] = FileIO.text("/proc/net/ipv6_route").split(separator: "\n")
    let routes: [[Substring]] = lines.map { $0.split(separator: " ") }
    let defaults: [[Substring]] = routes.filter { $0.count > 9 && $0[1] == "00" && $0[9] != "lo" }
    return defaults.min { $0[5] < $1[5] }.map { String($0[9]) }
  }

  private static func ofDefaultRoute() -> String? {
    var best: (name: String, metric: Int)?
    for line in FileIO.text("/proc/net/route").split(separator: "\n") {
      let fields: [Substring] = line.split(separator: "\t")
      guard fields.count > 7, let metric = Int(fields[6]) else { continue }
      let (name, mask) = (String(fields[0]), String(fields[7]))
      guard mask == "00000000", name != "*" else { continue }
      if metric < best?.metric ?? .max { best = (name, metric) }
    }
    return best?.name
  }
}
