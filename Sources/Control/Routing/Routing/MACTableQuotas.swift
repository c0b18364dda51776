// SPDX-License-Identifier: Apache-2.0

internal import Forwarding

/// Quotas that keep one port or endpoint from filling the MAC table.
public struct MACTableQuotas: Sendable {
  /// The maximum number of MAC entries per port.
  public var portCountMax: Int = 8192
  /// The last quarter of the table is reserved for locations with fewer entries than this.
  public var smallLocationCountMax: Int = 256
  /// The shorter ageing time of locations at their quota.
  public var crowdedAgeSeconds: UInt64 = 30

  public init() {}

  /// Whether a location with `count` entries may add one while the table holds `total`.
  func admits(at location: Location, count: Int, total: Int, capacity: Int) -> Bool {
    (location.isEndpoint || count < portCountMax)
      && (count < smallLocationCountMax || total < capacity - capacity / 4)
  }
}
