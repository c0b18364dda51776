// SPDX-License-Identifier: Apache-2.0

package import Inet

/// Which address something is to get, in Weave's syntax.
package enum AddressArgument: Hashable, Sendable {
  /// `10.32.0.5/12` or `ip:10.32.0.5/12`: this one.
  case address(IPv4Prefix)
  /// `net:10.40.0.0/24`: any of this subnet.
  case subnet(IPv4Prefix)
  /// `net:default`: any of the default subnet.
  case defaultSubnet

  /// What can be typed.
  package static let accepted =
    "an address with its subnet's prefix length like 10.32.0.5/12 or ip:10.32.0.5/12, a subnet like"
    + " net:10.40.0.0/24, or net:default"

  /// The address, if it is a certain one.
  package var certain: IPv4Prefix? { if case .address(let prefix) = self { prefix } else { nil } }

  /// Whether an address that somebody has is what this stands for.
  package func means(_ held: IPv4Prefix, defaultSubnet: IPv4Prefix?) -> Bool {
    let own = IPv4Prefix(held.network, clamping: held.length)
    return switch self {
    case .address(let prefix): prefix.address == held.address
    case .subnet(let subnet): subnet == own
    case .defaultSubnet: defaultSubnet == own
    }
  }

  /// Why no address of a subnet can be given out; nil if some can.
  package static func problem(ofSubnet subnet: IPv4Prefix) -> String? {
    if subnet.length > 30 {
      return "has fewer than 4 addresses; its prefix length is 30 at most"
    }
    guard subnet.address == subnet.network else {
      return "has host bits set; the subnet is \(subnet.network)/\(subnet.length)"
    }
    return nil
  }
}

extension [AddressArgument] {
  /// Addresses in the order of the first argument that stands for each; others come last.
  package func ordering(_ held: [IPv4Prefix], defaultSubnet: IPv4Prefix?) -> [IPv4Prefix] {
    let ranks: [Int] = held.map { prefix in
      firstIndex { $0.means(prefix, defaultSubnet: defaultSubnet) } ?? count
    }
    return zip(ranks, held).sorted { $0.0 < $1.0 }.map(\.1)
  }
}

extension AddressArgument: LosslessStringConvertible, Codable {
  /// As it is typed, an address without `ip:`.
  package var description: String {
    switch self {
    case .address(let prefix): prefix.description
    case .subnet(let prefix): "net:\(prefix)"
    case .defaultSubnet: "net:default"
    }
  }

  /// Reads one argument; nil for what is none.
  ///
  /// Whether its values make sense is asked later.
  package init?(_ text: String) {
    if text == "net:default" {
      self = .defaultSubnet
    } else if text.hasPrefix("net:") {
      guard let prefix = IPv4Prefix(String(text.dropFirst(4))) else { return nil }
      self = .subnet(prefix)
    } else {
      let address = text.hasPrefix("ip:") ? String(text.dropFirst(3)) : text
      guard let prefix = IPv4Prefix(address) else { return nil }
      self = .address(prefix)
    }
  }

  /// Decodes what is typed.
  package init(from decoder: any Decoder) throws {
    let container = try decoder.singleValueContainer()
    guard let argument = AddressArgument(try container.decode(String.self)) else {
      throw DecodingError.dataCorruptedError(
        in: container, debugDescription: "not \(Self.accepted)")
    }
    self = argument
  }

  /// Encodes what is typed.
  package func encode(to encoder: any Encoder) throws {
    var container = encoder.singleValueContainer()
    try container.encode(description)
  }
}
