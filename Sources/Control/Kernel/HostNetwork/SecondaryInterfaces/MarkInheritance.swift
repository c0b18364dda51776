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
  /// Means "on", as 1 does, but shows that Weft wrote last. runc applies `--sysctl` after the
  /// network is attached, so a container's own value can arrive after Weft's.
  private static let ownValue: String = "2"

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

  /// The settings that the container had not turned on.
  private var managed: [Sysctl] {
    Self.settings.indices.filter { (origin >> $0) & 1 == 0 }.map { Self.settings[$0] }
  }

  func turnOn() throws(HostNetworkError) {
    do {
      for setting in managed { try setting.set(Self.ownValue) }
    } catch {
      // The kernel documents only 0 and 1, so a later version may refuse other values.
      for setting in managed { try setting.set("1") }
    }
  }

  /// Turns off the managed sysctls that still have Weft's value, or all of them if none has.
  func restore() throws(HostNetworkError) {
    var unchanged: [Sysctl] = []
    for setting in managed where try setting.value() == Self.ownValue { unchanged.append(setting) }
    // Weft 0.6.0 wrote 1, as does the fallback of `turnOn`.
    for setting in unchanged.isEmpty ? managed : unchanged { try setting.set("0") }
  }
}
