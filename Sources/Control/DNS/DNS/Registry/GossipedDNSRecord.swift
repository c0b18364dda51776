// SPDX-License-Identifier: Apache-2.0

public import Inet

/// A gossiped DNS record that maps a hostname to a container's address.
///
/// The key is origin, container, case-insensitive hostname and address. Only the origin modifies an
/// entry.
public struct GossipedDNSRecord: Hashable, Sendable {
  /// The fully qualified name with a trailing dot, in its original case.
  public let hostname: String
  /// The container ID, or `weave:extern` for an external machine.
  public let container: String
  /// The peer that owns the entry.
  public let origin: PeerName
  public let address: IPv4Address
  /// Incremented by the origin on every change.
  public internal(set) var version: Int64
  /// The deletion time in Unix seconds, or 0 if the entry is live.
  public internal(set) var tombstone: Int64

  /// The pseudo container ID of external machines, as in Weave Net.
  public static let outsideContainer: String = Owner.external.description

  public init(
    hostname: String, container: String, origin: PeerName, address: IPv4Address,
    version: Int64 = 0, tombstone: Int64 = 0
  ) {
    self.hostname = hostname
    self.container = container
    self.origin = origin
    self.address = address
    self.version = version
    self.tombstone = tombstone
  }

  /// The entry reduced to its identifying fields, for use as a dictionary key.
  var key: GossipedDNSRecord {
    GossipedDNSRecord(
      hostname: hostname.lowerCasedName, container: container, origin: origin, address: address)
  }

  public var isLive: Bool { tombstone == 0 }

  public var owner: Owner { Owner(container) }

  /// The exclusive upper bound of versions, which prevents overflow.
  static let versionLimit: Int64 = 1 << 62

  /// Returns the next version, saturating below `versionLimit`.
  static func version(after version: Int64) -> Int64 { min(version, versionLimit - 2) + 1 }

  /// Whether `other`, which has the same key, supersedes this entry.
  func isOlder(than other: GossipedDNSRecord) -> Bool {
    (version, tombstone) < (other.version, other.tombstone)
  }

  /// A three-way comparison of entries with the same hostname; 0 means equal keys.
  func order(_ other: GossipedDNSRecord) -> Int {
    if origin != other.origin { return origin < other.origin ? -1 : 1 }
    if container != other.container { return container < other.container ? -1 : 1 }
    return address == other.address ? 0 : address < other.address ? -1 : 1
  }

  /// The sort order of entries in a gossip message.
  static func precedes(_ left: GossipedDNSRecord, _ right: GossipedDNSRecord) -> Bool {
    left.hostname == right.hostname ? left.order(right) < 0 : left.hostname < right.hostname
  }

  /// The maximum length of a container ID in bytes.
  public static let containerLengthMax = 256

  /// Whether all fields are valid. Strings must be ASCII, so that Swift's ordering matches the
  /// bytewise ordering of other peers.
  var isUsable: Bool {
    hostname.utf8.count <= DomainName.lengthMax && hostname.utf8.last == UInt8(ascii: ".")
      && hostname.utf8.allSatisfy { 0x21...0x7E ~= $0 && $0 != UInt8(ascii: "\\") }
      && container.utf8.count <= GossipedDNSRecord.containerLengthMax
      && container.utf8.allSatisfy { $0 < 0x80 }
      && 0..<GossipedDNSRecord.versionLimit ~= version && tombstone >= 0
  }
}

extension String {
  var lowerCasedName: String { utf8.contains { 65...90 ~= $0 } ? lowercased() : self }

  var withFinalDot: String { utf8.last == UInt8(ascii: ".") ? self : self + "." }
}

extension [GossipedDNSRecord] {
  /// Finds an entry's index or insertion point by binary search among the entries of one name.
  private func place(of entry: GossipedDNSRecord) -> (index: Int, exists: Bool) {
    let index: Int = partitionPoint { $0.order(entry) < 0 }
    return (index, index < count && self[index].order(entry) == 0)
  }

  /// Returns the entry with the same key.
  func entry(like entry: GossipedDNSRecord) -> GossipedDNSRecord? {
    let place = place(of: entry)
    return place.exists ? self[place.index] : nil
  }

  /// Inserts an entry in sort order and returns the entry that it replaces.
  mutating func put(_ entry: GossipedDNSRecord) -> GossipedDNSRecord? {
    let place = place(of: entry)
    guard place.exists else {
      insert(entry, at: place.index)
      return nil
    }
    let former = self[place.index]
    self[place.index] = entry
    return former
  }
}
