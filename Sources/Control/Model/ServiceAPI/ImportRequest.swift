// SPDX-License-Identifier: Apache-2.0

import Inet

/// The body of `POST /imports`, which gives an external machine a name and an address in some
/// networks. Also a part of the gossip and storage format.
package struct ImportRequest: StrictRequest {
  /// The DNS name in `networks`.
  package var name: String
  /// `HOST` for the whole device, or `HOST:PORT` for one port. Once stored, `HOST` is an address.
  package var target: String
  /// The port that clients connect to; nil for the target's.
  package var port: UInt16?
  /// The protocol of a single port; nil means TCP.
  package var transport: PortForwardRequest.Transport?
  /// Names of networks, `defaultNetwork`, or subnets.
  package var networks: [String]

  /// Stands for the default subnet. Docker and podman allow no network of that name.
  package static let defaultNetwork: String = "default"
  /// The maximum number of such imports per host.
  package static let countMax: Int = 64
  package static let networkCountMax: Int = 16

  package static let fields: [(name: String, accepted: String)] = [
    ("name", PortForwardRequest.accepted("name")),
    ("target", "a name or non-loopback IPv4 address like 192.0.2.3, or one port like db:5432"),
    ("port", "a port from 1 to 65535, if the target has a port"),
    ("transport", "tcp or udp, if the target has a port"),
    (
      "networks",
      "1 to \(networkCountMax) names from `weft networks`, \(defaultNetwork), or subnets like "
        + "10.40.0.0/24"
    ),
  ]

  /// Without `networks`, the import is for the default subnet.
  package init(
    name: String, target: String, port: UInt16? = nil,
    transport: PortForwardRequest.Transport? = nil, networks: [String] = []
  ) {
    (self.name, self.target, self.port, self.transport) = (name, target, port, transport)
    self.networks = networks.isEmpty ? [Self.defaultNetwork] : Set(networks).sorted()
  }

  package init(from decoder: any Decoder) throws {
    try Self.rejectUnknownFields(decoder)
    let values = try decoder.container(keyedBy: CodingKeys.self)
    self.init(
      name: try values.decode(String.self, forKey: .name),
      target: try values.decode(String.self, forKey: .target),
      port: try values.decodeNumber(UInt16.self, forKey: .port, of: Self.self),
      transport: try values.decodeIfPresent(PortForwardRequest.Transport.self, forKey: .transport),
      networks: try values.decodeIfPresent([String].self, forKey: .networks) ?? [])
  }

  /// The target without its port.
  package var host: String {
    get { String(target.prefix { $0 != ":" }) }
    set { target = newValue + target.drop { $0 != ":" } }
  }

  /// The only imported port or range; nil for a whole device.
  package var mapping: PortMapping? {
    PortForwardDestination(rawValue: target).flatMap {
      let own = PortRange(port ?? $0.port, count: $0.ports.count)
      return PortMapping(rawValue: "\(own):\($0.ports)/\((transport ?? .tcp).rawValue)")
    }
  }

  package func check() throws(RequestValidationError) {
    try PortForwardRequest.check(name: name)
    let isWhole: Bool = host == target
    guard PortForwardDestination(rawValue: isWhole ? "\(host):1" : target) != nil else {
      throw Self.invalid("target", "invalid target")
    }
    guard port != 0 else { throw Self.invalid("port", "port 0 is invalid") }
    guard !isWhole || port == nil && transport == nil else {
      throw Self.invalid(port == nil ? "transport" : "port", "a whole device has all ports")
    }
    guard isWhole || mapping != nil else {
      throw RequestValidationError("a range cannot be remapped", field: "port", accepted: "no port")
    }
    guard networks.count <= Self.networkCountMax else {
      throw Self.invalid("networks", "\(networks.count) networks are given")
    }
    for network in networks where !Self.isNetwork(network) {
      let text: String = TextTable.printable(String(network.prefix(64)))
      throw Self.invalid("networks", "'\(text)' is not a network")
    }
  }

  package static func isNetwork(_ text: String) -> Bool {
    if text.contains("/") {
      return IPv4Prefix(text).map { $0 == $0.subnet && 8...30 ~= $0.length } == true
    }
    return 1...128 ~= text.utf8.count
      && text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "_.-".contains($0)) }
  }
}
