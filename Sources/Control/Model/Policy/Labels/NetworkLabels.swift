// SPDX-License-Identifier: Apache-2.0

package import APICore

/// The parsed labels with which a container declares a service and a policy.
package struct NetworkLabels: Equatable, Sendable {
  package enum Key: String, CaseIterable, Sendable {
    case service = "weft.service"
    case publish = "weft.publish"
    case allow = "weft.allow"
    case egress = "weft.egress"
    case bridges = "weft.bridges"
    case reset = "weft.reset"
    case bandwidth = "weft.bandwidth"
    package init(_ direction: NetworkPolicy.Direction) {
      self = direction == .ingress ? .allow : .egress
    }

    fileprivate var accepted: String {
      switch self {
      case .service:
        "distinct ports like 80, 80:8080 or 53/udp, optionally after a name like web=; a range "
          + "like 7000-7099 ascends, and cannot be mapped to other ports"
      case .reset: "gone or failing, together with weft.service"
      case .publish:
        "a host port, a port of weft.service and optionally a host, like 443:80@vps, or after an "
          + "interface or address, like wg0:443:80@vps; a range is 7000-7099@vps or "
          + "wg0:7000-7099:7000-7099, but not at a loopback address"
      case .allow: "none, or clients like web, web:5432, @vps:80, 192.0.2.0/24:53/udp or *:80"
      case .egress: "none, or servers like db:5432, *.example.com:443, 192.0.2.0/24 or *:123/udp"
      case .bandwidth: Bandwidth.acceptedInLabel
      case .bridges: "names of bridge networks of Docker or podman, or of bridge interfaces"
      }
    }

    fileprivate func error(_ mistake: String) -> RequestValidationError {
      RequestValidationError("the label \(rawValue) \(mistake)", accepted: accepted)
    }
  }

  /// `[SCOPE:]PORTS[:TARGETS][/udp][@HOST]`.
  package struct Port: PortTranslation, Hashable, Sendable, CustomStringConvertible {
    /// Where a published port is open; nil for all addresses of the host.
    package let scope: PortScope?
    package let port: UInt16
    /// The replica's port in `weft.service`, or the service's port in `weft.publish`.
    package let target: UInt16
    package let count: UInt16
    package let transport: PolicyPortProtocol
    /// The nickname or peer name of the publishing host; nil for all hosts.
    package let host: String?

    /// Without the host.
    package var mapping: String {
      "\(scope.prefix)\(ports):\(targets)/\(transport.rawValue.lowercased())"
    }
    package var description: String { mapping + (host.map { "@\($0)" } ?? "") }

    package init?(_ text: String) {
      let parts: [Substring] = text.split(separator: "@", omittingEmptySubsequences: false)
      let (rest, given) = PolicyPortProtocol.split(parts[0])
      guard parts.count <= 2, given != .sctp, !text.hasSuffix("@"),
        let parsed = PortScope.parse(ports: rest), text.utf8.allSatisfy({ 0x21...0x7E ~= $0 })
      else { return nil }
      (scope, port, target, count) = parsed
      transport = given ?? .tcp
      host = parts.dropFirst().first?.lowercased()
    }

    fileprivate func collides(with other: Port) -> Bool {
      ports.overlaps(other.ports) && transport == other.transport && scope.overlaps(other.scope)
        && (host == nil || other.host == nil || host == other.host)
    }
  }

  /// In bytes.
  static let valueLengthMax: Int = 4096
  package static let entryCountMax: Int = 64

  /// The name before `=` in `weft.service`.
  package private(set) var serviceName: String?
  /// The service ports declared in `weft.service`.
  package private(set) var ports: [Port] = []
  package private(set) var published: [Port] = []
  /// Whether the connections to an unhealthy replica are reset.
  package private(set) var resetsFailing: Bool = false
  /// The entries of `weft.allow` and `weft.egress`. An absent direction is unrestricted.
  package private(set) var rules: [NetworkPolicy.Direction: [LabelRule]] = [:]
  /// The bridge networks on which isolation does not separate the container from others.
  package private(set) var bridges: [String] = []

  /// Ignores unrelated keys. Throws for an invalid key, which would leave a container unrestricted.
  package init(_ labels: [String: String]) throws(RequestValidationError) {
    for text in labels.keys.sorted() {
      guard case .invalid(let meant) = LabelKeyKind(text) else { continue }
      let names: String = meant?.rawValue ?? "weft.allow or weft.egress"
      throw RequestValidationError(
        "the label \(Self.quoted(text[...])) is unknown", accepted: "\(names) instead")
    }
    for key in Key.allCases where labels[key.rawValue]?.utf8.count ?? 0 > Self.valueLengthMax {
      throw key.error("is longer than \(Self.valueLengthMax) bytes")
    }
    if let value = labels[Key.service.rawValue] { try readService(value) }
    if let value = labels[Key.publish.rawValue] {
      published = try Self.entries(of: .publish, in: value[...], Port.init)
    }
    for (key, list) in [(Key.service, ports), (Key.publish, published)] {
      for one in list where list.count(where: one.collides) > 1 {
        throw key.error(
          one.isRange ? "has a port of \(one.ports) twice" : "has port \(one.port) twice")
      }
    }
    for one in published where port(behind: one) == nil {
      throw Key.publish.error(
        "leads to port \(one.targets), so the label weft.service must list that port")
    }
    for direction in NetworkPolicy.Direction.allCases {
      guard let value = labels[Key(direction).rawValue]?.lowercased() else { continue }
      rules[direction] =
        value.split(whereSeparator: \.isWhitespace) == ["none"]
        ? [] : try Self.entries(of: Key(direction), in: value[...]) { LabelRule($0, direction) }
    }
    if let value = labels[Key.reset.rawValue] {
      guard !ports.isEmpty else { throw Key.reset.error("applies only to a service") }
      let choices: [String: Bool] = ["gone": false, "failing": true]
      resetsFailing = try Self.entries(of: .reset, in: value[...]) { choices[$0.lowercased()] }
        .contains(true)
    }
    if let value = labels[Key.bandwidth.rawValue], Bandwidth(label: value) == nil {
      throw Key.bandwidth.error("has the invalid value \(Self.quoted(value[...]))")
    }
    if let value = labels[Key.bridges.rawValue] {
      bridges = try Self.entries(of: .bridges, in: value[...]) { Self.isNetwork($0) ? $0 : nil }
    }
  }

  /// A container needs no other external names if it has a list of them, or no external peers.
  package var restrictsExternalNames: Bool {
    guard let entries = rules[.egress] else { return false }
    var (hasDomains, hasAddresses): (Bool, Bool) = (false, false)
    for entry in entries {
      switch entry.peer {
      case .any where entry.transport == nil: return false
      case .any, .ipv4, .ipv6: hasAddresses = true
      case .domain: hasDomains = true
      case .name, .host: break
      }
    }
    return hasDomains || !hasAddresses
  }

  /// Returns the service port that a published port leads to.
  package func port(behind published: Port) -> Port? {
    ports.first { $0.ports.covers(published.targets) && $0.transport == published.transport }
  }

  /// Whether a lowercase text can be the DNS name of a container or service.
  package static func isName(_ text: String) -> Bool {
    text.utf8.count <= 128 && text.contains(where: \.isLetter)
      && text.split(separator: ".", omittingEmptySubsequences: false).allSatisfy { part in
        1...63 ~= part.utf8.count
          && part.utf8.allSatisfy { 48...57 ~= $0 || 97...122 ~= $0 || "-_".utf8.contains($0) }
      }
  }

  /// Says how two containers that isolation separates can meet on a bridge network.
  package static func advice(toOpen network: String) -> String {
    "to open the bridge, give either container the label \(Key.bridges.rawValue)=\(network)"
  }

  private static func isNetwork(_ text: String) -> Bool {
    text.utf8.count <= 128 && text.first != "."
      && text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-_.".contains($0)) }
  }

  private mutating func readService(_ value: String) throws(RequestValidationError) {
    let parts: [Substring] = value.split(
      separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
    if parts.count == 2 {
      guard Self.isName(parts[0].lowercased()) else {
        throw Key.service.error("has the invalid name \(Self.quoted(parts[0]))")
      }
      serviceName = parts[0].lowercased()
    }
    ports = try Self.entries(of: .service, in: parts[parts.count - 1]) {
      Port($0).flatMap { $0.host == nil && $0.scope == nil ? $0 : nil }
    }
  }

  private static func entries<Entry>(
    of key: Key, in value: Substring, _ parse: (String) -> Entry?
  ) throws(RequestValidationError) -> [Entry] {
    let words: [Substring] = value.split { $0 == "," || $0.isWhitespace }
    guard 1...entryCountMax ~= words.count else {
      throw key.error(words.isEmpty ? "is empty" : "has more than \(entryCountMax) entries")
    }
    return try words.map { (word) throws(RequestValidationError) in
      guard let entry = parse(String(word)) else {
        throw key.error("has the invalid entry \(quoted(word))")
      }
      return entry
    }
  }

  static func quoted(_ text: Substring) -> String {
    "'\(text.unicodeScalars.prefix(128).map { $0.escaped(asASCII: true) }.joined())'"
  }
}

extension PolicyPortProtocol {
  /// Splits off a suffix like `/udp`, in any case.
  static func split(_ text: Substring) -> (rest: Substring, transport: PolicyPortProtocol?) {
    let found: Self? = allCases.first {
      text.lowercased().hasSuffix("/" + $0.rawValue.lowercased())
    }
    return (text.dropLast(found.map { $0.rawValue.count + 1 } ?? 0), found)
  }
}
