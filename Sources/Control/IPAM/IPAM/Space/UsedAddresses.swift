// SPDX-License-Identifier: Apache-2.0

/// The place of a previously used address in the order of reuse. The lowest is allocated first.
public struct ReuseRank: Sendable, Equatable {
  /// Whether the container that had the address still exists.
  let isReserved: Bool
  /// Increases with the time of the last use.
  let sequence: UInt64

  public init(isReserved: Bool, sequence: UInt64) {
    (self.isReserved, self.sequence) = (isReserved, sequence)
  }
}

/// The addresses that clients may still associate with an earlier owner, whether free or not.
struct UsedAddresses: Sendable {
  private var ranks: [UInt32: ReuseRank] = [:]
  /// The keys of `ranks`.
  private var addresses = FreeAddressRanges()

  var all: [AddressRange] { addresses.ranges }

  /// The addresses whose containers still exist.
  var reserved: [AddressRange] {
    ranks.filter(\.value.isReserved).map { AddressRange(single: $0.key) }.joined()
  }

  mutating func set(_ rank: ReuseRank?, of address: UInt32) {
    if rank == nil {
      addresses.remove(AddressRange(single: address))
    } else if ranks[address] == nil {
      addresses.insert(AddressRange(single: address))
    }
    ranks[address] = rank
  }

  /// Returns the lowest free address of a range that has not been used.
  func lowestUnused(in range: AddressRange, of free: FreeAddressRanges) -> UInt32? {
    var rest: AddressRange = range
    while let address = free.lowest(in: rest) {
      guard let used = addresses.range(containing: address) else { return address }
      rest = AddressRange(used.end, range.end)
    }
    return nil
  }

  /// Returns the free addresses of a range that have not been used.
  func unused(in range: AddressRange, of free: FreeAddressRanges) -> FreeAddressRanges {
    var unused = FreeAddressRanges()
    free.forEach(in: range) { unused.insert($0) }
    addresses.forEach(in: range) { unused.remove($0) }
    return unused
  }

  /// Returns the least recently used free address in sorted `ranges`.
  func oldest(in ranges: [AddressRange], of free: FreeAddressRanges, isReserved: Bool) -> UInt32? {
    ranks.lazy.filter { $1.isReserved == isReserved && ranges.contains($0) && free.contains($0) }
      .min { ($0.value.sequence, $0.key) < ($1.value.sequence, $1.key) }?.key
  }
}
