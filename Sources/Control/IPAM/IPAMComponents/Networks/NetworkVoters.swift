// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import Inet
internal import Presence

/// Decides whose network claims count, and which hosts are a majority.
struct NetworkVoters {
  let localPeer: PeerName
  /// Returns a peer's name for messages.
  let title: (PeerName) -> String
  /// Returns the peers that could obtain addresses, whether or not they own any.
  let recentPeers: () -> Set<PeerName>
  /// Returns whether an unreachable peer has left or was removed.
  let hasDeparted: (PeerName) -> Bool
  var presence = PresenceTable()
  /// Whether this is a limited host, which asks no peer.
  var isAlone: Bool = false

  var reachable: Set<PeerName> { isAlone ? [] : presence.connected }
  var restarting: Set<PeerName> { isAlone ? [] : presence.restarting }

  /// Nil until a ring is known.
  private var rangeOwners: Set<PeerName>? { presence.rangeOwners.flatMap { $0.isEmpty ? nil : $0 } }

  /// The hosts that own addresses, or may have obtained some unseen.
  var all: Set<PeerName> {
    recentPeers().union(rangeOwners ?? []).union([localPeer]).subtracting(presence.ephemeral)
  }

  /// The claims of a host with addresses count even while that host is unreachable.
  func counts(_ host: PeerName) -> Bool {
    reachable.contains(host) || !isAlone && presence.holdsAddresses(host) == true
      || !presence.isRetired(host) && rangeOwners?.contains(host) != false
  }

  func isAbsent(_ host: PeerName) -> Bool { host != localPeer && !reachable.contains(host) }

  /// Whether a host is unreachable, and may come back with its networks.
  func isAwaited(_ host: PeerName) -> Bool {
    isAbsent(host) && (counts(host) || !presence.isRetired(host) && !hasDeparted(host))
  }

  /// Whether these are most of the hosts that own addresses. The lowest name breaks a tie.
  ///
  /// An absent owner may have made other hosts owners meanwhile, so those hosts then count too.
  func isMajority(_ hosts: Set<PeerName>) -> Bool {
    func areMost(of voters: Set<PeerName>) -> Bool {
      let hasLowest: Bool = voters.min().map(hosts.contains) ?? false
      return 2 * voters.intersection(hosts).count + (hasLowest ? 1 : 0) > voters.count
    }
    guard let owners = rangeOwners, areMost(of: owners) else { return false }
    return owners.isSubset(of: hosts) || areMost(of: all)
  }

  /// Says how to stop waiting for a host that is gone.
  func dismissal(of host: PeerName) -> String {
    guard !presence.ephemeral.contains(host) else {
      return "wait until \(title(host)) is retired (`weft hosts`)"
    }
    let place: String = presence.ephemeral.contains(localPeer) ? "on a permanent host" : "here"
    return "run `weft rmpeer \(host)` \(place) if \(title(host)) is gone for good"
  }

  /// Returns a clause for the end of a message about the absent ones of `hosts`; empty if none is.
  func advice(about hosts: some Sequence<PeerName>) -> String {
    let absent: [PeerName] = hosts.filter(isAbsent).sorted()
    guard let first = absent.first, let list = absent.map(title).abridged else { return "" }
    return absent.count == 1
      ? "; \(list) is unreachable: bring it back, or \(dismissal(of: first))"
      : "; \(list) are unreachable: bring them back, or \(dismissal(of: first)), and so on"
  }
}
