// SPDX-License-Identifier: Apache-2.0

import Inet

/// Addresses as Weave prints them.
extension WeaveText {
  /// `status ipam`: a line for each host with addresses to give, this one first; nothing until the
  /// range is divided.
  package static func shares(_ allocation: AllocationReport) -> String {
    lines(
      allocation.shares.enumerated().map { index, share in
        let name = padded("\(share.owner.name)(\(share.owner.nickname))", to: 37)
        let count = "\(share.count)"
        let blanks = String(repeating: " ", count: max(0, 8 - count.count))
        let part = percentage(share.count, of: allocation.rangeCount)
        let remark =
          index == 0
          ? "(\(allocation.activeCount) active)" : share.isReachable ? "" : "- unreachable!"
        return "\(name) \(blanks)\(count) IPs (\(part)% of total) \(remark)"
      })
  }

  /// How far the range is divided, as in `status`.
  package static func phase(_ allocation: AllocationReport) -> String {
    switch allocation.phase {
    case .idle, .priming, .left, .off: return allocation.phase.rawValue
    case .electing:
      let consensus = allocation.consensus
      return "awaiting consensus (quorum: \(consensus?.quorum ?? 0), "
        + "known: \(consensus?.known ?? 0))"
    case .ready:
      if !allocation.shares.contains(where: { $0.isReachable && $0.count > 0 }) {
        return "all IP ranges owned by unreachable peers - use 'rmpeer' if they are dead"
      }
      return allocation.waiting.contains { !$0.isClaim }
        ? "waiting for IP(s) to become available" : "ready"
    }
  }

  /// One decimal and at least four characters, like `06.2`; halves go to the even digit, as in C.
  private static func percentage(_ count: UInt64, of total: UInt64) -> String {
    let (whole, rest) = (min(count, total) * 1000).quotientAndRemainder(dividingBy: total)
    let isUp = rest * 2 > total || (rest * 2 == total && !whole.isMultiple(of: 2))
    let tenths = whole + (isUp ? 1 : 0)
    return (tenths < 100 ? "0" : "") + "\(tenths / 10).\(tenths % 10)"
  }
}
