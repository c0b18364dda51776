// SPDX-License-Identifier: Apache-2.0

public import Inet

/// A name that a container of this host has for one of its addresses.
public struct StoredName: Hashable, Sendable {
  /// The whole name, with a dot at its end.
  public let hostname: String
  /// The container's identifier.
  public let container: String
  /// The address.
  public let address: IPv4Address

  /// Describes a name.
  public init(hostname: String, container: String, address: IPv4Address) {
    self.hostname = hostname
    self.container = container
    self.address = address
  }
}

/// How a name is balanced, or how much one of its addresses counts.
public struct StoredDNSRule: Hashable, Sendable {
  /// The whole name, with a dot at its end.
  public let hostname: String
  /// The address that it is about; nil: the name.
  public let address: IPv4Address?
  /// A weight, or the number of a way to balance.
  public let value: UInt16
  /// When it was set, in seconds since 1970.
  public let since: Int64

  /// Describes a rule.
  public init(hostname: String, address: IPv4Address?, value: UInt16, since: Int64) {
    self.hostname = hostname
    self.address = address
    self.value = value
    self.since = since
  }
}
