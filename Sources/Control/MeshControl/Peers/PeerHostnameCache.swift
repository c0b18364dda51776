// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Mesh

/// What the names of peers mean, which of them are to be looked up, and which dials wait for that.
///
/// A value: the looking up is done by others, who take names from `next()` and say what they found.
/// The resolver may take as long as it likes; it is asked for so many names at once.
struct PeerHostnameCache {
  /// Names that are looked up at the same time at most, as each takes a thread.
  static let lookUpCountMax = 8
  /// An answer of this age is as good as a new one: several addresses are often dialled together.
  static let freshness = Duration.seconds(2)

  /// A dial that waits for what its peer's name means now.
  struct PendingDial: Equatable {
    let link: SessionIdentifier
    let remote: UnderlaySocketAddress
  }

  /// What follows from an answer of the resolver.
  struct LookupResult: Equatable {
    /// What the name means: what it meant before, if it has no address any more.
    var addresses: [UnderlaySocketAddress]
    /// Whether it means something else than before.
    var isNew: Bool
    /// Whether somebody wants all of it dialled at once.
    var isRetryWanted: Bool
    /// Dials that waited for it.
    var dials: [PendingDial]
  }

  private struct Entry {
    var addresses: [UnderlaySocketAddress] = []
    var answeredAt: MeshInstant?
    /// Whether it is, or will be, looked up.
    var isAsked = false
    var isRetryWanted = false
    var dials: [PendingDial] = []
  }

  private var entries: [String: Entry] = [:]
  private var queue: [String] = []
  private var lookUpCount = 0

  /// A name is to be looked up, and then to be dialled at once.
  mutating func want(_ name: String) {
    entries[name, default: Entry()].isRetryWanted = true
    sendQuery(name)
  }

  /// Whether a dial waits for a name, which is to be looked up; not so if no name led to the
  /// address, or one has just been looked up.
  mutating func hold(_ dial: PendingDial, now: MeshInstant) -> Bool {
    let names = entries.filter { $0.value.addresses.contains(dial.remote) }
    let isFresh = names.values.contains { entry in
      entry.answeredAt.map { $0.duration(to: now) < Self.freshness } ?? false
    }
    guard !isFresh, let name = names.keys.min() else { return false }
    entries[name]?.dials.append(dial)
    sendQuery(name)
    return true
  }

  /// Takes a dial out that has waited for too long; false if it does not wait any more.
  mutating func release(_ dial: PendingDial) -> Bool {
    for (name, entry) in entries where entry.dials.contains(dial) {
      entries[name]?.dials.removeAll { $0 == dial }
      return true
    }
    return false
  }

  private mutating func sendQuery(_ name: String) {
    guard entries[name]?.isAsked == false else { return }
    entries[name]?.isAsked = true
    queue.append(name)
  }

  /// The names whose looking up begins now.
  mutating func next() -> [String] {
    let names = Array(queue.prefix(max(0, Self.lookUpCountMax - lookUpCount)))
    queue.removeFirst(names.count)
    lookUpCount += names.count
    return names
  }

  /// The resolver has answered, with no address if it knows none.
  mutating func answered(
    _ name: String, _ addresses: [UnderlaySocketAddress], now: MeshInstant
  ) -> LookupResult {
    lookUpCount -= 1
    var entry = entries[name] ?? Entry()
    let isNew = !addresses.isEmpty && Set(addresses) != Set(entry.addresses)
    if isNew { entry.addresses = addresses }
    let outcome = LookupResult(
      addresses: entry.addresses, isNew: isNew, isRetryWanted: entry.isRetryWanted,
      dials: entry.dials)
    entry.answeredAt = now
    entry.isAsked = false
    // Somebody waits for its first address.
    entry.isRetryWanted = entry.addresses.isEmpty
    entry.dials = []
    entries[name] = entry
    return outcome
  }

  /// Nobody wants to be connected with a name any more.
  mutating func forget(_ name: String) { entries[name] = nil }
}
