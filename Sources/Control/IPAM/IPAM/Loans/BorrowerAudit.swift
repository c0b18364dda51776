// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Presence

/// Tracks which ephemeral peers are known to use only addresses that are still theirs.
struct BorrowerAudit: Sendable {
  private static let retryInterval: Duration = .seconds(1)

  /// The peers whose last statement agreed with this host's table.
  private var confirmed: Set<PeerName> = []
  /// The peers that may have lost a loan without knowing it.
  private var doubted: Set<PeerName> = []
  private var askedAt: [PeerName: Duration] = [:]

  mutating func doubt(_ peer: PeerName) {
    if confirmed.remove(peer) != nil { askedAt[peer] = nil }
    doubted.insert(peer)
  }

  mutating func confirm(_ peer: PeerName) {
    doubted.remove(peer)
    confirmed.insert(peer)
  }

  /// Returns the peers to ask for a statement now.
  mutating func takeDue(_ hosts: PresenceTable, _ view: LoanView, at now: Duration) -> [PeerName] {
    guard !confirmed.isEmpty || !doubted.isEmpty || !askedAt.isEmpty || !hosts.ephemeral.isEmpty
    else { return [] }
    confirmed = confirmed.filter(hosts.isPresent)
    doubted = doubted.filter { hosts.isPresent($0) || view.borrowers.contains($0) }
    askedAt = askedAt.filter { now - $1 < Self.retryInterval }
    let due: [PeerName] = hosts.ephemeral.filter {
      hosts.connected.contains($0) && !confirmed.contains($0) && askedAt[$0] == nil
    }.sorted()
    for peer in due { askedAt[peer] = now }
    return due
  }

  /// A borrower that is not in doubt is trusted before it answers, so that a restart or an upgrade
  /// of either daemon loses no frames.
  func unconfirmed(_ hosts: PresenceTable, _ view: LoanView) -> Set<PeerName> {
    guard !view.table.loans.isEmpty else { return [] }
    return hosts.ephemeral.filter {
      hosts.isPresent($0) && !confirmed.contains($0)
        && (doubted.contains($0) || !view.borrowers.contains($0))
    }
  }
}
