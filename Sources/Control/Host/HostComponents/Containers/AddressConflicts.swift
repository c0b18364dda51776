// SPDX-License-Identifier: Apache-2.0

internal import Inet

/// Tracks local container addresses that are also in use elsewhere on the overlay.
struct AddressConflicts {
  struct ConflictingOwner: Equatable {
    var mac: MACAddress
    /// The time of the last ARP claim, in seconds.
    var seenAt: UInt64
  }

  /// A conflict expires after this long without an ARP claim.
  static let memorySeconds: UInt64 = 60
  /// The interval between ARP probes during a conflict.
  static let pauseSeconds: UInt64 = 20

  /// How long a removed container's ARP packets may still arrive.
  static let echoSeconds: UInt64 = 5

  private(set) var addressConflicts: [IPv4Address: ConflictingOwner] = [:]
  /// The removal time in seconds of each recently removed local container.
  private var departed: [MACAddress: UInt64] = [:]
  /// When the conflicting addresses were last probed, in seconds.
  private var askedAt: UInt64 = 0

  /// Records a container's removal, so that its late ARP packets do not conflict with the next
  /// owner.
  mutating func recordEnd(of mac: MACAddress, now: UInt64) {
    departed = departed.filter { now < $0.value + Self.echoSeconds }
    departed[mac] = now
  }

  /// Records a conflict and returns whether to log it.
  ///
  /// At most one per address and second is logged, so that random source MACs cannot flood the log.
  mutating func record(_ address: IPv4Address, _ addressConflict: ConflictingOwner) -> Bool {
    if let end = departed[addressConflict.mac], addressConflict.seenAt < end + Self.echoSeconds {
      return false
    }
    let known = addressConflicts.updateValue(addressConflict, forKey: address)
    return known?.mac != addressConflict.mac && known?.seenAt != addressConflict.seenAt
  }

  /// Drops expired conflicts and addresses no longer `held`. Returns the addresses due for a probe.
  mutating func track(held: (IPv4Address) -> Bool, now: UInt64) -> [IPv4Address] {
    guard !addressConflicts.isEmpty else { return [] }
    addressConflicts = addressConflicts.filter {
      held($0.key) && now < $0.value.seenAt + Self.memorySeconds
    }
    guard now >= askedAt + Self.pauseSeconds else { return [] }
    askedAt = now
    return addressConflicts.keys.sorted { $0.bits < $1.bits }
  }
}
