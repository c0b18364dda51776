// SPDX-License-Identifier: Apache-2.0

package import Inet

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

  /// The only imported port; nil for a whole device.
  package var mapping: PortMapping? {
    PortForwardDestination(rawValue: target).flatMap {
      PortMapping(rawValue: "\(port ?? $0.port):\($0.port)/\((transport ?? .tcp).rawValue)")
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
    guard networks.count <= Self.networkCountMax else {
      throw Self.invalid("networks", "\(networks.count) networks are given")
    }
    for network in networks where !Self.isNetwork(network) {
      let text: String = TextTable.printable(String(network.prefix(64)))
      throw Self.invalid("networks", "'\(text)' is not a network")
    }
  }

  private static func isNetwork(_ text: String) -> Bool {
    if text.contains("/") {
      return IPv4Prefix(text).map { $0 == $0.subnet && 8...30 ~= $0.length } == true
    }
    return 1...128 ~= text.utf8.count
      && text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "_.-".contains($0)) }
  }
}

/// One host's import of a name.
package struct ImportReport: Codable, Equatable, Sendable {
  package enum State: String, Codable, Sendable {
    /// The host forwards the network's connections.
    case active
    /// The host takes over if the active one fails.
    case standby
    /// The network does not exist, or the host has no address in it yet.
    case waiting
    /// Frames do not reach the host, or no weftd runs there.
    case unreachable
    /// The host runs a version that ignores the import.
    case outdated
  }

  package struct Network: Codable, Equatable, Sendable {
    /// An element of `ImportRequest.networks`.
    package let name: String
    /// The import's address in the network; nil until there is one.
    package let address: IPv4Prefix?
    package let state: State

    package init(_ name: String, address: IPv4Prefix?, state: State) {
      (self.name, self.address, self.state) = (name, address, state)
    }
  }

  package let service: ImportRequest
  /// The nickname of the importing host.
  package let host: String
  /// Whether that is the reporting host.
  package let local: Bool
  package let networks: [Network]

  package init(_ service: ImportRequest, host: String, local: Bool, networks: [Network]) {
    (self.service, self.host, self.local, self.networks) = (service, host, local, networks)
  }
}

extension API {
  package static let listImports = APIRequest<Void, [ImportReport]>(
    .get, "/imports", input: .empty, output: .json,
    summary: "Lists all hosts' imports for networks.")

  package static let setImport = APIRequest<ImportRequest, ImportReport>(
    .post, "/imports", input: .json { try $0.check() }, output: .json, traits: [.cancellable],
    summary: """
      Imports a device, or one of its ports, for some networks, and returns the import. Replaces \
      this host's import of that name.
      """)

  package static let removeImport = APIRequest<(name: String, host: String?), ImportReport>(
    .delete, "/imports/{name}",
    input: APIRequestCodec<String>.path.form(
      ["host"],
      encode: { input in
        RequestParts(
          path: [input.name],
          query: FormParameters(input.host.map { [("host", $0)] } ?? []).encoded)
      },
      decode: { ($0, $1.values(of: "host").last) }),
    output: .json,
    summary: "Removes the import of this host, or of `host`, and returns it.")
}

extension TextReport {
  /// `weft service ls`: one line for each importing host and network.
  package static func text(ofImports reports: [ImportReport]) -> String {
    var table = TextTable(
      titles: "IMPORT", "NETWORK", "ADDRESS", "PORTS", "HOST", "TARGET", "STATE")
    for report in reports {
      for network in report.networks {
        table.append([
          report.service.name, network.name, network.address?.address.description ?? "-",
          report.service.mapping?.rawValue ?? "all", report.host, report.service.host,
          network.state.rawValue,
        ])
      }
    }
    return table.text()
  }
}
