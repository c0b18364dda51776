// SPDX-License-Identifier: Apache-2.0

import Inet
import Reports

extension AllocationReport {
  /// The part `IPAM` of Weave's report.
  var weaveReport: OrderedJSON {
    .object([
      ("Paxos", election), ("Range", .text("\(range)")), ("RangeNumIPs", .counter(rangeCount)),
      ("ActiveIPs", .integer(activeCount)), ("DefaultSubnet", .text("\(defaultSubnet)")),
      ("Entries", .unstartedList(parts.map(\.weaveReport))),
      (
        "PendingClaims",
        .unstartedList(
          waiting.filter(\.isClaim).map { claim in
            .object([("Ident", .text(claim.holder)), ("CIDR", claim.wanted.weaveReport)])
          })
      ),
      (
        "PendingAllocates",
        .unstartedList(
          waiting.filter { !$0.isClaim }.map { .text("\($0.holder) \($0.wanted)") })
      ),
    ])
  }

  /// Null unless hosts are about to agree.
  private var election: OrderedJSON {
    guard phase == .electing || phase == .priming else { return .null }
    return .object([
      ("Elector", .boolean(phase == .electing)), ("KnownNodes", .integer(consensus?.known ?? 0)),
      ("Quorum", .integer(consensus?.quorum ?? 0)),
    ])
  }
}

extension AllocationReport.Part {
  fileprivate var weaveReport: OrderedJSON {
    .object([
      ("Token", .text("\(first)")), ("Size", .counter(size)), ("Peer", .text("\(owner.name)")),
      ("Nickname", .text(owner.nickname)), ("IsKnownPeer", .boolean(isReachable)),
      ("Version", .integer(Int(version))),
    ])
  }
}

extension IPv4Prefix {
  fileprivate var weaveReport: OrderedJSON {
    .object([("Addr", .text("\(address)")), ("PrefixLen", .integer(Int(length)))])
  }
}
