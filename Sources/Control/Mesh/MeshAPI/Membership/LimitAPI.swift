// SPDX-License-Identifier: Apache-2.0

package import APICore
package import FoundationEssentials
package import Inet

extension API {
  package static let limitHost = APIRequest<LimitRequest, LimitedHostReport>(
    .post, "/membership/grants", input: .json { try $0.check() }, output: .json,
    summary: "Replaces the networks of a limited host, and creates those that do not exist.",
    waitTime: { _ in .seconds(30) })
}

package struct LimitRequest: StrictRequest {
  package static let networkCountMax: Int = 16
  package static let defaultAddressCount: Int = 16
  package static let fields: [(name: String, accepted: String)] = [
    ("host", "a name of up to 63 lower-case letters, digits and '-', like vps"),
    ("networks", "up to \(networkCountMax) names from `weft networks`"),
    ("addresses", "a power of two from 4 to 1024"),
    ("invitation", "the signed records of a new invitation, in base 64"),
  ]

  package var host: String
  package var networks: [String]
  /// The size of the host's block in each network; nil keeps existing blocks.
  package var addresses: Int?
  /// A new invitation's signed records, which are gossiped only if the grant can be made.
  package var invitation: Data?

  package init(host: String, networks: [String], addresses: Int? = nil) {
    (self.host, self.networks, self.addresses) = (host, networks, addresses)
  }

  /// The command that grants `networks`. Advice must name them all, as the host loses the others.
  package static func command(host: String, networks: [String]) -> String {
    "weft limit \(host)" + networks.map { " --network \($0)" }.joined()
  }

  package func check() throws(RequestValidationError) {
    guard 1...63 ~= host.utf8.count, host.contains(where: \.isLetter),
      host.utf8.allSatisfy({ 48...57 ~= $0 || 97...122 ~= $0 || $0 == UInt8(ascii: "-") })
    else { throw Self.invalid("host", "the name of the limited host is no DNS label") }
    guard networks.count <= Self.networkCountMax else {
      throw Self.invalid("networks", "there are \(networks.count) networks")
    }
    guard !networks.contains("default") else {
      throw Self.invalid("networks", "a limited host cannot have the default subnet")
    }
    if let addresses, addresses.nonzeroBitCount != 1 || !(4...1024 ~= addresses) {
      throw Self.invalid("addresses", "a block cannot have \(addresses) addresses")
    }
  }
}

/// What a limited host was given.
package struct LimitedHostReport: Codable, Sendable, Equatable {
  package struct Network: Codable, Sendable, Equatable {
    package let name: String
    package let subnet: IPv4Prefix
    /// The host's own addresses in the subnet.
    package let block: IPv4Prefix
    /// The imports that the host reaches in the network, like `nas (192.0.2.10)`.
    package var imports: [String] = []
    /// Why the network is closed to the host for now; nil if it is open.
    package var suspended: String?

    package init(name: String, subnet: IPv4Prefix, block: IPv4Prefix) {
      (self.name, self.subnet, self.block) = (name, subnet, block)
    }
  }

  package let nickname: String
  /// Nil until the host has joined.
  package let name: PeerName?
  /// Whether this is the reporting host itself.
  package let local: Bool
  package let networks: [Network]

  package init(nickname: String, name: PeerName?, local: Bool, networks: [Network]) {
    (self.nickname, self.name, self.local, self.networks) = (nickname, name, local, networks)
  }
}
