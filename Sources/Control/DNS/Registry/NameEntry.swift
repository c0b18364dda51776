// SPDX-License-Identifier: Apache-2.0

public import Inet

/// That a container has a name: what peers tell each other.
///
/// Host, container, name and address together are the entry's key, whatever the name's case. Only
/// the host that made an entry changes it, and counts the changes.
public struct NameEntry: Hashable, Sendable {
  /// The name with all its labels and a dot at the end, in the case that was given.
  public let hostname: String
  /// The container's identifier; `weave:extern` for a machine that is none.
  public let container: String
  /// The host that the entry is from.
  public let origin: PeerName
  /// One of the container's addresses.
  public let address: IPv4Address
  /// How often it was changed.
  public internal(set) var version: Int64
  /// When it was removed, in seconds since 1970; 0 while it holds.
  public internal(set) var tombstone: Int64

  /// The identifier of machines that are no containers, as with Weave.
  public static let outsideContainer: String = "weave:extern"
  /// The identifier of a host itself, with Weft and with Weave.
  static let hostContainers: [String] = ["weft:expose", "weave:expose"]

  /// Describes an entry.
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

  /// Equal for all entries with one key.
  var key: NameEntry {
    NameEntry(
      hostname: hostname.lowerCasedName, container: container, origin: origin, address: address)
  }

  /// Whether it holds.
  public var isLive: Bool { tombstone == 0 }

  /// Versions stay below this, so that there always is a higher one.
  static let versionLimit: Int64 = 1 << 62

  /// The next version, after another one that was heard.
  static func version(after version: Int64) -> Int64 { min(version, versionLimit - 2) + 1 }

  /// Whether another entry of the same key takes this one's place.
  func isOlder(than other: NameEntry) -> Bool {
    (version, tombstone) < (other.version, other.tombstone)
  }

  /// How entries of one name are ordered; 0 if both have one key.
  func order(_ other: NameEntry) -> Int {
    if origin != other.origin { return origin < other.origin ? -1 : 1 }
    if container != other.container { return container < other.container ? -1 : 1 }
    return address == other.address ? 0 : address < other.address ? -1 : 1
  }

  /// The order of a message.
  static func precedes(_ left: NameEntry, _ right: NameEntry) -> Bool {
    left.hostname == right.hostname ? left.order(right) < 0 : left.hostname < right.hostname
  }

  /// Bytes of a container's identifier, at most.
  public static let containerLengthMax = 256

  /// Whether the entry is one that this host can keep: its name is plain text with a dot at the
  /// end.
  ///
  /// Comparing text is comparing bytes then, as all peers do it.
  var isUsable: Bool {
    hostname.utf8.count <= DomainName.lengthMax && hostname.utf8.last == UInt8(ascii: ".")
      && hostname.utf8.allSatisfy { 0x21...0x7E ~= $0 && $0 != UInt8(ascii: "\\") }
      && container.utf8.count <= NameEntry.containerLengthMax
      && container.utf8.allSatisfy { $0 < 0x80 }
      && 0..<NameEntry.versionLimit ~= version && tombstone >= 0
  }
}

extension String {
  /// With the letters of ASCII in lower case.
  var lowerCasedName: String { utf8.contains { 65...90 ~= $0 } ? lowercased() : self }

  /// With a dot at the end.
  var withFinalDot: String { utf8.last == UInt8(ascii: ".") ? self : self + "." }
}

extension [NameEntry] {
  /// Where an entry of the key is, or belongs, in entries of one name in their order.
  private func place(of entry: NameEntry) -> (index: Int, exists: Bool) {
    var low = 0
    var high = count
    while low < high {
      let middle = (low + high) / 2
      let order = self[middle].order(entry)
      if order == 0 { return (middle, true) }
      if order < 0 { low = middle + 1 } else { high = middle }
    }
    return (low, false)
  }

  /// The entry with the same key.
  func entry(like entry: NameEntry) -> NameEntry? {
    let place = place(of: entry)
    return place.exists ? self[place.index] : nil
  }

  /// Puts an entry into its place; gives the one with the same key that was there.
  mutating func put(_ entry: NameEntry) -> NameEntry? {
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
