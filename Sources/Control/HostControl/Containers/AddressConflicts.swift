// SPDX-License-Identifier: Apache-2.0

internal import Inet

/// Addresses of containers of this host that somebody else on the overlay uses, too.
struct AddressConflicts {
  /// Somebody else with an address.
  struct ConflictingOwner: Equatable {
    /// Its hardware address.
    var mac: MACAddress
    /// When it last said so, in seconds.
    var seenAt: UInt64
  }

  /// Without a word for so many seconds it is gone.
  static let memorySeconds: UInt64 = 60
  /// Seconds from one question to the next while there is a conflict.
  static let pauseSeconds: UInt64 = 20

  /// For how many seconds what a container has said may still arrive after its end.
  static let echoSeconds: UInt64 = 5

  private(set) var rivals: [IPv4Address: ConflictingOwner] = [:]
  /// Containers of ours that have ended lately, and when.
  private var departed: [MACAddress: UInt64] = [:]
  private var askedAt: UInt64 = 0

  /// A container of ours has ended; somebody else may have its address at once.
  mutating func recordEnd(of mac: MACAddress, now: UInt64) {
    departed = departed.filter { now < $0.value + Self.echoSeconds }
    departed[mac] = now
  }

  /// Remembers a rival; whether it is news.
  ///
  /// Within one second an address has one, or who sends from ever new ones would fill the log.
  mutating func record(_ address: IPv4Address, _ rival: ConflictingOwner) -> Bool {
    if let end = departed[rival.mac], rival.seenAt < end + Self.echoSeconds { return false }
    let known = rivals.updateValue(rival, forKey: address)
    return known?.mac != rival.mac && known?.seenAt != rival.seenAt
  }

  /// Forgets what is over, and addresses that are not `held` any more; returns which are to be
  /// asked for now, to see whether their conflicts last.
  mutating func track(held: (IPv4Address) -> Bool, now: UInt64) -> [IPv4Address] {
    guard !rivals.isEmpty else { return [] }
    rivals = rivals.filter { held($0.key) && now < $0.value.seenAt + Self.memorySeconds }
    guard now >= askedAt + Self.pauseSeconds else { return [] }
    askedAt = now
    return rivals.keys.sorted { $0.bits < $1.bits }
  }
}
