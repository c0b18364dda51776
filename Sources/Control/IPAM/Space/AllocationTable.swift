// SPDX-License-Identifier: Apache-2.0

public import Inet

/// An address with its subnet's length, and who has it.
public struct AllocatedAddress: Hashable, Sendable, Codable {
  /// The address, as its interface has it.
  public var prefix: IPv4Prefix
  /// A container's identifier, or another word for what has the address.
  public var holder: String

  /// Pairs an address with its holder.
  public init(_ prefix: IPv4Prefix, holder: String) {
    self.prefix = prefix
    self.holder = holder
  }
}

/// Who has which address on this host, within the range and outside of it.
struct AllocationTable: Sendable {
  private var byAddress: [UInt32: AllocatedAddress] = [:]
  /// The addresses of each holder, in ascending order.
  private var byHolder: [String: [UInt32]] = [:]
  /// How many addresses are held in each subnet, by its first address and length.
  private var countBySubnet: [IPv4Prefix: Int] = [:]
  /// All addresses that are given out; set before anything is held.
  var allocationRange = AddressRange(0, 0)
  /// How many of them are held here.
  private(set) var activeCount = 0

  var count: Int { byAddress.count }

  /// Everything, in the order of addresses.
  var all: [AllocatedAddress] {
    byAddress.values.sorted { $0.prefix.address < $1.prefix.address }
  }

  subscript(address: UInt32) -> AllocatedAddress? { byAddress[address] }

  /// Records an address, which nobody else has; a known one gets another subnet.
  mutating func insert(_ held: AllocatedAddress) {
    let address = held.prefix.address.bits
    count(1, in: held.prefix)
    if let known = byAddress.updateValue(held, forKey: address) {
      return count(-1, in: known.prefix)
    }
    if allocationRange.contains(address) { activeCount += 1 }
    let index = byHolder[held.holder]?.firstIndex { $0 > address }
    if let index {
      byHolder[held.holder]?.insert(address, at: index)
    } else {
      byHolder[held.holder, default: []].append(address)
    }
  }

  mutating func remove(_ address: UInt32) {
    guard let held = byAddress.removeValue(forKey: address) else { return }
    let holder: String = held.holder
    count(-1, in: held.prefix)
    if allocationRange.contains(address) { activeCount -= 1 }
    byHolder[holder]?.removeAll { $0 == address }
    if byHolder[holder]?.isEmpty == true { byHolder[holder] = nil }
  }

  private mutating func count(_ change: Int, in prefix: IPv4Prefix) {
    // One of a single address is no network.
    guard prefix.length <= 30 else { return }
    let subnet = IPv4Prefix(prefix.network, clamping: prefix.length)
    let count: Int = countBySubnet[subnet, default: 0] + change
    countBySubnet[subnet] = count == 0 ? nil : count
  }

  /// The subnets in use that lie within one and are smaller, as ranges.
  func subnets(within outer: IPv4Prefix) -> [AddressRange] {
    countBySubnet.keys.filter { $0.length > outer.length && outer.contains($0.address) }
      .map { AddressRange($0) }.joined()
  }

  /// What somebody has, in the order of addresses.
  func addresses(of holder: String) -> [IPv4Prefix] {
    (byHolder[holder] ?? []).compactMap { byAddress[$0]?.prefix }
  }

  /// The lowest address that somebody has in a subnet.
  func address(of holder: String, in subnet: IPv4Prefix) -> IPv4Prefix? {
    addresses(of: holder).first { $0.length == subnet.length && subnet.contains($0.address) }
  }

  /// What is held of a range, as ranges.
  func ranges(in range: AddressRange) -> [AddressRange] {
    guard !range.isEmpty, !byAddress.isEmpty else { return [] }
    let held: [UInt32] =
      Int(range.count) < byAddress.count
      ? (range.start..<range.end).filter { byAddress[$0] != nil }
      : byAddress.keys.filter(range.contains)
    return held.map { AddressRange(single: $0) }.joined()
  }
}
