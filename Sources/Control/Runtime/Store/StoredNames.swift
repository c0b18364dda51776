// SPDX-License-Identifier: Apache-2.0

public import Inet

/// A persisted DNS record of a local container.
public struct StoredDNSRecord: Hashable, Sendable {
  /// The fully qualified name with a trailing dot.
  public let hostname: String
  /// The ID of the container that owns the record.
  public let container: String
  public let address: IPv4Address

  public init(hostname: String, container: String, address: IPv4Address) {
    self.hostname = hostname
    self.container = container
    self.address = address
  }
}

/// A persisted balancing policy of a DNS name, or weight of one of its addresses.
public struct StoredDNSBalancingRule: Hashable, Sendable {
  /// The fully qualified name with a trailing dot.
  public let hostname: String
  /// The weighted address, or nil if the rule is the name's policy.
  public let address: IPv4Address?
  /// The weight of `address` or, if that is nil, the encoded balancing policy.
  public let value: UInt16
  /// When the rule was set, in Unix seconds.
  public let since: Int64

  public init(hostname: String, address: IPv4Address?, value: UInt16, since: Int64) {
    self.hostname = hostname
    self.address = address
    self.value = value
    self.since = since
  }
}
