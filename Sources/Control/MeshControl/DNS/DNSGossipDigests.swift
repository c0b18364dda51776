// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import Inet
internal import Mesh

/// The digests of the channels about names, and what of the state their buckets stand for.
///
/// The names of one host are in one bucket, as they come and go together. A host's rules of
/// balancing are one item.
struct DNSGossipDigests {
  /// Bytes of names, about, in the answer to one pull; all of them may be more than can wait for a
  /// neighbour.
  static let responseLengthMax: Int = 1 << 20

  /// Where the answer to each neighbour's last pull broke off, and so the next one begins.
  private var bookmarks: [PeerName: (host: PeerName, index: Int)] = [:]
  /// That of names as it was last, with what it was made of.
  private var last: (changeCount: UInt64, minute: Int64, digest: GossipDigest)?
  /// Each host's part of it, with the count of changes that it was made at.
  private var sums: [PeerName: (changeCount: UInt64, sum: UInt64)] = [:]

  /// The digest of a channel; `wallClock` is in seconds since 1970.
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
    // Each host forgets a removal at another second; all stop counting it at the same, before that.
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

  /// What an audience lacks of a channel, as messages.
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

  /// Peers are gone.
  mutating func forget(_ peers: [PeerName]) {
    for peer in peers { bookmarks[peer] = nil }
  }

  /// As many entries of these hosts as one answer has room for: from a neighbour's bookmark on, and
  /// then those before it.
  private mutating func answer(
    _ puller: PeerName, _ hosts: [PeerName], _ registry: NameRegistry
  ) -> [NameEntry] {
    let mark: (host: PeerName, index: Int) = bookmarks.removeValue(forKey: puller) ?? (.unknown, 0)
    let after: [PeerName] = hosts.filter { $0 >= mark.host }
    var (lastEmitted, room): ([NameEntry], Int) = ([], Self.responseLengthMax)
    for (place, host) in (after + hosts.filter { $0 <= mark.host }).enumerated() {
      let entries: [NameEntry] = registry.entries(ofHost: host)
      for index in entries.indices
      where host != mark.host || (index >= mark.index) == (place < after.count) {
        // The numbers of an entry take up to 32 bytes.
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

  /// Names that differ in case alone are one entry.
  private static func hash(of entry: NameEntry) -> GossipHash {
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
