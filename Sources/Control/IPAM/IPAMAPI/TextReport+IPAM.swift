// SPDX-License-Identifier: Apache-2.0

extension TextReport {
  /// `weft status ipam`: the hosts' shares, then loans, problems and pending requests. Without a
  /// header the shares are in Weave Net's format.
  package static func text(_ allocation: AllocationReport, hasHeader: Bool = false) -> String {
    var table = TextTable(columns: [
      ("HOST", .left), ("PEER NAME", .left), ("ADDRESSES", .right), ("SHARE", .right),
      ("REMARK", .left),
    ])
    for (index, share) in allocation.shares.enumerated() {
      let fraction = Double(share.count) / Double(max(1, allocation.rangeCount))
      table.append([
        share.owner.title, "\(share.owner.name)", "\(share.count)",
        "\((min(1, fraction) * 1000).rounded() / 10) %",
        index == 0
          ? "this host, \(allocation.activeCount) in use" : share.isReachable ? "" : "unreachable",
      ])
    }
    let loans: [(String, String)] = (allocation.loans ?? []).map {
      ("Lent", "\($0.count) to \($0.owner.title)\($0.isReachable ? "" : ", which is absent")")
    }
    let status: [(String, String)] =
      allocation.phase == .ready ? [] : [("Status", WeaveCompatibleRenderer.phase(allocation))]
    let rows: [(String, String)] =
      allocation.problems.map { ("Problem", $0) } + allocation.waiting.map { ("Waiting", text($0)) }
    return paragraphs(
      hasHeader ? table.text() : WeaveCompatibleRenderer.shares(allocation),
      lines(labelled(status + loans + rows)))
  }

  private static func text(_ waiting: AllocationReport.PendingRequest) -> String {
    "\(ContainerNamespace.label(waiting.holder)) for \(waiting.isClaim ? "" : "any of ")"
      + "\(waiting.wanted), \(duration(waiting.seconds)): \(waiting.reason)"
  }

  /// The IPAM lines of `weft status`, omitting the `problems` already shown.
  package static func allocation(
    _ allocation: AllocationReport?, besides problems: [String]
  ) -> [(String, String)] {
    guard let allocation else { return [] }
    let isWhole = allocation.defaultSubnet == allocation.range
    return [
      (
        "IPAM",
        "\(allocation.range), \(WeaveCompatibleRenderer.phase(allocation))"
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

  /// `weft networks`: one line for each named network.
  package static func text(networks: [NetworkReport]) -> String {
    var table = TextTable(titles: "NETWORK", "SUBNET", "STATE", "HOSTS")
    for one in networks {
      table.append([
        one.name, "\(one.subnet)", one.state.rawValue, one.hosts.joined(separator: ", "),
      ])
    }
    return table.text()
  }
}

extension WeaveCompatibleRenderer {
  /// `weave status ipam`: one line per peer that owns address space, local peer first. Empty before
  /// the initial consensus.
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

  /// The IPAM status line of `weave status`.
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

  /// Formats a percentage like C's `%04.1f`, rounding halves to even.
  private static func percentage(_ count: UInt64, of total: UInt64) -> String {
    let (whole, rest) = (min(count, total) * 1000).quotientAndRemainder(dividingBy: total)
    let isUp = rest * 2 > total || (rest * 2 == total && !whole.isMultiple(of: 2))
    let tenths = whole + (isUp ? 1 : 0)
    return (tenths < 100 ? "0" : "") + "\(tenths / 10).\(tenths % 10)"
  }
}
