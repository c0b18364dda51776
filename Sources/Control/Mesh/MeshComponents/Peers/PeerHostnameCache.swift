// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Mesh

/// Caches the addresses of peer hostnames, and queues lookups and the dials that wait for them.
///
/// It does no I/O: the caller resolves the names from `next()` and reports back with `answered`.
/// Lookups may take arbitrarily long, so their concurrency is limited.
struct PeerHostnameCache {
  /// The limit on concurrent lookups, each of which occupies a thread.
  static let lookUpCountMax = 8
  /// How long a result is reused, as several addresses are often dialled together.
  static let freshness = Duration.seconds(2)

  /// A dial that is waiting for its hostname to be resolved again.
  struct PendingDial: Equatable {
    let link: SessionIdentifier
    let remote: UnderlaySocketAddress
  }

  struct LookupResult: Equatable {
    /// The resolved addresses, or the previous ones if the lookup found none.
    var addresses: [UnderlaySocketAddress]
    /// Whether the addresses changed.
    var isNew: Bool
    /// Whether all addresses should be dialled immediately.
    var isRetryWanted: Bool
    /// The dials that were waiting for this lookup.
    var dials: [PendingDial]
  }

  private struct Entry {
    var addresses: [UnderlaySocketAddress] = []
    var answeredAt: MeshInstant?
    /// Whether a lookup is queued or running.
    var isAsked = false
    /// Whether to dial the addresses as soon as the next lookup returns.
    var isRetryWanted = false
    var dials: [PendingDial] = []
  }

  private var entries: [String: Entry] = [:]
  private var queuedNames: [String] = []
  private var runningLookUpCount = 0

  /// Queues a lookup whose result is to be dialled immediately.
  mutating func want(_ name: String) {
    entries[name, default: Entry()].isRetryWanted = true
    sendQuery(name)
  }

  /// Holds a dial until its hostname is resolved again. Returns false if the address did not come
  /// from a hostname, or the result is still fresh.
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

  /// Removes a dial that has timed out. Returns false if it was no longer waiting.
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
    queuedNames.append(name)
  }

  /// Dequeues the names to resolve now.
  mutating func next() -> [String] {
    let names = Array(queuedNames.prefix(max(0, Self.lookUpCountMax - runningLookUpCount)))
    queuedNames.removeFirst(names.count)
    runningLookUpCount += names.count
    return names
  }

  /// Records a lookup result. `addresses` is empty on failure.
  mutating func answered(
    _ name: String, _ addresses: [UnderlaySocketAddress], now: MeshInstant
  ) -> LookupResult {
    runningLookUpCount -= 1
    var entry = entries[name] ?? Entry()
    let isNew = !addresses.isEmpty && Set(addresses) != Set(entry.addresses)
    if isNew { entry.addresses = addresses }
    let outcome = LookupResult(
      addresses: entry.addresses, isNew: isNew, isRetryWanted: entry.isRetryWanted,
      dials: entry.dials)
    entry.answeredAt = now
    entry.isAsked = false
    // Keep the dial request until the name has an address.
    entry.isRetryWanted = entry.addresses.isEmpty
    entry.dials = []
    entries[name] = entry
    return outcome
  }

  mutating func forget(_ name: String) { entries[name] = nil }
}
