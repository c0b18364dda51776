// SPDX-License-Identifier: Apache-2.0

public import Inet

/// A half-open range of IPv4 addresses. It cannot include 255.255.255.255.
public struct AddressRange: Hashable, Sendable, Codable {
  public var start: UInt32
  /// The first address after the range.
  public var end: UInt32

  /// Creates `start..<end`, which is empty if `end` is not above `start`.
  public init(_ start: UInt32, _ end: UInt32) {
    self.start = start
    self.end = max(start, end)
  }

  /// Covers a subnet, including its network and broadcast addresses.
  public init(_ subnet: IPv4Prefix) {
    let last = subnet.broadcast.bits
    self.init(subnet.network.bits, last == .max ? last : last + 1)
  }

  /// Covers a subnet, excluding its network and broadcast addresses.
  init(hostsOf subnet: IPv4Prefix) {
    let (first, last) = (subnet.network.bits, subnet.broadcast.bits)
    self.init(first == last ? first : first + 1, last)
  }

  init(single address: UInt32) { self.init(address, address == .max ? address : address + 1) }

  public var count: UInt32 { end - start }

  public var isEmpty: Bool { start == end }

  func contains(_ address: UInt32) -> Bool { start <= address && address < end }

  func intersection(_ other: AddressRange) -> AddressRange {
    AddressRange(max(start, other.start), min(end, other.end))
  }

  /// The largest CIDR block within the range; the lowest one on a tie.
  var largestSubnet: AddressRange {
    guard !isEmpty else { return self }
    for bit in (0...(31 - count.leadingZeroBitCount)).reversed() {
      let size: UInt64 = 1 << UInt64(bit)
      let first = (UInt64(start) + size - 1) / size * size
      if first + size <= UInt64(end) { return AddressRange(UInt32(first), UInt32(first + size)) }
    }
    return AddressRange(start, start + 1)
  }
}

extension AddressRange: CustomStringConvertible {
  /// CIDR notation if possible, otherwise `first-last`.
  public var description: String {
    guard !isEmpty else { return "no address" }
    let length = count.leadingZeroBitCount + 1
    if count & (count - 1) == 0, let subnet = IPv4Prefix(IPv4Address(bits: start), length: length),
      subnet.network.bits == start
    {
      return count == 1 ? "\(subnet.address)" : "\(subnet)"
    }
    return "\(IPv4Address(bits: start))-\(IPv4Address(bits: end - 1))"
  }
}

/// Set operations on sorted ranges that neither overlap nor touch.
extension [AddressRange] {
  /// Sorts and coalesces the ranges, as the other operations require.
  func joined() -> [AddressRange] {
    var joined: [AddressRange] = []
    for range in self.filter({ !$0.isEmpty }).sorted(by: { $0.start < $1.start }) {
      if let last = joined.last, range.start <= last.end {
        joined[joined.count - 1].end = Swift.max(last.end, range.end)
      } else {
        joined.append(range)
      }
    }
    return joined
  }

  func intersecting(_ others: [AddressRange]) -> [AddressRange] {
    var common: [AddressRange] = []
    var (index, other) = (0, 0)
    while index < count, other < others.count {
      let range = self[index].intersection(others[other])
      if !range.isEmpty { common.append(range) }
      if self[index].end < others[other].end { index += 1 } else { other += 1 }
    }
    return common
  }

  func subtracting(_ others: [AddressRange]) -> [AddressRange] {
    guard !others.isEmpty else { return self }
    var rest: [AddressRange] = []
    var other = 0
    for range in self {
      var start = range.start
      while other < others.count, others[other].end <= start { other += 1 }
      var next = other
      while next < others.count, others[next].start < range.end {
        if start < others[next].start { rest.append(AddressRange(start, others[next].start)) }
        start = Swift.max(start, others[next].end)
        next += 1
      }
      if start < range.end { rest.append(AddressRange(start, range.end)) }
    }
    return rest
  }

  func contains(_ address: UInt32) -> Bool {
    let low: Int = partitionPoint { $0.end <= address }
    return low < count && self[low].start <= address
  }

  var addressCount: UInt64 { reduce(0) { $0 + UInt64($1.count) } }
}
