// SPDX-License-Identifier: Apache-2.0

public import Inet

/// A ring entry: `peer` owns the addresses from `token` up to the next entry's token.
public struct RingEntry: Hashable, Sendable, Codable {
  /// The first IPv4 address of the entry.
  public var token: UInt32
  public var peer: PeerName
  /// Incremented on every change; the higher version wins a merge.
  public var version: UInt32
  /// The number of free addresses, as last advertised by the owner.
  public var free: UInt32

  public init(_ token: UInt32, _ peer: PeerName, version: UInt32 = 0, free: UInt32 = 0) {
    self.token = token
    self.peer = peer
    self.version = version
    self.free = free
  }

  /// Increments the version, saturating at the highest that peers accept.
  mutating func advance(by step: UInt32 = 1) {
    let limit = IPAMMessageLimits.version
    version = version < limit - step ? version + step : limit
  }
}
