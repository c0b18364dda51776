// SPDX-License-Identifier: Apache-2.0

public import Inet

/// Per-account quotas that keep one container or client from filling the `ConntrackTable`.
///
/// An outbound connection is charged to its port, since containers can spoof addresses. An inbound
/// one is charged to both the remote address and the accepting port. Limits are dynamic thresholds,
/// as in shared-buffer switches (Choudhury and Hahne, IEEE/ACM Transactions on Networking 6, 1998):
/// they shrink with the free space, so small users always find some.
///
/// The data follows the table's persistent words: one count per account, with the total in account
/// 0, and then the accounts of each slot. Workers collect charges in their `ConntrackShard`, like
/// Linux's `percpu_counter`, so a count may be too low by up to 63 per worker.
public struct ConntrackQuotas: BitwiseCopyable, Sendable {
  /// The IDs of the accounts that an entry is charged to. 0 means none.
  public struct ChargedAccounts: BitwiseCopyable, Sendable, Hashable {
    /// The account of the initiating port or remote address.
    public let opener: UInt16
    /// The account of the accepting port.
    public let acceptor: UInt16

    /// Used for free slots and for entries inherited from the previous daemon.
    public static var nobody: ChargedAccounts { ChargedAccounts(bits: 0) }

    /// The accounts for an outbound connection from a port.
    public init(openedAt port: PortIndex) {
      (opener, acceptor) = (0x1000 | port.number & 0xFFF, 0)
    }

    /// The accounts for an inbound connection. Remote addresses are hashed to accounts with `seed`.
    public init(acceptedAt port: PortIndex, from address: IPv4Address, seed: UInt64) {
      let hash = ConnectionKey(addresses: UInt64(address.bits), ports: 0).hash(seed: seed)
      opener = 0x8000 | UInt16(truncatingIfNeeded: hash >> 49)
      acceptor = 0x2000 | port.number & 0xFFF
    }

    fileprivate init(bits: UInt64) {
      opener = UInt16(truncatingIfNeeded: bits >> 16)
      acceptor = UInt16(truncatingIfNeeded: bits)
    }

    fileprivate var bits: UInt64 { UInt64(opener) << 16 | UInt64(acceptor) }
  }

  /// The number of usable entries. Above this load, probes get long and inserts fail.
  public static var capacity: Int { ConntrackTable.slotCount / 4 * 3 }
  public static var accountCount: Int { 1 << 16 }
  static var wordCount: Int { accountCount + ConntrackTable.slotCount }
  private static var counts: Int { ConntrackTable.storedWordCount }
  private static var holders: Int { counts + accountCount }

  /// The number of charges that a worker moves to or from a shared count at once.
  private static var batch: UInt64 { 32 }

  /// The conntrack table's memory, which also holds each account's connection count.
  let words: SharedAtomicWords
  let shard: ConntrackShard

  public var freeCount: Int { Self.capacity &- Int(truncatingIfNeeded: words[Self.counts]) }

  /// Returns the number of entries charged to an account.
  public func count(of account: UInt16) -> Int {
    account == 0 ? 0 : Int(truncatingIfNeeded: words[Self.counts &+ Int(account)])
  }

  /// Returns whether the accounts may add a connection if `margin` fewer entries were free.
  ///
  /// An initiator may hold twice the free count and an accepting port eight times, so a server
  /// flooded by one client still accepts others.
  public func hasRoom(for holder: ChargedAccounts, margin: Int = 0) -> Bool {
    count(of: holder.opener) &* 4 &+ count(of: holder.acceptor) < (freeCount &- margin) &* 8
  }

  /// Returns the accounts that a slot is charged to.
  public func holder(of slot: Int) -> ChargedAccounts {
    ChargedAccounts(bits: words[Self.holders &+ slot])
  }

  /// Moves a slot's charge to other accounts.
  public func assign(_ slot: Int, to holder: ChargedAccounts) {
    let place = Self.holders &+ slot
    var old = words[place]
    while !words.replace(old, with: holder.bits, at: place) { old = words[place] }
    add(.max, to: ChargedAccounts(bits: old))
    add(1, to: holder)
  }

  @inline(__always)
  private func add(_ amount: UInt64, to holder: ChargedAccounts) {
    guard holder.opener != 0 else { return }
    add(amount, toAccount: 0)
    add(amount, toAccount: holder.opener)
    if holder.acceptor != 0 { add(amount, toAccount: holder.acceptor) }
  }

  @inline(__always)
  private func add(_ amount: UInt64, toAccount account: UInt16) {
    guard shard.number != 0 else {
      words.add(amount, at: Self.counts &+ Int(account))
      return
    }
    let place: Int = shard.pendingCharges(of: account)
    var pending: UInt64 = words[place] &+ amount
    // A negative number wraps around, and is also out of range.
    if pending >= 2 &* Self.batch {
      words.add(pending &- Self.batch, at: Self.counts &+ Int(account))
      pending = Self.batch
    }
    words[place] = pending
  }
}
