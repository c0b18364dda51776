// SPDX-License-Identifier: Apache-2.0

import Inet
import Reports

/// What `weft launch` says if the default range overlaps a route of the host.
///
/// weftd runs all the same, for addresses that are typed. A range that was chosen is refused.
enum RangeOverlap {
  /// Ranges that clouds, and the defaults of Docker and podman, leave free most often.
  private static let others: [IPv4Prefix] = ["10.48.0.0/12", "172.30.0.0/16", "100.96.0.0/12"]
    .compactMap { IPv4Prefix($0) }

  /// Says on standard error how to mend it; false if there is nothing to say.
  static func warn(of allocation: AllocationReport?) -> Bool {
    guard let allocation, allocation.phase == .off else { return false }
    let taken: [IPv4Prefix] = routes()
    let free: IPv4Prefix? = others.first { range in
      !taken.contains { $0.contains(range.network) || range.contains($0.network) }
    }
    StandardError.write(
      "weft: WARNING: the default range \(allocation.range) overlaps a route of this host, so "
        + "containers get no addresses. Run 'weft stop', and launch all hosts with an unused "
        + "range, like --ipalloc-range \(free?.description ?? "NETWORK/LENGTH")")
    return true
  }

  /// Those of the main table but the default one; proc(5) prints them in the host's byte order.
  private static func routes() -> [IPv4Prefix] {
    WholeFile.text("/proc/net/route").split(separator: "\n").compactMap { line in
      let fields: [Substring] = line.split(separator: "\t")
      guard fields.count > 7, let network = UInt32(fields[1], radix: 16),
        let mask = UInt32(fields[7], radix: 16), mask != 0
      else { return nil }
      return IPv4Prefix(IPv4Address(bits: network.bigEndian), length: mask.nonzeroBitCount)
    }
  }
}
