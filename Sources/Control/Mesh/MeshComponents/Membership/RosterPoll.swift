// SPDX-License-Identifier: Apache-2.0

import Components
import Inet
import Membership
import Mesh
import MeshAPI
import Presence

/// The members' answers to one poll for the digests of their records.
struct RosterPoll {
  typealias Summary = (digest: [UInt8], requiresKeys: Bool)

  private var summaries: [PeerName: Summary] = [:]
  /// The members that accept ephemeral hosts.
  private var upToDate: Set<PeerName> = []

  static func answer(_ peer: PeerName, with own: Summary, _ outbox: inout EventOutbox) {
    outbox.send(.acceptsEphemeralHosts, to: .peer(peer))
    outbox.send(.summary(digest: own.digest, requiresKeys: own.requiresKeys), to: .peer(peer))
  }

  /// Returns true if this is the peer's first summary, and its records differ.
  mutating func record(_ answer: RosterMessage, from peer: PeerName, own: Summary) -> Bool {
    if case .acceptsEphemeralHosts = answer { upToDate.insert(peer) }
    guard case .summary(let digest, let requiresKeys) = answer else { return false }
    return summaries.updateValue((digest, requiresKeys), forKey: peer) == nil
      && digest != own.digest
  }

  mutating func forget(_ peers: Set<PeerName>) {
    for peer in peers { summaries[peer] = nil }
  }

  func isComplete(for roster: Roster, in presence: PresenceTable, own: Summary) -> Bool {
    presence.connected.allSatisfy {
      roster.members(named: $0).isEmpty || summaries[$0]?.digest == own.digest
    }
  }

  func added(to report: HostReport, own: Summary) -> HostReport {
    guard report.isAdmitted, let summary: Summary = report.isLocal ? own : summaries[report.name]
    else { return report }
    var host: HostReport = report
    (host.isInSync, host.requiresKeys) = (summary.digest == own.digest, summary.requiresKeys)
    host.acceptsEphemeralHosts = host.isLocal || upToDate.contains(host.name)
    return host
  }
}
