// SPDX-License-Identifier: Apache-2.0

internal import Inet

/// A peer to dial, written `host` or `host:port`.
package struct PeerTarget: Hashable, Sendable, LosslessStringConvertible {
  /// A hostname or IP address, without brackets.
  package let host: String
  /// The TCP port; nil for this host's own mesh port.
  package let port: UInt16?

  /// Describes the syntax in error messages.
  package static let accepted =
    "a hostname or address with an optional port, like host-b, 192.0.2.2:6783 or [2001:db8::2]:6783"

  /// Parses `host[:port]`. An IPv6 address needs brackets if a port follows.
  package init?(_ description: String) {
    let isEnclosed: Bool = description.first == "[" && description.last == "]"
    let bare: IPv6Address? = IPv6Address(
      isEnclosed ? String(description.dropFirst().dropLast()) : description)
    let whole: UnderlaySocketAddress? =
      description.first == "[" ? UnderlaySocketAddress(description) : nil
    if let address: IPv6Address = bare ?? whole?.address.mapped {
      guard address.isUnicast || address == .loopback, whole?.port != 0 else { return nil }
      (host, port) = (address.description, whole?.port)
      return
    }
    let parts = description.split(separator: ":", omittingEmptySubsequences: false)
    guard 1...2 ~= parts.count, PeerTarget.isHost(parts[0]) else { return nil }
    host = String(parts[0])
    guard parts.count == 2 else {
      port = nil
      return
    }
    guard parts[1].utf8.count <= 5, parts[1].utf8.allSatisfy({ 48...57 ~= $0 }),
      let number = UInt16(parts[1]), number > 0
    else { return nil }
    port = number
  }

  package var description: String {
    port.map { host.contains(":") ? "[\(host)]:\($0)" : "\(host):\($0)" } ?? host
  }

  /// Whether `text` is an RFC 1123 hostname (underscores allowed) or an IPv4 host address.
  private static func isHost(_ text: Substring) -> Bool {
    guard 1...253 ~= text.utf8.count else { return false }
    let labels = text.split(separator: ".", omittingEmptySubsequences: false)
    let isName = labels.allSatisfy { label in
      1...63 ~= label.utf8.count && label.utf8.allSatisfy(isInLabel) && !label.hasPrefix("-")
        && !label.hasSuffix("-")
    }
    // Resolvers treat a name with a numeric last label as an IP address.
    guard isName, let last = labels.last else { return false }
    return last.utf8.allSatisfy { 48...57 ~= $0 }
      ? IPv4Address(String(text))?.isPossiblePeer == true : true
  }

  private static func isInLabel(_ byte: UInt8) -> Bool {
    48...57 ~= byte || 65...90 ~= byte || 97...122 ~= byte || byte == 45 || byte == 95
  }
}

extension IPv4Address {
  /// Unicast or loopback; the latter allows several peers on one machine.
  fileprivate var isPossiblePeer: Bool { isUnicast || bits >> 24 == 127 }
}
