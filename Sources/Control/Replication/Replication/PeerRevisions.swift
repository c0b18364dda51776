// SPDX-License-Identifier: Apache-2.0

import Inet

/// Remembers which peers run Weft before 0.6.0, also after they have withdrawn their host records.
struct PeerRevisions {
  /// This version's `HostRecord.revision`.
  static let current: Int = 2
  /// A broadcast may not reach a peer in its first seconds.
  private static let requestSeconds: Int = 5

  /// The UID of each outdated daemon.
  private var outdated: [PeerName: UInt64] = [:]
  private var asked: Set<UInt64> = []
  private var requestSecondsLeft: Int = 0

  mutating func update(from records: [PeerName: HostRecord], uids: [PeerName: UInt64]) {
    outdated = uids.filter { peer, uid in
      guard let record = records[peer], record.differenceReader ?? uid == uid else {
        return outdated[peer] == uid
      }
      return record.revision == nil
    }
  }

  func outdatedPeers(among uids: [PeerName: UInt64]) -> [PeerName] {
    Array(outdated.filter { uids[$0] == $1 }.keys)
  }

  /// Call each second while revisions matter. Returns whether to ask the peers for their records.
  mutating func needsRecords(of uids: [PeerName: UInt64]) -> Bool {
    let isKnown: Bool = asked.isSuperset(of: uids.values)
    if !isKnown { asked = Set(uids.values) }
    requestSecondsLeft = isKnown ? max(0, requestSecondsLeft - 1) : Self.requestSeconds
    return requestSecondsLeft > 0
  }
}
