// SPDX-License-Identifier: Apache-2.0

public import Inet

/// Lists the recipients of the floods that not everybody wants (docs/internals/floods.md).
///
/// The table is a sorted array of words, each with a `Key` and one recipient. An all-zero value is
/// the empty table, with which every flood goes to everybody.
public struct FloodTable: BitwiseCopyable, Sendable {
  public enum List: UInt8, BitwiseCopyable, Sendable {
    /// The ports that get all ARP requests and unknown unicast.
    case openPorts = 1
    /// The ports that get every group.
    case allGroupPorts
    /// The ports that get the membership reports of others.
    case routerPorts
    /// The ports that get this host's membership queries.
    case queriedPorts
    case portsByAddress
    /// By the low 32 bits of the MAC address.
    case portsByMAC
    case portsByGroup
    /// The endpoints that get all ARP requests, broadcasts and unknown unicast.
    case openHosts
    /// The peers that are not in `openHosts`, unless unknown unicast must keep reaching them.
    case selectiveHosts
    /// The endpoints that get every group, and membership reports.
    case allGroupHosts
    /// By `block(of:)`.
    case hostsByBlock
    case hostsByGroup
    /// By the network address of a local subnet.
    case hostsBySubnet
    /// Has an entry for each subnet of `hostsBySubnet`, even if no host wants that subnet.
    case knownSubnets
    /// Has an entry if IPv6 groups are filtered.
    case ipv6
  }

  public struct Key: BitwiseCopyable, Sendable {
    fileprivate let bits: UInt64

    public init(_ list: List, _ value: UInt32 = 0) {
      bits = (UInt64(list.rawValue) << 32 | UInt64(value)) << 20
    }

    /// Returns the word that lists a recipient under this key.
    public func entry(for recipient: Location) -> UInt64 {
      bits | (recipient.isEndpoint ? FloodTable.endpointBit : 0) | UInt64(recipient.bits & 0xFFFF)
    }
  }

  private static var endpointBit: UInt64 { 1 << 16 }

  private let words: SharedAtomicWords

  /// `words` must be sorted.
  public init(_ words: SharedAtomicWords) { self.words = words }

  public var isEmpty: Bool { words.count == 0 }

  /// Returns the first address of the 16 that hosts announce as one.
  public static func block(of address: UInt32) -> UInt32 { address & ~15 }

  /// Returns the value of a group in a key. Groups with the same value share their listeners.
  public static func value(ofGroup group: UnderlayAddress) -> UInt32 {
    UInt32(truncatingIfNeeded: group.mapped.low)
  }

  /// Returns the indices of a key's recipients.
  public func places(of key: Key) -> Range<Int> {
    let first: Int = firstPlace(from: key.bits)
    var end: Int = first
    while end < words.count, words[end] >> 20 == key.bits >> 20 { end &+= 1 }
    return first..<end
  }

  public func recipient(at place: Int) -> Location {
    let word: UInt64 = words[place]
    let number = UInt16(truncatingIfNeeded: word)
    return word & Self.endpointBit == 0
      ? Location(PortIndex(number)) : Location(EndpointIndex(number))
  }

  public func has(_ key: Key) -> Bool {
    let place: Int = firstPlace(from: key.bits)
    return place < words.count && words[place] >> 20 == key.bits >> 20
  }

  public func has(_ recipient: Location, under key: Key) -> Bool {
    let entry: UInt64 = key.entry(for: recipient)
    let place: Int = firstPlace(from: entry)
    return place < words.count && words[place] == entry
  }

  private func firstPlace(from word: UInt64) -> Int {
    var (low, high): (Int, Int) = (0, words.count)
    while low < high {
      let middle: Int = (low &+ high) >> 1
      if words[middle] < word { low = middle &+ 1 } else { high = middle }
    }
    return low
  }
}

/// A worker's report of an IGMP or MLD message from a local port.
public struct GroupEvent: BitwiseCopyable, Sendable, Equatable {
  public enum Kind: UInt8, BitwiseCopyable, Sendable {
    case joined
    /// The port has left the group, or some of its sources.
    case left
    /// The port has sent a query or a PIM message.
    case router
    /// The port has used up its share of events, so some are missing.
    case overflow
    /// The ring was full, so events of any port may be missing.
    case lost
  }

  /// Valid for `joined` and `left`.
  public let group: UnderlayAddress
  public let port: PortIndex
  public let kind: Kind

  public init(_ kind: Kind, at port: PortIndex, group: UnderlayAddress = .any) {
    (self.kind, self.port, self.group) = (kind, port, group)
  }
}
