// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import Inet
internal import Mesh

/// Computes the digests of the DNS gossip channels and the state to send for differing buckets.
///
/// A host's records share one bucket, because they come and go together. Its balancing rules are a
/// single item.
struct DNSGossipDigests {
  /// The approximate byte limit of one pull response. The full table could overflow the send queue.
  static let responseLengthMax: Int = 1 << 20

  /// Where each neighbour's last truncated response ended and the next one starts.
  private var bookmarks: [PeerName: (host: PeerName, index: Int)] = [:]
  /// The cached digest of the names channel, with its cache key.
  private var last: (changeCount: UInt64, minute: Int64, digest: GossipDigest)?
  /// Each host's cached hash sum, with the change count at which it was computed.
  private var sums: [PeerName: (changeCount: UInt64, sum: UInt64)] = [:]

  /// Returns a channel's digest. `wallClock` is Unix time in seconds.
  mutating func digest(
    of channel: NameGossipChannel, in registry: NameRegistry, wallClock: Int64
  ) -> GossipDigest {
    var digest = GossipDigest()
    guard channel == .names else {
      for hash in registry.state(of: channel, wallClock: wallClock).map(Self.hash(of:)) {
        digest.insert(hash.value, into: hash.bucket)
      }
      return digest
    }
    let minute: Int64 = wallClock / 60
    if let last, last.changeCount == registry.changeCount, last.minute == minute {
      return last.digest
    }
    // Hosts expire tombstones at different times, so all exclude them at an earlier minute
    // boundary.
    let oldest: Int64 = (minute + 1) * 60 - NameRegistry.tombstoneTime
    let known: [PeerName: (changeCount: UInt64, sum: UInt64)] = last?.minute == minute ? sums : [:]
    sums = [:]
    for (host, changeCount) in registry.changeCountOfHost {
      var sum: UInt64 = 0
      if let part = known[host], part.changeCount == changeCount {
        sum = part.sum
      } else {
        for entry in registry.entries(ofHost: host) where entry.isLive || entry.tombstone >= oldest
        {
          sum &+= Self.hash(of: entry).value
        }
      }
      sums[host] = (changeCount, sum)
      digest.insert(sum, into: Self.bucket(of: host))
    }
    last = (registry.changeCount, minute, digest)
    return digest
  }

  /// Returns the messages with the channel state that the recipients lack.
  mutating func state(
    of channel: NameGossipChannel, in registry: NameRegistry, for audience: GossipRecipients,
    wallClock: Int64
  ) -> [[UInt8]] {
    guard channel == .names else {
      return registry.state(of: channel, wallClock: wallClock)
        .filter { audience.lacks(Self.hash(of: $0).bucket) }
    }
    guard let puller = audience.puller else {
      return registry.state(of: .names, wallClock: wallClock)
    }
    let hosts: [PeerName] = registry.changeCountOfHost.keys
      .filter { audience.lacks(Self.bucket(of: $0)) }.sorted()
    return NameRegistry.messages(answer(puller, hosts, registry), wallClock: wallClock)
  }

  mutating func forget(_ peers: [PeerName]) {
    for peer in peers { bookmarks[peer] = nil }
  }

  /// Returns as many of the hosts' records as fit one response, wrapping around from the bookmark.
  private mutating func answer(
    _ puller: PeerName, _ hosts: [PeerName], _ registry: NameRegistry
  ) -> [GossipedDNSRecord] {
    let mark: (host: PeerName, index: Int) = bookmarks.removeValue(forKey: puller) ?? (.unknown, 0)
    let after: [PeerName] = hosts.filter { $0 >= mark.host }
    var (lastEmitted, room): ([GossipedDNSRecord], Int) = ([], Self.responseLengthMax)
    for (place, host) in (after + hosts.filter { $0 <= mark.host }).enumerated() {
      let entries: [GossipedDNSRecord] = registry.entries(ofHost: host)
      for index in entries.indices
      where host != mark.host || (index >= mark.index) == (place < after.count) {
        // The numeric fields of a record take up to 32 bytes.
        room -= entries[index].hostname.utf8.count + entries[index].container.utf8.count + 32
        guard room >= 0 else {
          bookmarks[puller] = (host, index)
          return lastEmitted
        }
        lastEmitted.append(entries[index])
      }
    }
    return lastEmitted
  }

  private static func bucket(of host: PeerName) -> UInt8 {
    var hash = GossipHash()
    hash.add(host.bits)
    return hash.bucket
  }

  private static func hash(of payload: [UInt8]) -> GossipHash {
    var hash = GossipHash()
    hash.add(bytes: payload)
    return hash
  }

  /// Hashes a record, ignoring the case of its hostname.
  private static func hash(of entry: GossipedDNSRecord) -> GossipHash {
    var hash = GossipHash()
    hash.add(bytes: entry.hostname.utf8.lazy.map { 65...90 ~= $0 ? $0 + 32 : $0 })
    hash.add(bytes: entry.container.utf8)
    hash.add(entry.origin.bits)
    hash.add(UInt64(entry.address.bits))
    hash.add(UInt64(truncatingIfNeeded: entry.version))
    hash.add(UInt64(truncatingIfNeeded: entry.tombstone))
    return hash
  }
}
