// SPDX-License-Identifier: Apache-2.0

public import Inet

/// An allocated IPv4 address and its owner.
public struct AllocatedAddress: Hashable, Sendable {
  /// The address with its subnet's prefix length.
  public var prefix: IPv4Prefix
  /// The ID of the container or other owner.
  public var holder: Owner

  public init(_ prefix: IPv4Prefix, holder: Owner) {
    self.prefix = prefix
    self.holder = holder
  }

  var range: AddressRange { AddressRange(single: prefix.address.bits) }

  /// Whether this is a network's gateway or auxiliary address.
  var isOfNetwork: Bool { if case .dockerNetwork = holder { true } else { false } }
}

/// This host's allocated addresses, including those outside the allocation range.
struct AllocationTable: Sendable {
  private var byAddress: [UInt32: AllocatedAddress] = [:]
  /// The addresses of each holder, in ascending order.
  private var byHolder: [Owner: [UInt32]] = [:]
  /// The number of allocations in each subnet, except /31 and /32.
  private var countBySubnet: [IPv4Prefix: Int] = [:]
  /// The cluster's allocation range. Set it before the first `insert`.
  var allocationRange = AddressRange(0, 0)
  /// The number of allocations within `allocationRange`.
  private(set) var activeCount = 0

  var count: Int { byAddress.count }

  /// All allocations, sorted by address.
  var all: [AllocatedAddress] {
    byAddress.values.sorted { $0.prefix.address < $1.prefix.address }
  }

  subscript(address: UInt32) -> AllocatedAddress? { byAddress[address] }

  /// Adds an allocation or updates its prefix length. The address must have no other holder.
  mutating func insert(_ held: AllocatedAddress) {
    let address = held.prefix.address.bits
    count(1, in: held.prefix)
    if let known = byAddress.updateValue(held, forKey: address) {
      return count(-1, in: known.prefix)
    }
    if allocationRange.contains(address) { activeCount += 1 }
    let index: Int = byHolder[held.holder]?.partitionPoint { $0 < address } ?? 0
    byHolder[held.holder, default: []].insert(address, at: index)
  }

  mutating func remove(_ address: UInt32) {
    guard let held = byAddress.removeValue(forKey: address) else { return }
    let holder: Owner = held.holder
    count(-1, in: held.prefix)
    if allocationRange.contains(address) { activeCount -= 1 }
    byHolder[holder]?.removeAll { $0 == address }
    if byHolder[holder]?.isEmpty == true { byHolder[holder] = nil }
  }

  private mutating func count(_ change: Int, in prefix: IPv4Prefix) {
    // A /31 or /32 does not count as a subnet.
    guard prefix.length <= 30 else { return }
    let subnet = prefix.subnet
    let count: Int = countBySubnet[subnet, default: 0] + change
    countBySubnet[subnet] = count == 0 ? nil : count
  }

  /// The subnets in use, sorted.
  var subnets: [IPv4Prefix] {
    countBySubnet.keys.sorted { ($0.address, $0.length) < ($1.address, $1.length) }
  }

  /// Returns the subnets in use that are strictly contained in `outer`.
  func subnets(within outer: IPv4Prefix) -> [AddressRange] {
    countBySubnet.keys.filter { $0.length > outer.length && outer.contains($0.address) }
      .map { AddressRange($0) }.joined()
  }

  /// Returns a holder's addresses, sorted.
  func addresses(of holder: Owner) -> [IPv4Prefix] {
    (byHolder[holder] ?? []).compactMap { byAddress[$0]?.prefix }
  }

  /// Returns a holder's lowest address in a subnet.
  func address(of holder: Owner, in subnet: IPv4Prefix) -> IPv4Prefix? {
    addresses(of: holder).first { $0.length == subnet.length && subnet.contains($0.address) }
  }

  /// Returns the allocated parts of a range.
  func ranges(in range: AddressRange) -> [AddressRange] {
    guard !range.isEmpty, !byAddress.isEmpty else { return [] }
    let held: [UInt32] =
      Int(range.count) < byAddress.count
      ? (range.start..<range.end).filter { byAddress[$0] != nil }
      : byAddress.keys.filter(range.contains)
    return held.map { AddressRange(single: $0) }.joined()
  }
}

extension Owner {
  /// The owner under which an address is stored: for `anonymous`, the address itself.
  public func resolved(at address: IPv4Address) -> Owner {
    self == .anonymous ? .other("\(address)") : self
  }
}
