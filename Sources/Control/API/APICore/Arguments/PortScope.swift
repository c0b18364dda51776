// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The one address or interface of a host at which a private port is open.
package enum PortScope: RawRepresentable, Codable, Hashable, Sendable {
  case address(UnderlayAddress)
  case interface(String)

  /// Describes the syntax in error messages.
  package static let accepted: String =
    "an interface or address of the host, like wg0, 10.8.0.1, 127.0.0.1 or [fd00::1]"

  /// An IPv6 address is in brackets, as in Docker's `-p`.
  package var rawValue: String {
    switch self {
    case .address(let address): address.isIPv6 ? "[\(address)]" : "\(address)"
    case .interface(let name): name
    }
  }

  package init?(rawValue text: String) {
    let isBracketed: Bool = text.hasPrefix("[") && text.hasSuffix("]")
    if let address = UnderlayAddress(isBracketed ? String(text.dropFirst().dropLast()) : text) {
      let isLocalhost: Bool = ["127.0.0.1", "::1"].contains(address.description)
      guard address.isIPv6 == isBracketed, address.isUnicast || isLocalhost else { return nil }
      self = .address(address)
    } else {
      guard text.utf8.count < 16, text.first?.isLetter == true, text != "localhost",
        text.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || "-_.".contains($0)) })
      else { return nil }
      self = .interface(text)
    }
  }

  package var isLoopback: Bool {
    if case .address(let address) = self { address.isLoopback } else { false }
  }

  /// Parses `[SCOPE:]PORTS[:TARGETS]`, in which a scope requires both. A range must equal its
  /// targets, and cannot be at a loopback address.
  package static func parse(
    ports text: Substring
  ) -> (scope: PortScope?, port: UInt16, target: UInt16, count: UInt16)? {
    let parts: [Substring] = text.split(separator: ":", omittingEmptySubsequences: false)
    let ranges: [PortRange?] = parts.suffix(2).map { PortRange($0) }
    guard case let ports?? = ranges.first, case let targets?? = ranges.last,
      ports == targets || max(ports.count, targets.count) == 1
    else { return nil }
    let scope = PortScope(rawValue: parts.dropLast(2).joined(separator: ":"))
    guard scope != nil || parts.count <= 2, ports.count == 1 || scope?.isLoopback != true else {
      return nil
    }
    return (scope, ports.first, targets.first, ports.count)
  }
}

// Nil stands for all addresses of the host.
extension PortScope? {
  /// The text before the port number.
  package var prefix: String { map { "\($0.rawValue):" } ?? "" }

  /// Whether one port number cannot be used in both scopes.
  package func overlaps(_ other: PortScope?) -> Bool {
    self == nil || other == nil || self == other
  }
}
