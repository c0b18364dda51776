// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Tuning

/// Detects whether the host depends on an interface that DPDK would take over.
struct InterfaceUsageCheck {
  let files: SystemFiles
  /// IPv4 addresses by interface name, which procfs does not provide.
  let addresses: [String: [IPv4Address]]

  /// Why a device is in use, like `eth0 has the address 192.0.2.1`; nil if it is not.
  func of(_ device: PCIDevice) -> String? {
    guard let interfaces = device.interfaces else { return nil }
    guard !interfaces.isEmpty else { return "its interface is in another network namespace" }
    return interfaces.lazy.compactMap(of(interface:)).first
  }

  /// Returns why an interface is in use, or nil. IPv6 link-local addresses do not count.
  func of(interface name: String) -> String? {
    let directory: String = "/sys/class/net/\(name)"
    if let address = addresses[name]?.first { return "\(name) has the address \(address)" }
    if let master = files.name(behind: "\(directory)/master") {
      return "\(name) is a port of \(master)"
    }
    if let upper = files.entries(of: directory).first(where: { $0.hasPrefix("upper_") }) {
      return "\(name) carries \(upper.dropFirst("upper_".count))"
    }
    func hasEntry(in table: String) -> Bool {
      files.lines(of: table).contains { fields in
        fields.last == name && !fields[0].hasPrefix("fe80") && !fields[0].hasPrefix("ff")
      }
    }
    if hasEntry(in: "/proc/net/if_inet6") { return "\(name) has an IPv6 address" }
    let hasRoute: Bool =
      files.lines(of: "/proc/net/route").contains { $0.first == name }
      || hasEntry(in: "/proc/net/ipv6_route")
    return hasRoute ? "routes lead through \(name)" : nil
  }
}
