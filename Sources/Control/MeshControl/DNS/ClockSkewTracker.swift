// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import Inet

/// Neighbours whose names are not taken, as their clocks are too far from ours.
///
/// While a clock is wrong the digests differ, and each pull renews the entry. Once it is right they
/// may agree without a further message, so an entry that is not renewed goes.
struct ClockSkewTracker {
  private var entries: [PeerName: (problem: String, isRenewed: Bool)] = [:]

  /// A sentence for each.
  var problems: [String] { entries.sorted { $0.key < $1.key }.map(\.value.problem) }

  /// Returns whether that is news.
  mutating func record(_ error: NameError, of peer: PeerName) -> Bool {
    entries.updateValue(("\(peer): \(error)", true), forKey: peer) == nil
  }

  mutating func forget(_ peer: PeerName) { entries[peer] = nil }

  /// Due each minute.
  mutating func age() {
    entries = entries.filter(\.value.isRenewed).mapValues { ($0.problem, false) }
  }
}
