// SPDX-License-Identifier: Apache-2.0

/// An IEEE 802.1Q VLAN on one of the host's interfaces.
public struct VLAN: Hashable, Sendable, CustomStringConvertible {
  /// The name of the trunk interface.
  public var parent: String
  /// The VLAN ID, 1 to 4094.
  public let number: UInt16

  /// Returns nil for an invalid VLAN ID (IEEE 802.1Q, table 9-2) or an empty parent.
  public init?(_ number: Int, on parent: String) {
    guard 1...4094 ~= number, !parent.isEmpty else { return nil }
    self.parent = parent
    self.number = UInt16(number)
  }

  /// Parses a name such as `eth1.100`.
  public init?(_ text: String) {
    guard let dot = text.lastIndex(of: "."), let number = Int(text[dot...].dropFirst()) else {
      return nil
    }
    self.init(number, on: String(text[..<dot]))
  }

  public var description: String { "\(parent).\(number)" }
}
