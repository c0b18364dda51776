// SPDX-License-Identifier: Apache-2.0

public import Inet

/// Counts who has the entries of the `ConntrackTable`, so that nobody takes them all.
///
/// An entry is charged to whoever opened its connection: to the port if that was its station, whose
/// addresses may be made up, and otherwise to the other end's address and to the port's account
/// for what it accepts. Limits are dynamic thresholds, as in the shared buffer of a switch
/// (Choudhury and Hahne, IEEE/ACM Transactions on Networking 6, 1998): the less is free, the less
/// one account may have, so some is always left for those who have little.
///
/// Its words follow the stored ones of the table: the entries of each account, of which number 0
/// has the sum, and then the holder of each slot.
public struct ConntrackQuotas: BitwiseCopyable, Sendable {
  /// The accounts that an entry is charged to, by their numbers; 0 for none.
  public struct ChargedAccounts: BitwiseCopyable, Sendable, Hashable {
    /// That of whoever opened it.
    public let opener: UInt16
    /// That of the port which accepted it.
    public let acceptor: UInt16

    /// Of a free slot, and of an entry that a predecessor made.
    public static var nobody: ChargedAccounts { ChargedAccounts(bits: 0) }

    /// Of a connection that the station at a port opens.
    public init(openedAt port: PortIndex) {
      (opener, acceptor) = (0x1000 | port.number & 0xFFF, 0)
    }

    /// Of one that another address opens; `seed` decides which addresses share an account.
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

  /// Entries that are shared out: with more, searches get long and new keys find no slot.
  public static var capacity: Int { ConntrackTable.slotCount / 4 * 3 }
  /// Accounts there are.
  public static var accountCount: Int { 1 << 16 }
  static var wordCount: Int { accountCount + ConntrackTable.slotCount }
  private static var counts: Int { ConntrackTable.storedWordCount }
  private static var holders: Int { counts + accountCount }

  let words: SharedWords

  /// Entries of `capacity` that nobody has.
  public var freeCount: Int { Self.capacity &- Int(truncatingIfNeeded: words[Self.counts]) }

  /// The entries of an account.
  public func count(of account: UInt16) -> Int {
    account == 0 ? 0 : Int(truncatingIfNeeded: words[Self.counts &+ Int(account)])
  }

  /// Whether a holder may open another connection, were `margin` entries fewer free.
  ///
  /// An opener may have twice as many as are free, and a port accept eight times as many. So a
  /// server that one client floods still takes the others.
  public func hasRoom(for holder: ChargedAccounts, margin: Int = 0) -> Bool {
    count(of: holder.opener) &* 4 &+ count(of: holder.acceptor) < (freeCount &- margin) &* 8
  }

  /// Whom a slot's entry is charged to.
  public func holder(of slot: Int) -> ChargedAccounts {
    ChargedAccounts(bits: words[Self.holders &+ slot])
  }

  /// Charges a slot to a holder, and no longer to the one before.
  public func assign(_ slot: Int, to holder: ChargedAccounts) {
    let place = Self.holders &+ slot
    var old = words[place]
    while !words.replace(old, with: holder.bits, at: place) { old = words[place] }
    add(.max, to: ChargedAccounts(bits: old))
    add(1, to: holder)
  }

  private func add(_ amount: UInt64, to holder: ChargedAccounts) {
    guard holder.opener != 0 else { return }
    words.add(amount, at: Self.counts)
    words.add(amount, at: Self.counts &+ Int(holder.opener))
    if holder.acceptor != 0 { words.add(amount, at: Self.counts &+ Int(holder.acceptor)) }
  }
}
