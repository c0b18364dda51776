// SPDX-License-Identifier: Apache-2.0

import Inet

/// Numbers that follow from the others.
extension AllocationReport {
  /// How many addresses the range has.
  package var rangeCount: UInt64 { 1 << UInt64(32 - range.length) }

  /// How many addresses this host can give out without asking anybody.
  package var freeCount: UInt64 {
    let own = shares.first?.count ?? 0
    return own - min(own, UInt64(clamping: activeCount))
  }

  /// How many addresses belong to hosts that are not there.
  package var unreachableCount: UInt64 {
    shares.filter { !$0.isReachable }.reduce(0) { $0 &+ $1.count }
  }
}
