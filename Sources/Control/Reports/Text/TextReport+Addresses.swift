// SPDX-License-Identifier: Apache-2.0

package import Inet

/// Addresses for terminals.
extension TextReport {
  /// `weft status ipam`: what Weave prints, and below it what is wrong and who waits.
  package static func text(_ allocation: AllocationReport) -> String {
    var table = TextTable([.right, .left], separator: " ")
    if allocation.phase != .ready { table.append(["Status:", WeaveText.phase(allocation)]) }
    for problem in allocation.problems { table.append(["Problem:", problem]) }
    for waiting in allocation.waiting { table.append(["Waiting:", text(waiting)]) }
    let (shares, rest) = (WeaveText.shares(allocation), lines(table.lines()))
    return shares + (shares.isEmpty || rest.isEmpty ? "" : "\n") + rest
  }

  /// Addresses without their prefix length, on one line; nothing if there are none.
  package static func line(of addresses: [IPv4Prefix]) -> String {
    addresses.isEmpty
      ? "" : addresses.map(\.address.description).joined(separator: " ") + "\n"
  }

  private static func text(_ waiting: AllocationReport.Waiting) -> String {
    "\(ContainerNamespace.label(waiting.holder)) for \(waiting.isClaim ? "" : "any of ")"
      + "\(waiting.wanted), \(duration(waiting.seconds)): \(waiting.reason)"
  }

  /// The lines about addresses in `weft status`, without the problems that stand there anyway.
  static func allocation(
    _ allocation: AllocationReport?, besides problems: [String]
  ) -> [(String, String)] {
    guard let allocation else { return [] }
    let isWhole = allocation.defaultSubnet == allocation.range
    return [
      (
        "IPAM",
        "\(allocation.range), \(WeaveText.phase(allocation))"
          + (isWhole ? "" : ", default subnet \(allocation.defaultSubnet)")
          + (allocation.ipv6Prefix.map { ", IPv6 in \($0)" } ?? "")
      ),
      (
        "",
        "\(allocation.activeCount) in use and \(allocation.freeCount) free here, "
          + "\(allocation.unreachableCount) unreachable, \(allocation.waiting.count) waiting"
      ),
    ] + allocation.problems.filter { !problems.contains($0) }.map { ("Problem", $0) } + [("", "")]
  }
}
