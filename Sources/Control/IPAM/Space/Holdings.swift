// SPDX-License-Identifier: Apache-2.0

public import Inet

/// An address with its subnet's length, and who has it.
public struct HeldAddress: Hashable, Sendable, Codable {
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
struct Holdings: Sendable {
  private var byAddress: [UInt32: HeldAddress] = [:]
  /// The addresses of each holder, in ascending order.
  private var byHolder: [String: [UInt32]] = [:]
  /// All addresses that are given out; set before anything is held.
  var universe = AddressRange(0, 0)
  /// How many of them are held here.
  private(set) var activeCount = 0

  var count: Int { byAddress.count }

  /// Everything, in the order of addresses.
  var all: [HeldAddress] {
    byAddress.values.sorted { $0.prefix.address < $1.prefix.address }
  }

  subscript(address: UInt32) -> HeldAddress? { byAddress[address] }

  /// Records an address, which nobody else has; a known one gets another subnet.
  mutating func insert(_ held: HeldAddress) {
    let address = held.prefix.address.bits
    guard byAddress.updateValue(held, forKey: address) == nil else { return }
    if universe.contains(address) { activeCount += 1 }
    let index = byHolder[held.holder]?.firstIndex { $0 > address }
    if let index {
      byHolder[held.holder]?.insert(address, at: index)
    } else {
      byHolder[held.holder, default: []].append(address)
    }
  }

  mutating func remove(_ address: UInt32) {
    guard let holder = byAddress.removeValue(forKey: address)?.holder else { return }
    if universe.contains(address) { activeCount -= 1 }
    byHolder[holder]?.removeAll { $0 == address }
    if byHolder[holder]?.isEmpty == true { byHolder[holder] = nil }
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
