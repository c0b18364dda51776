// SPDX-License-Identifier: Apache-2.0

package import DNS
package import Inet
internal import Synchronization

/// Tells the DNS server's thread which resolved addresses the packet filters already allow.
///
/// Holds a subset of each client's `ResolvedNameCache`. Times are Unix time in seconds.
package final class AllowedAddressIndex: Sendable {
  package enum Lookup {
    case allowed
    /// Allowed now, but the caller must have the controller extend the expiry.
    case needsRenewal
    case unknown
  }

  private static let timeToLiveMax: UInt32 = 86_400
  /// An entry that expires sooner could be removed before its renewal arrives.
  private static let renewalSeconds: Int = 2

  /// When each allowed name and address expires, in Unix seconds, by client address.
  private let expiries = Mutex<[IPv4Address: [ResolvedNameCache.Entry: Int]]>([:])
  /// How long an address stays allowed after its TTL has ended.
  private let graceSeconds: Int
  /// Returns Unix time in seconds.
  private let wallClock: @Sendable () -> Int

  init(graceSeconds: Int, wallClock: @escaping @Sendable () -> Int) {
    (self.graceSeconds, self.wallClock) = (graceSeconds, wallClock)
  }

  /// Returns the time until which the addresses in a DNS response must stay allowed.
  func expiry(of resolved: ResolvedName) -> Int {
    wallClock() + Int(min(resolved.timeToLive, Self.timeToLiveMax)) + graceSeconds
  }

  /// Looks up a response. Repeated responses request only one renewal.
  package func use(_ resolved: ResolvedName, for client: IPv4Address) -> Lookup {
    let entries: [ResolvedNameCache.Entry] = resolved.entries
    let (soon, wanted): (Int, Int) = (wallClock() + Self.renewalSeconds, expiry(of: resolved))
    return expiries.withLock { all in
      let earliest: Int = entries.map { all[client]?[$0] ?? .min }.min() ?? .min
      guard earliest > soon else { return .unknown }
      guard earliest < wanted else { return .allowed }
      for entry in entries { all[client]?[entry] = wanted }
      return .needsRenewal
    }
  }

  func set(_ entry: ResolvedNameCache.Entry, expiry: Int, for client: IPv4Address) {
    expiries.withLock { $0[client, default: [:]][entry] = expiry }
  }

  /// Call before the filters of these clients lose an address or gain a rule.
  func removeClients(where isAffected: (IPv4Address) -> Bool) {
    for client in expiries.withLock({ Array($0.keys) }) where isAffected(client) {
      _ = expiries.withLock { $0.removeValue(forKey: client) }
    }
  }
}
