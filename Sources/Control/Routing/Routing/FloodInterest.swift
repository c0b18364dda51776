// SPDX-License-Identifier: Apache-2.0

public import Inet

/// The floods that a host wants, as it tells its neighbours (docs/internals/floods.md).
public struct FloodInterest: Equatable, Sendable {
  /// The limit for `blocks`, and that for `groups`.
  public static let addressCountMax: Int = 1024
  /// The limit for each list of subnets.
  public static let subnetCountMax: Int = 64

  /// The addresses for which a host wants ARP requests and broadcasts.
  public struct Addresses: Equatable, Sendable {
    /// The `FloodTable.block` of each address for which the host answers.
    public var blocks: [IPv4Address]
    /// The subnets of the host's ports.
    public var subnets: [IPv4Prefix]
    /// Broadcasts from other sources than these reach the host's ports whatever their subnets.
    public var isolated: [IPv4Prefix]

    public init(blocks: [IPv4Address], subnets: [IPv4Prefix], isolated: [IPv4Prefix]) {
      (self.blocks, self.subnets, self.isolated) = (blocks, subnets, isolated)
    }

    func wantsBroadcasts(from subnet: IPv4Prefix) -> Bool {
      subnets.contains { $0.covers(subnet) || subnet.covers($0) }
        || !isolated.contains { $0.covers(subnet) }
    }
  }

  /// Nil if the host wants all ARP requests, broadcasts and unknown unicast.
  public private(set) var addresses: Addresses?
  /// The groups with a listener on the host, sorted and cut at the limit.
  public private(set) var groups: [UnderlayAddress]
  /// Whether the host also wants the groups that are not listed.
  public private(set) var wantsAllGroups: Bool

  /// A host that exceeds a limit wants all floods of that kind.
  public init(addresses: Addresses?, groups: [UnderlayAddress], wantsAllGroups: Bool) {
    self.addresses = addresses.flatMap {
      $0.blocks.count <= Self.addressCountMax
        && max($0.subnets.count, $0.isolated.count) <= Self.subnetCountMax ? $0 : nil
    }
    self.groups = Array(groups.prefix(Self.addressCountMax))
    self.wantsAllGroups = wantsAllGroups || groups.count > Self.addressCountMax
  }
}

// The flags are: wants all groups 1, wants all addresses 2. Each list begins with its length.
//
//     flags 1 │ blocks, 4 each │ subnets, 5 each │ isolated subnets, 5 each │ groups, 16 each
extension FloodInterest {
  public var bytes: [UInt8] {
    func list(_ items: [[UInt8]]) -> [UInt8] {
      [UInt8(items.count >> 8), UInt8(items.count & 0xFF)] + items.joined()
    }
    func list(of subnets: [IPv4Prefix]?) -> [UInt8] {
      list((subnets ?? []).map { UnderlayAddress($0.address).bytes + [$0.length] })
    }
    var bytes: [UInt8] = [(wantsAllGroups ? 1 : 0) | (addresses == nil ? 2 : 0)]
    bytes += list((addresses?.blocks ?? []).map { UnderlayAddress($0).bytes })
    bytes += list(of: addresses?.subnets) + list(of: addresses?.isolated)
    return bytes + list(groups.map(\.mapped.bytes))
  }

  /// Returns nil for a truncated message. Ignores trailing bytes.
  public init?(bytes: [UInt8]) {
    var rest: ArraySlice<UInt8> = bytes.dropFirst()
    func takeList(width: Int) -> [ArraySlice<UInt8>]? {
      let length: Int = rest.prefix(2).reduce(0) { $0 << 8 | Int($1) } * width
      guard rest.count >= 2 + length else { return nil }
      let (all, first): (ArraySlice<UInt8>, Int) = (rest, rest.startIndex + 2)
      rest = rest.dropFirst(2 + length)
      return stride(from: first, to: first + length, by: width).map { all[$0..<$0 + width] }
    }
    func address(_ item: ArraySlice<UInt8>) -> IPv4Address {
      IPv4Address(bits: item.prefix(4).reduce(0) { $0 << 8 | UInt32($1) })
    }
    func subnet(_ item: ArraySlice<UInt8>) -> IPv4Prefix {
      IPv4Prefix(address(item), clamping: item.last ?? 0).subnet
    }
    guard let flags: UInt8 = bytes.first, let blocks = takeList(width: 4),
      let subnets = takeList(width: 5), let isolated = takeList(width: 5),
      let groups = takeList(width: 16)
    else { return nil }
    let wanted = Addresses(
      blocks: blocks.map(address), subnets: subnets.map(subnet), isolated: isolated.map(subnet))
    self.init(
      addresses: flags & 2 == 0 ? wanted : nil,
      groups: groups.compactMap { IPv6Address(bytes: $0) }.map { UnderlayAddress($0) },
      wantsAllGroups: flags & 1 != 0)
  }
}
