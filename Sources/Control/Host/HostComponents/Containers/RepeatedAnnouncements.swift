// SPDX-License-Identifier: Apache-2.0

internal import Forwarding

/// Decides when to repeat a container's gratuitous ARP for peers that have connected since.
///
/// A container returns at its address with a new MAC address. A peer that has missed the
/// announcement trusts the old one for up to 45 s, and later verifies it within 8 s of the next
/// use. So only recent containers matter, and the broadcasts do not grow with a cluster's churn.
struct RepeatedAnnouncements {
  private struct Entry {
    let port: PortIndex
    /// Counts only while a peer is connected.
    var secondsLeft: Int = 120
    var repeatsLeft: Int = 6
    var pendingCount: Int = 0
    var secondsToNext: Int = 0
  }

  /// Each announcement enters a namespace, which blocks the control plane.
  private static let countPerSecond: Int = 8

  private var entries: [Entry] = []
  var hasPeers: Bool = false

  mutating func add(_ port: PortIndex) {
    remove(port)
    entries.append(Entry(port: port))
  }

  mutating func remove(_ port: PortIndex) { entries.removeAll { $0.port == port } }

  /// The path for frames follows the session, so the repeats come after 2 and 5 ticks.
  mutating func peerConnected() {
    for index in entries.indices {
      if entries[index].pendingCount == 0 { entries[index].secondsToNext = 2 }
      entries[index].pendingCount = 2
    }
  }

  /// Call once a second. Returns the ports to announce, those that have waited longest first.
  mutating func tick() -> [PortIndex] {
    guard hasPeers, !entries.isEmpty else { return [] }
    for index in entries.indices {
      entries[index].secondsLeft -= 1
      entries[index].secondsToNext -= 1
    }
    let due: ArraySlice<Int> = entries.indices
      .filter { entries[$0].pendingCount > 0 && entries[$0].secondsToNext <= 0 }
      .sorted { entries[$0].secondsToNext < entries[$1].secondsToNext }.prefix(Self.countPerSecond)
    for index in due {
      entries[index].pendingCount -= 1
      entries[index].repeatsLeft -= 1
      entries[index].secondsToNext = 3
    }
    let ports: [PortIndex] = due.map { entries[$0].port }
    entries.removeAll { $0.repeatsLeft == 0 || $0.secondsLeft <= 0 && $0.pendingCount == 0 }
    return ports
  }
}
