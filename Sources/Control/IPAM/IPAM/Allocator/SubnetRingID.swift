// SPDX-License-Identifier: Apache-2.0

public import Inet

/// Identifies the address ring of a named network whose subnet lies outside the allocation range.
public struct SubnetRingID: Hashable, Sendable {
  public let subnet: IPv4Prefix
  /// When the network was created, in Unix seconds. It keeps a stale ring from being merged into
  /// that of a later network with the same subnet.
  public let created: Int

  public init(_ subnet: IPv4Prefix, created: Int) {
    (self.subnet, self.created) = (subnet, created)
  }
}

/// The text is part of the wire and storage formats.
extension SubnetRingID: LosslessStringConvertible {
  public var description: String { "\(subnet)@\(created)" }

  public init?(_ description: String) {
    let parts: [Substring] = description.split(separator: "@", maxSplits: 1)
    guard parts.count == 2, let subnet = IPv4Prefix(String(parts[0])), let created = Int(parts[1]),
      SubnetValidator.problem(of: subnet) == nil
    else { return nil }
    self.init(subnet, created: created)
  }
}
