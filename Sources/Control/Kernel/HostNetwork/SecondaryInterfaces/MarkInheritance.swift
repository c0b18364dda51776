// SPDX-License-Identifier: Apache-2.0

/// The sysctls with which an accepted socket inherits a packet's mark, and with it the route's MTU.
/// Resets and ICMP errors use the mark too.
struct MarkInheritance {
  private static let accepting = Sysctl("net/ipv4/tcp_fwmark_accept")
  private static let settings: [Sysctl] = [
    accepting, Sysctl("net/ipv4/fwmark_reflect"), Sysctl("net/ipv6/fwmark_reflect"),
  ]
  /// No routing daemon has the protocol numbers from here to 231.
  private static let originBase: UInt8 = 224

  /// The low bits say which settings the container had turned on itself. This is kept as the
  /// protocol of Weft's rules, and so lasts as long as the namespace.
  let origin: UInt8

  /// Call before Weft has changed a setting.
  static func current() throws(HostNetworkError) -> MarkInheritance {
    var bits: UInt8 = 0
    for (index, setting) in settings.enumerated() {
      let value: String = try setting.value() ?? "0"
      if value != "0" { bits |= 1 << index }
    }
    return MarkInheritance(origin: bits == 0 ? 0 : originBase | bits)
  }

  static func isOn() throws(HostNetworkError) -> Bool { try accepting.value() != "0" }

  /// Changes the settings that are not the container's.
  func set(isOn: Bool) throws(HostNetworkError) {
    for (index, setting) in Self.settings.enumerated() where (origin >> index) & 1 == 0 {
      try setting.set(isOn ? "1" : "0")
    }
  }
}
