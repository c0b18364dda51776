// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The body of `POST /cluster/services`: an address that stands for replicas, on all hosts.
///
/// It is also what hosts tell each other and keep of it.
package struct BalancedService: StrictRequest {
  /// How a new connection finds its replica.
  package enum Algorithm: String, Codable, CaseIterable, Sendable {
    /// In turn.
    case roundRobin = "round-robin"
    /// By chance.
    case random
    /// By the client's address and port.
    case maglev
    /// By the client's address alone.
    case affinity
  }

  /// Where published ports are open.
  package enum Mode: String, Codable, CaseIterable, Sendable {
    /// On every host, for all replicas.
    case ingress
    /// On a host that has replicas, for those.
    case host
  }

  /// What containers find it by.
  package var name: String
  /// Its address, or until it is made the subnet to get one of.
  package var address: AddressArgument = .defaultSubnet
  /// From its own ports to those of replicas.
  package var ports: [PortMapping] = []
  /// Who answers; of several that choose a replica the last gives its weight.
  package var replicas: [ReplicaSelector] = []
  /// How a new connection finds its replica.
  package var balance: Algorithm = .roundRobin
  /// From ports of hosts to its own.
  package var publish: [PortMapping] = []
  /// Where these are open.
  package var mode: Mode = .ingress
  /// Nil: every replica counts as healthy.
  package var check: HealthCheck?
  /// Seconds from one check to the next.
  package var interval: UInt16 = 2
  /// Checks that fail in a row before a replica is left out.
  package var failures: UInt16 = 2

  /// Entries of each list at most.
  private static let countMax: Int = 64

  /// Every JSON key and what it accepts.
  package static let fields: [(name: String, accepted: String)] = [
    ("name", ServiceRequest.accepted("name")),
    ("address", "one in the subnet of its replicas like 10.32.9.1/12, or net:10.40.0.0/24"),
    ("ports", "1 to \(countMax) different ports like 80, 80:8080 or 53/udp"),
    ("replicas", "up to \(countMax) like web, app=web,tier=a or 10.32.0.7, with a weight web@3"),
    ("balance", "round-robin, random, maglev or affinity"),
    (
      "publish",
      "up to \(countMax) distinct host ports, each mapped to a service port, like 8080:80"
    ),
    ("mode", "ingress or host"),
    ("check", "tcp or http/PATH, and with a port like tcp:81 if the service has no TCP port"),
    ("interval", "1 to 3600 seconds"),
    ("failures", "1 to 100"),
  ]

  /// A service that has nothing but a name yet.
  package init(name: String) { self.name = name }

  /// Decodes a request; a key that is no field is refused with a `RequestError`.
  package init(from decoder: any Decoder) throws {
    try Self.rejectUnknownFields(decoder)
    let values = try decoder.container(keyedBy: CodingKeys.self)
    name = try values.decode(String.self, forKey: .name)
    address = try values.decodeIfPresent(AddressArgument.self, forKey: .address) ?? address
    ports = try values.decode([PortMapping].self, forKey: .ports)
    replicas = try values.decodeIfPresent([ReplicaSelector].self, forKey: .replicas) ?? []
    balance = try values.decodeIfPresent(Algorithm.self, forKey: .balance) ?? balance
    publish = try values.decodeIfPresent([PortMapping].self, forKey: .publish) ?? []
    mode = try values.decodeIfPresent(Mode.self, forKey: .mode) ?? mode
    check = try values.decodeIfPresent(HealthCheck.self, forKey: .check)
    interval = try values.decodeNumber(UInt16.self, forKey: .interval, of: Self.self) ?? interval
    failures = try values.decodeNumber(UInt16.self, forKey: .failures, of: Self.self) ?? failures
  }

  /// Its address; nil until it is made.
  package var prefix: IPv4Prefix? { if case .address(let prefix) = address { prefix } else { nil } }

  /// Where replicas are checked.
  package var checkedPort: UInt16? { check?.port ?? ports.first { !$0.isUDP }?.target }

  /// Its own port that a published one leads to.
  package func port(behind published: PortMapping) -> PortMapping? {
    ports.first { $0.port == published.target && $0.isUDP == published.isUDP }
  }

  /// Refuses what can never succeed.
  package func validate() throws(RequestError) {
    func demand(_ holds: Bool, _ field: String, _ mistake: String) throws(RequestError) {
      if !holds { throw RequestError(mistake, field: field, accepted: Self.accepted(field)) }
    }
    try ServiceRequest.check(name: name)
    _ = try AddressList.sorted([address])
    try demand(prefix?.length ?? 0 <= 30, "address", "\(address) has no room for replicas")
    try demand(!ports.isEmpty, "ports", "the service has no port")
    try demand(replicas.count <= Self.countMax, "replicas", "too many replicas are named")
    for (field, list) in [("ports", ports), ("publish", publish)] {
      try demand(list.count <= Self.countMax, field, "\(list.count) ports are given")
      for one in list {
        try demand(list.count(where: one.collides) == 1, field, "port \(one.port) is given twice")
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

/// A port and where it leads: `PORT[:TARGET][/udp]`, also in JSON.
package struct PortMapping: RawRepresentable, Codable, Equatable, Sendable {
  /// What is connected to.
  package let port: UInt16
  /// Where that leads.
  package let target: UInt16
  /// Whether they are ports of UDP, and not of TCP.
  package let isUDP: Bool

  /// As it is typed.
  package var rawValue: String { "\(port):\(target)/\(isUDP ? "udp" : "tcp")" }

  /// Reads one; nil for what is none.
  package init?(rawValue text: String) {
    isUDP = text.hasSuffix("/udp")
    let parts = text.dropLast(isUDP || text.hasSuffix("/tcp") ? 4 : 0)
      .split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
    guard let first = UInt16(parts[0]), let last = UInt16(parts[parts.count - 1]), first > 0,
      last > 0
    else { return nil }
    (port, target) = (first, last)
  }

  /// Whether both take the same port.
  package func collides(with other: Self) -> Bool { port == other.port && isUDP == other.isUDP }
}

/// Some replicas: a name, labels or an address, perhaps with `@WEIGHT`; also in JSON.
package struct ReplicaSelector: RawRepresentable, Codable, Equatable, Sendable {
  /// By what they are found.
  package enum Criterion: Sendable {
    /// In small letters, with or without the domain.
    case name(String)
    /// All of these.
    case labels([String: String])
    /// Outside of the service's subnet it need not be a container's.
    case address(IPv4Address)
  }

  /// As it is typed.
  package let rawValue: String
  /// By what they are found.
  package let mark: Criterion
  /// The share of each; with 0 it gets no new connections.
  package let weight: UInt16

  /// Reads one; nil for what is none.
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

/// How a replica shows that it is healthy: `tcp[:PORT]` or `http[:PORT][/PATH]`, also in JSON.
package struct HealthCheck: RawRepresentable, Codable, Equatable, Sendable {
  /// As it is typed.
  package let rawValue: String
  /// Nil: the first of TCP that the service leads to.
  package let port: UInt16?
  /// What is asked for by HTTP; nil: a connection is enough.
  package let path: String?

  /// Reads one; nil for what is none.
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
