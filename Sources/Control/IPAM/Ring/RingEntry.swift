// SPDX-License-Identifier: Apache-2.0

public import Inet

/// A token of the ring: from here up to the next one, addresses belong to a peer.
public struct RingEntry: Hashable, Sendable, Codable {
  /// The first address, as a number.
  public var token: UInt32
  /// The owner.
  public var peer: PeerName
  /// Grows with each change; of two statements the one with the higher version holds.
  public var version: UInt32
  /// How many addresses the owner could give out when it last said so.
  public var free: UInt32

  /// Puts an entry together.
  public init(_ token: UInt32, _ peer: PeerName, version: UInt32 = 0, free: UInt32 = 0) {
    self.token = token
    self.peer = peer
    self.version = version
    self.free = free
  }

  /// Moves the version on, but never to where other peers would refuse it.
  mutating func advance(by step: UInt32 = 1) {
    let limit = IPAMMessageLimits.version
    version = version < limit - step ? version + step : limit
  }
}
