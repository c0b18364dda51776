// SPDX-License-Identifier: Apache-2.0

/// Keeps a worker that cannot keep up from spending its time on one sender's floods.
///
/// A flood costs a copy for each port and host, so a sender can overload a worker that is faster
/// than the sender. Heartbeats would then wait behind the floods. In each period of an overload, a
/// sender gets an allowance of copies, and beyond that one copy for every four frames. The limit
/// ends as soon as the worker has caught up.
///
/// A sender is a source MAC address. Its port or peer has a larger allowance, which limits a sender
/// that forges addresses.
struct FloodLimiter {
  private static var framesPerCopy: UInt32 { 4 }
  private static var senderDebtMax: UInt32 { 256 &* framesPerCopy }
  private static var originDebtMax: UInt32 { 4 &* senderDebtMax }

  struct Account {
    /// The index in `backlogs` for the source MAC address.
    fileprivate let sender: Int
    /// The index in `backlogs` for the ingress port or peer.
    fileprivate let origin: Int
  }

  /// Whether the worker is overloaded, so that floods are limited.
  private(set) var isActive: Bool = false
  private var periodStartTicks: UInt64 = 0
  /// The cost of recent floods in frames, by hash: source MACs, then ingress ports or peers.
  private var backlogs = [256 of UInt32](repeating: 0)

  /// Call after each iteration with `WaitPolicy.overloadPeriod`. Each period has new allowances.
  @inline(__always)
  mutating func follow(overloadPeriod start: UInt64?) {
    isActive = start != nil
    guard let start, start != periodStartTicks else { return }
    periodStartTicks = start
    backlogs = .init(repeating: 0)
  }

  /// Returns nil if the flood must be dropped.
  mutating func admit(from sender: UInt64, at origin: UInt32) -> Account? {
    let account = Account(sender: place(of: sender), origin: 128 &+ place(of: UInt64(origin)))
    backlogs[account.sender] &-= min(backlogs[account.sender], 1)
    backlogs[account.origin] &-= min(backlogs[account.origin], 1)
    let isWithinLimits: Bool =
      backlogs[account.sender] < Self.senderDebtMax && backlogs[account.origin] < Self.originDebtMax
    return isWithinLimits ? account : nil
  }

  mutating func charge(_ account: Account, copies: UInt64) {
    let cost: UInt32 = UInt32(truncatingIfNeeded: copies) &* Self.framesPerCopy
    backlogs[account.sender] &+= cost
    backlogs[account.origin] &+= cost
  }

  /// The hash changes with each period, so that no two senders share a place for long.
  private func place(of key: UInt64) -> Int {
    Int(truncatingIfNeeded: ((key ^ periodStartTicks) &* 0x9E37_79B9_7F4A_7C15) >> 57)
  }
}
