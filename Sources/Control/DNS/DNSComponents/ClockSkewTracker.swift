// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import DNS
internal import Inet

/// Tracks the neighbours whose DNS records are rejected because of clock skew.
///
/// While the skew lasts, digests differ and each pull renews the entry. No message signals
/// recovery, so entries expire unless renewed.
struct ClockSkewTracker {
  /// Each peer's error, and whether the error has recurred in the current minute.
  private var entries: [PeerName: (problem: String, isRenewed: Bool)] = [:]

  var problems: [Problem] {
    entries.sorted { $0.key < $1.key }.map(\.value.problem).coded(.clockSkew)
  }

  /// Returns true if the peer was not already listed.
  mutating func record(_ error: NameRegistryError, of peer: PeerName) -> Bool {
    entries.updateValue(("\(peer): \(error)", true), forKey: peer) == nil
  }

  mutating func forget(_ peer: PeerName) { entries[peer] = nil }

  /// Expires entries not renewed since the last call. Must be called every minute.
  mutating func age() {
    entries = entries.filter(\.value.isRenewed).mapValues { ($0.problem, false) }
  }
}
