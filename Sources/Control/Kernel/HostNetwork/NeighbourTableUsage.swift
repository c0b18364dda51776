// SPDX-License-Identifier: Apache-2.0

/// How full one of the kernel's neighbour tables is. All network namespaces share each table.
package struct NeighbourTableUsage: Equatable, Sendable {
  /// The sysctl that limits the table.
  package let setting: String
  package let entryCount: Int
  /// How often an entry was refused since the boot.
  package let overflowCount: UInt64

  /// Returns the tables for ARP and for IPv6. Only the initial namespace shows them.
  static func read() -> [NeighbourTableUsage] {
    [("arp_cache", "ipv4"), ("ndisc_cache", "ipv6")].compactMap { file, family in
      let text: String? = try? kernelText(at: "/proc/net/stat/\(file)", limit: 1 << 20)
      return text.flatMap { Self($0, setting: "net.\(family).neigh.default.gc_thresh3") }
    }
  }

  /// Parses a file with a header and one line of hexadecimal numbers for each CPU.
  package init?(_ text: String, setting: String) {
    let lines: [[Substring]] = text.split(separator: "\n").map { $0.split(separator: " ") }
    guard let column: Int = lines.first?.firstIndex(of: "table_fulls"),
      let count = lines.last?.first.flatMap({ Int($0, radix: 16) })
    else { return nil }
    self.setting = setting
    entryCount = count
    overflowCount = lines.dropFirst().reduce(0) {
      $0 &+ (column < $1.count ? UInt64($1[column], radix: 16) ?? 0 : 0)
    }
  }
}
