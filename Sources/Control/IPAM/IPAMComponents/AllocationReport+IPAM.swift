// SPDX-License-Identifier: Apache-2.0

internal import IPAM
internal import IPAMAPI
internal import Inet

extension AllocationReport {
  init(_ report: AllocatorStatus) {
    self.init(
      phase: Phase(report.phase), range: report.range, defaultSubnet: report.defaultSubnet,
      consensus: report.consensus.map { Consensus(known: $0.knownCount, quorum: $0.quorum) },
      parts: report.entries.map { OwnedRange($0) },
      shares: report.shares.map { PeerTotal($0) },
      activeCount: report.activeCount,
      waiting: report.waiting.map { waiting in
        PendingRequest(
          holder: "\(waiting.holder)", wanted: waiting.wanted, isClaim: waiting.isClaim,
          seconds: UInt64(clamping: waiting.time.components.seconds), reason: waiting.explanation)
      })
    if !report.loans.isEmpty {
      (loans, lentCount) = (report.loans.map { PeerTotal($0) }, report.lentCount)
    }
    add(report.conflicts.coded(.rangeOwnership) + report.shortages.coded(.addressesStranded))
  }
}

extension AllocationReport.PeerTotal {
  fileprivate init(_ share: AllocatorStatus.PeerTotal) {
    self.init(
      owner: PeerReference(name: share.peer, nickname: share.nickname), count: share.count,
      isReachable: share.isReachable,
      goneSeconds: share.goneFor.map { UInt64(clamping: $0.components.seconds) })
  }
}

extension AllocationReport.OwnedRange {
  fileprivate init(_ entry: AllocatorStatus.Entry) {
    self.init(
      first: IPv4Address(bits: entry.range.start), size: UInt64(entry.range.count),
      owner: PeerReference(name: entry.peer, nickname: entry.nickname),
      isReachable: entry.isReachable, version: entry.version)
  }
}

extension AllocationReport.Phase {
  fileprivate init(_ phase: AllocatorStatus.Phase) {
    self =
      switch phase {
      case .idle: .idle
      case .electing: .electing
      case .priming: .priming
      case .ready: .ready
      case .left: .left
      }
  }
}
