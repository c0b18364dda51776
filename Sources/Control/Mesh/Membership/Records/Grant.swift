// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The networks that a limited host may use. Any full member may write it; the latest version wins.
package struct Grant: Equatable, Sendable {
  /// Ties a grant to its ticket and certificate. The 24 bits also begin the host's MAC addresses.
  package typealias ID = UInt32

  package struct Network: Equatable, Sendable {
    package let name: String
    package let subnet: IPv4Prefix
    /// The addresses in `subnet` that belong to the limited host.
    package let block: IPv4Prefix
    /// When the network was created, in Unix seconds.
    package let created: Int

    package init(name: String, subnet: IPv4Prefix, block: IPv4Prefix, created: Int) {
      (self.name, self.subnet, self.block, self.created) = (name, subnet, block, created)
    }
  }

  package let id: ID
  /// The writer's Unix time in seconds, raised if needed to exceed the previous version.
  let version: Int
  package let networks: [Network]

  /// Returns a locally administered unicast prefix whose first byte is neither Docker's 02 nor the
  /// Docker proxy's 06.
  static func makeID(random: inout some RandomNumberGenerator) -> ID {
    ID(truncatingIfNeeded: random.next()) & 0xFE_FFFF | 0x0A_0000
  }

  func replaces(_ other: Grant) -> Bool {
    version == other.version
      ? bytes.lexicographicallyPrecedes(other.bytes) : version > other.version
  }
}

extension Grant {
  init(_ reader: inout ByteReader) throws(MembershipError) {
    id = ID(try reader.number(width: 3))
    version = try reader.number(width: 7)
    networks = try reader.list { reader throws(MembershipError) in
      let name: String = try reader.text(lengthMax: 128)
      guard let subnet = IPv4Prefix(try reader.text()), let block = IPv4Prefix(try reader.text()),
        subnet.covers(block)
      else { throw .malformed }
      return Network(name: name, subnet: subnet, block: block, created: try reader.number(width: 7))
    }
  }

  var bytes: [UInt8] {
    let list: [[UInt8]] = networks.map { network in
      [UInt8](fields: [
        .init(text: network.name), .init(text: "\(network.subnet)"),
        .init(text: "\(network.block)"), .init(number: network.created, width: 7),
      ])
    }
    return [UInt8](fields: [
      .init(number: Int(id), width: 3), .init(number: version, width: 7), .init(list: list),
    ])
  }
}
