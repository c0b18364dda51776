// SPDX-License-Identifier: Apache-2.0

package import Inet

/// A static address or a subnet to allocate from, in Weave Net's syntax.
package enum AddressArgument: Hashable, Sendable {
  /// A static address: `10.32.0.5/12` or `ip:10.32.0.5/12`.
  case address(IPv4Prefix)
  /// Any address in a subnet: `net:10.40.0.0/24`.
  case subnet(IPv4Prefix)
  /// Any address in the default subnet: `net:default`.
  case defaultSubnet

  /// Describes the syntax in error messages.
  package static let accepted =
    "an address with its subnet's prefix length like 10.32.0.5/12 or ip:10.32.0.5/12, a subnet like"
    + " net:10.40.0.0/24, or net:default"

  /// The static address; nil if one must be allocated.
  package var certain: IPv4Prefix? { if case .address(let prefix) = self { prefix } else { nil } }

  /// Whether an assigned address matches this argument.
  package func means(_ held: IPv4Prefix, defaultSubnet: IPv4Prefix?) -> Bool {
    let own = held.subnet
    return switch self {
    case .address(let prefix): prefix.address == held.address
    case .subnet(let subnet): subnet == own
    case .defaultSubnet: defaultSubnet == own
    }
  }

  /// Returns an error message if the subnet is unusable for allocation.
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
  /// Sorts addresses by the first argument that each matches. Unmatched addresses come last.
  package func ordering(_ held: [IPv4Prefix], defaultSubnet: IPv4Prefix?) -> [IPv4Prefix] {
    let ranks: [Int] = held.map { prefix in
      firstIndex { $0.means(prefix, defaultSubnet: defaultSubnet) } ?? count
    }
    return zip(ranks, held).sorted { $0.0 < $1.0 }.map(\.1)
  }
}

extension AddressArgument: LosslessStringConvertible, Codable {
  /// The command-line form, without the optional `ip:`.
  package var description: String {
    switch self {
    case .address(let prefix): prefix.description
    case .subnet(let prefix): "net:\(prefix)"
    case .defaultSubnet: "net:default"
    }
  }

  /// Parses an argument, checking only its syntax.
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

  package init(from decoder: any Decoder) throws {
    let container = try decoder.singleValueContainer()
    guard let argument = AddressArgument(try container.decode(String.self)) else {
      throw DecodingError.dataCorruptedError(
        in: container, debugDescription: "not \(Self.accepted)")
    }
    self = argument
  }

  package func encode(to encoder: any Encoder) throws {
    var container = encoder.singleValueContainer()
    try container.encode(description)
  }
}
