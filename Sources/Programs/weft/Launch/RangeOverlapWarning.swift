// SPDX-License-Identifier: Apache-2.0

import IPAMAPI
import Inet

/// Warns if the default allocation range overlaps a host route.
///
/// weftd still runs, with static addresses only. An explicitly configured range that overlaps is an
/// error instead.
enum RangeOverlapWarning {
  /// Alternative ranges that rarely conflict with cloud, Docker or Podman defaults.
  private static let others: [IPv4Prefix] = ["10.48.0.0/12", "172.30.0.0/16", "100.96.0.0/12"]
    .compactMap { IPv4Prefix($0) }

  /// Prints the warning if it applies, and returns whether it did.
  static func warn(of allocation: AllocationReport?) -> Bool {
    guard let allocation, allocation.phase == .off,
      allocation.codedProblems.contains(where: { $0.code == .rangeOverlapsRoute })
    else { return false }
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

  /// Returns the main table's non-default routes. /proc prints addresses in host byte order.
  private static func routes() -> [IPv4Prefix] {
    FileIO.text("/proc/net/route").split(separator: "\n").compactMap { line in
      let fields: [Substring] = line.split(separator: "\t")
      guard fields.count > 7, let network = UInt32(fields[1], radix: 16),
        let mask = UInt32(fields[7], radix: 16), mask != 0
      else { return nil }
      return IPv4Prefix(IPv4Address(bits: network.bigEndian), length: mask.nonzeroBitCount)
    }
  }
}
