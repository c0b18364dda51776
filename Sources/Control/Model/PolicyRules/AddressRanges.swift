// SPDX-License-Identifier: Apache-2.0

package import Inet
import Policy

/// A set of IPv4 addresses as sorted ranges that neither overlap nor touch.
typealias AddressRanges = [ClosedRange<IPv4Address>]

extension [ClosedRange<IPv4Address>] {
  /// Sorts and coalesces ranges.
  package static func merged(_ ranges: Self) -> Self {
    var result: Self = []
    for range in ranges.sorted(by: { $0.lowerBound < $1.lowerBound }) {
      if let last = result.last, Int(range.lowerBound.bits) <= Int(last.upperBound.bits) + 1 {
        result[result.count - 1] = last.lowerBound...Swift.max(last.upperBound, range.upperBound)
      } else {
        result.append(range)
      }
    }
    return result
  }

  /// The IPv4 block minus its exceptions; empty if any CIDR is invalid.
  init(block: NetworkPolicy.IPBlock) {
    self = []
    let holes = (block.except ?? []).compactMap { IPv4Prefix($0) }
    guard let whole = IPv4Prefix(block.cidr), holes.count == block.except?.count ?? 0 else {
      return
    }
    self = Self(whole, except: holes)
  }

  package init(_ whole: IPv4Prefix, except holes: [IPv4Prefix]) {
    self = []
    var next = whole.network
    for hole in Self.merged(holes.map { $0.network...$0.broadcast })
    where hole.overlaps(next...whole.broadcast) {
      if next < hole.lowerBound { append(next...IPv4Address(bits: hole.lowerBound.bits - 1)) }
      guard hole.upperBound < whole.broadcast else { return }
      next = IPv4Address(bits: hole.upperBound.bits + 1)
    }
    append(next...whole.broadcast)
  }

  func covers(_ address: IPv4Address) -> Bool {
    let index: Int = position(of: address)
    return index < count && self[index].contains(address)
  }

  mutating func insert(_ address: IPv4Address) {
    let index: Int = position(of: address)
    let adjacent: Range<Int> = (index - 1..<index + 1).clamped(to: indices)
    replaceSubrange(adjacent, with: Self.merged(Array(self[adjacent]) + [address...address]))
  }

  mutating func remove(_ address: IPv4Address) {
    guard covers(address) else { return }
    let index: Int = position(of: address)
    let (first, last) = (self[index].lowerBound, self[index].upperBound)
    var rest: Self = []
    if first < address { rest.append(first...IPv4Address(bits: address.bits - 1)) }
    if address < last { rest.append(IPv4Address(bits: address.bits + 1)...last) }
    replaceSubrange(index...index, with: rest)
  }

  /// Finds the first range that does not end before an address, by binary search.
  private func position(of address: IPv4Address) -> Int {
    partitionPoint { $0.upperBound < address }
  }
}

extension [ClosedRange<IPv6Address>] {
  /// The IPv6 block minus its exceptions; empty if any CIDR is invalid.
  init(ipv6Block block: NetworkPolicy.IPBlock) {
    self = []
    let holes: [IPv6Prefix] = (block.except ?? []).compactMap { IPv6Prefix($0) }
    guard let whole = IPv6Prefix(block.cidr)?.numbers, holes.count == block.except?.count ?? 0
    else {
      return
    }
    var next: UInt128 = whole.lowerBound
    for hole in holes.map(\.numbers).sorted(by: { $0.lowerBound < $1.lowerBound })
    where hole.overlaps(next...whole.upperBound) {
      if next < hole.lowerBound {
        append(IPv6Address(number: next)...IPv6Address(number: hole.lowerBound - 1))
      }
      guard hole.upperBound < whole.upperBound else { return }
      next = hole.upperBound + 1
    }
    append(IPv6Address(number: next)...IPv6Address(number: whole.upperBound))
  }
}

extension IPv6Prefix {
  package var numbers: ClosedRange<UInt128> { network.number...network.number | ~mask.number }
}

extension ContainerIPv6Prefix {
  /// Returns the IPv4 addresses whose IPv6 counterparts under this prefix lie in `ranges`.
  func embedded(in ranges: [ClosedRange<IPv6Address>]) -> AddressRanges {
    let all: ClosedRange<IPv6Address> = base...address(of: IPv4Address(bits: .max))
    return .merged(
      ranges.filter(all.overlaps).map { $0.clamped(to: all) }.map {
        IPv4Address(
          bits: UInt32(truncatingIfNeeded: $0.lowerBound.low))...IPv4Address(
            bits: UInt32(truncatingIfNeeded: $0.upperBound.low))
      })
  }
}
