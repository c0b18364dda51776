// SPDX-License-Identifier: Apache-2.0

package import Inet

/// A cluster-wide virtual IP that load-balances across replicas. This is the body of `POST
/// /cluster/services` and also the gossip and storage format.
package struct BalancedService: StrictRequest {
  /// How a replica is selected for a new connection.
  package enum Algorithm: String, Codable, CaseIterable, Sendable {
    case roundRobin = "round-robin"
    case random
    /// Consistent hashing on the client's address and port.
    case maglev
    /// Hashing on the client's address only.
    case affinity
  }

  /// Which hosts open the published ports.
  package enum Mode: String, Codable, CaseIterable, Sendable {
    /// Every host opens the published ports and forwards to any replica.
    case ingress
    /// Only hosts with replicas open the published ports, and forward to their local replicas.
    case host
  }

  /// The replicas whose TCP connections are reset.
  package enum Reset: String, Codable, CaseIterable, Sendable {
    /// Those that have ended, and unreachable ones while another is up.
    case gone
    /// Also those that fail their health check.
    case failing
  }

  /// The service's DNS name.
  package var name: String
  /// The virtual IP or, before creation, the subnet to allocate it from.
  package var address: AddressArgument = .defaultSubnet
  /// Maps service ports to replica ports.
  package var ports: [PortMapping] = []
  /// Selects the backends. If several selectors match a replica, the last one sets its weight.
  package var replicas: [ReplicaSelector] = []
  package var balance: Algorithm = .roundRobin
  /// Whether new connections go only to the nearest replicas; nil means false.
  package var nearby: Bool?
  /// Nil means `gone`.
  package var reset: Reset?
  /// Maps host ports to service ports.
  package var publish: [PortMapping] = []
  /// Which hosts open the ports in `publish`.
  package var mode: Mode = .ingress
  /// The replicas' health check; if nil, every replica counts as healthy.
  package var check: HealthCheck?
  /// The health check interval in seconds.
  package var interval: UInt16 = 2
  /// The number of consecutive failed health checks after which a replica is excluded.
  package var failures: UInt16 = 2

  /// The maximum length of each list field.
  private static let countMax: Int = 64

  /// The options with one value. Each is a flag of `weft service create` and `update`, a key of
  /// `[[service]]` and a field of the API.
  package static let options: [ServiceOption] = [
    .choice("balance", \.balance, help: "How a connection gets its replica."),
    .flag(
      "nearby", \.nearby,
      help: "Prefer replicas on the client's host, then those with the shortest round trip."),
    .choice(
      "mode", \.mode, help: "Whether every host publishes (ingress), or only those with replicas."),
    ServiceOption(
      name: "check", syntax: .text(["tcp[:PORT]", "http[:PORT][/PATH]", "none"], "a health check"),
      accepted: "tcp or http/PATH, and with a port like tcp:81 if the service has no TCP port",
      defaultValue: "none", help: "The replicas' health check."
    ) { service, text in
      service.check = HealthCheck(rawValue: text)
      return service.check != nil || text == "none"
    },
    .number("interval", \.interval, 1...3600, unit: "seconds", help: "The time between checks."),
    .number(
      "failures", \.failures, 1...100,
      help: "How many checks in a row must fail to exclude a replica."),
    .choice("reset", \.resetRule, help: "The replicas whose connections are reset."),
  ]

  private var resetRule: Reset {
    get { reset ?? .gone }
    set { reset = newValue == .gone ? nil : newValue }
  }

  package static let fields: [(name: String, accepted: String)] =
    otherFields + options.map { ($0.name, $0.accepted) }

  private static let otherFields: [(name: String, accepted: String)] = [
    ("name", PortForwardRequest.accepted("name")),
    ("address", "one in the subnet of its replicas like 10.32.9.1/12, or net:10.40.0.0/24"),
    (
      "ports",
      "1 to \(countMax) different ports like 80, 80:8080 or 53/udp; an ascending range like "
        + "7000-7099 counts as one, and cannot be mapped to other ports"
    ),
    ("replicas", "up to \(countMax) like web, app=web,tier=a or 10.32.0.7, with a weight web@3"),
    (
      "publish",
      "up to \(countMax) distinct host ports, each mapped to a service port, like 8080:80, or "
        + "after an interface or address, like wg0:8080:80 or [fd00::1]:8080:80; a range is "
        + "7000-7099 or wg0:7000-7099:7000-7099, but not at a loopback address"
    ),
  ]

  package init(name: String) { self.name = name }

  package init(from decoder: any Decoder) throws {
    try Self.rejectUnknownFields(decoder)
    let values = try decoder.container(keyedBy: CodingKeys.self)
    name = try values.decode(String.self, forKey: .name)
    address = try values.decodeIfPresent(AddressArgument.self, forKey: .address) ?? address
    ports = try values.decode([PortMapping].self, forKey: .ports)
    replicas = try values.decodeIfPresent([ReplicaSelector].self, forKey: .replicas) ?? []
    balance = try values.decodeIfPresent(Algorithm.self, forKey: .balance) ?? balance
    if try values.decodeIfPresent(Bool.self, forKey: .nearby) == true { nearby = true }
    if try values.decodeIfPresent(Reset.self, forKey: .reset) == .failing { reset = .failing }
    publish = try values.decodeIfPresent([PortMapping].self, forKey: .publish) ?? []
    publish = publishInRecordOrder
    mode = try values.decodeIfPresent(Mode.self, forKey: .mode) ?? mode
    check = try values.decodeIfPresent(HealthCheck.self, forKey: .check)
    interval = try values.decodeNumber(UInt16.self, forKey: .interval, of: Self.self) ?? interval
    failures = try values.decodeNumber(UInt16.self, forKey: .failures, of: Self.self) ?? failures
  }

  /// The virtual IP; nil until it is allocated.
  package var prefix: IPv4Prefix? { if case .address(let prefix) = address { prefix } else { nil } }

  /// The published ports that are open at one address or interface only.
  package var privatePorts: [PortMapping] { publish.filter { $0.scope != nil } }

  package var prefersNearby: Bool { nearby == true }

  package var hasRanges: Bool { ports.contains(where: \.isRange) }

  /// The replica port used for health checks.
  package var checkedPort: UInt16? { check?.port ?? ports.first { !$0.isUDP }?.target }

  /// Returns the service port that a published port maps to.
  package func port(behind published: PortMapping) -> PortMapping? {
    ports.first { $0.ports.covers(published.targets) && $0.isUDP == published.isUDP }
  }

  package func validate() throws(RequestValidationError) {
    func demand(_ holds: Bool, _ field: String, _ mistake: String) throws(RequestValidationError) {
      if !holds {
        throw Self.invalid(field, mistake)
      }
    }
    try PortForwardRequest.check(name: name)
    _ = try AddressListValidator.sorted([address])
    try demand(prefix?.length ?? 0 <= 30, "address", "\(address) has no room for replicas")
    try demand(!ports.isEmpty, "ports", "the service has no port")
    try demand(
      ports.allSatisfy { $0.scope == nil }, "ports", "only a published port has an address")
    try demand(
      forRecord.replicas.count <= Self.countMax, "replicas",
      hasRanges
        ? "too many replicas and ranges"
        : privatePorts.isEmpty
          ? "too many replicas are named" : "too many replicas and private ports")
    for (field, list) in [("ports", ports), ("publish", publish)] {
      try demand(list.count <= Self.countMax, field, "\(list.count) ports are given")
      for one in list {
        try demand(
          list.count(where: one.collides) == 1, field,
          "\(one.isRange ? "a port of" : "port") \(one.ports) is given twice")
      }
    }
    for one in publish {
      try demand(
        port(behind: one) != nil, "publish", "\(one.rawValue) does not map to a service port")
    }
    try demand(check == nil || checkedPort != nil, "check", "the check has no port")
    try demand(
      1...3600 ~= interval, "interval", "a check interval of \(interval) seconds is out of range")
    try demand(
      1...100 ~= failures, "failures", "a failure threshold of \(failures) is out of range")
  }
}

/// A port translation, written `[SCOPE:]PORTS[:TARGETS][/udp]` on the command line and in JSON.
package struct PortMapping: PortTranslation, RawRepresentable, Codable, Hashable, Sendable {
  /// Where a published port is open; nil for all addresses of the host.
  package let scope: PortScope?
  /// The port that clients connect to.
  package let port: UInt16
  /// The port that traffic is forwarded to.
  package let target: UInt16
  package let count: UInt16
  package let isUDP: Bool
  package var rawValue: String { "\(scope.prefix)\(ports):\(targets)/\(transport)" }
  var transport: String { isUDP ? "udp" : "tcp" }

  package init?(rawValue text: String) {
    let suffix: String = text.suffix(4).lowercased()
    isUDP = suffix == "/udp"
    let ports: Substring = text.dropLast(isUDP || suffix == "/tcp" ? 4 : 0)
    guard let parsed = PortScope.parse(ports: ports) else { return nil }
    (scope, port, target, count) = parsed
  }

  /// Whether both use the same listening port and protocol.
  package func collides(with other: Self) -> Bool {
    ports.overlaps(other.ports) && isUDP == other.isUDP && scope.overlaps(other.scope)
  }
}

/// Selects replicas by name, labels or address, with an optional `@WEIGHT` suffix.
package struct ReplicaSelector: RawRepresentable, Codable, Hashable, Sendable {
  package enum Criterion: Sendable {
    /// A lowercase DNS name, with or without the domain.
    case name(String)
    /// All labels must match.
    case labels([String: String])
    /// The replica's address. Outside the service's subnet, it need not belong to a container.
    case address(IPv4Address)
  }

  /// The selector as the user wrote it.
  package let rawValue: String
  package let mark: Criterion
  /// The relative weight of each matching replica; 0 stops new connections.
  package let weight: UInt16

  package init?(rawValue text: String) {
    let parts = text.split(separator: "@", maxSplits: 1, omittingEmptySubsequences: false)
    guard let share = parts.count == 2 ? UInt16(parts[1]) : 1 else { return nil }
    (rawValue, weight) = (text, share)
    let word = String(parts[0])
    if let address = IPv4Address(word), address.isUnicast {
      mark = .address(address)
    } else if DockerName.isName(word), word.contains(where: \.isLetter) {
      mark = .name(word.lowercased())
    } else if let labels = try? Labels.read(word.split(separator: ",")), !labels.isEmpty {
      mark = .labels(labels)
    } else {
      return nil
    }
  }
}

/// A replica health check, written `tcp[:PORT]` or `http[:PORT][/PATH]`.
package struct HealthCheck: RawRepresentable, Codable, Equatable, Sendable {
  package let rawValue: String
  /// The replica port to probe; nil for the service's first TCP target port.
  package let port: UInt16?
  /// The HTTP request path; nil for a TCP connect check.
  package let path: String?

  package init?(rawValue text: String) {
    let rest = String(text.drop { $0 != "/" })
    let parts = text.prefix { $0 != "/" }
      .split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
    let number = parts.count == 2 ? UInt16(parts[1]) ?? 0 : nil
    guard parts[0] == "http" || parts[0] == "tcp" && rest.isEmpty, number != 0,
      text.utf8.count <= 1024, text.utf8.allSatisfy({ 0x21...0x7E ~= $0 })
    else { return nil }
    (rawValue, port) = (text, number)
    path = parts[0] == "tcp" ? nil : rest.isEmpty ? "/" : rest
  }
}
