// SPDX-License-Identifier: Apache-2.0

internal import Forwarding

/// How ports and endpoints divide the MAC table, so that none keeps the others' stations out.
public struct MACTableQuotas: Sendable {
  /// Stations behind one port at most.
  public var portCountMax: Int = 8192
  /// The last quarter of the table is for locations that have fewer stations than this.
  public var modestCount: Int = 256
  /// Where stations are refused, a sweep forgets those that were not seen for this many seconds.
  public var crowdedAgeSeconds: UInt64 = 30

  /// The shares that suit most hosts.
  public init() {}

  /// Whether a location with `count` stations may have one more, when a table for `capacity` holds
  /// `total`.
  func admits(at location: Location, count: Int, total: Int, capacity: Int) -> Bool {
    (location.isEndpoint || count < portCountMax)
      && (count < modestCount || total < capacity - capacity / 4)
  }
}
