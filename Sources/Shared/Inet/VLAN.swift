// SPDX-License-Identifier: Apache-2.0

/// A network of IEEE 802.1Q at one of the host's interfaces.
public struct VLAN: Hashable, Sendable, CustomStringConvertible {
  /// The name of the interface on which its frames have tags.
  public var parent: String
  /// What the tags say, 1 to 4094.
  public let number: UInt16

  /// Nil for a number that no VLAN has (IEEE 802.1Q, table 9-2).
  public init?(_ number: Int, on parent: String) {
    guard 1...4094 ~= number, !parent.isEmpty else { return nil }
    self.parent = parent
    self.number = UInt16(number)
  }

  /// Reads `eth1.100`.
  public init?(_ text: String) {
    guard let dot = text.lastIndex(of: "."), let number = Int(text[dot...].dropFirst()) else {
      return nil
    }
    self.init(number, on: String(text[..<dot]))
  }

  /// `eth1.100`.
  public var description: String { "\(parent).\(number)" }
}
