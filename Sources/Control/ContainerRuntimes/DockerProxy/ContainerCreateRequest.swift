// SPDX-License-Identifier: Apache-2.0

import ContainerRuntimeAPI
import DNSAPI
import FoundationEssentials
import HTTP
import Inet
import Policy

/// A `POST /containers/create` request of any Docker API version.
struct ContainerCreateRequest {
  private(set) var body: JSONValue
  /// The requested container name; nil if Docker generates one.
  private let name: String?
  /// Whether the client has copied the settings of a container that the proxy created.
  private let isCopy: Bool

  /// The default of glibc, musl and Go. Docker asks its second server after 4 s.
  private static let resolverTimeoutSeconds: Int = 5

  /// Whether `head` is a container creation request.
  static func isOne(_ head: HTTPMessageHead) -> Bool {
    head.method == "POST" && head.route == ["containers", "create"]
  }

  /// Returns nil for an invalid body, which is then forwarded so that Docker reports the error.
  init?(target: String, body bytes: [UInt8]) {
    guard let body = try? JSONCoding.decode(JSONValue.self, from: Data(bytes)),
      case .object = body
    else { return nil }
    self.body = body
    let servers: [JSONValue] = body[anyCase: "HostConfig"][anyCase: "Dns"].elements
    isCopy = servers.first == .text("\(OverlayDNS.resolverAddress)")
    let query: Substring = target.drop { $0 != "?" }.dropFirst()
    name = FormParameters(encoded: query)?.values(of: "name").first.map {
      String($0.trimmingPrefix("/"))
    }
    switch (host, host[anyCase: "Dns"]) {
    case (.null, _), (.object, .null), (.object, .list): break
    default: return nil
    }
  }

  /// Initialises JSON coding in the parent, saving each forked child several milliseconds.
  static func warmUp() {
    let sample: String = #"{"a":[1,0.5,true,null,"b",{}]}"#
    _ = try? JSONCoding.compact(
      ContainerCreateRequest(target: "?name=a", body: Array(sample.utf8))?.body)
  }

  private var host: JSONValue {
    get { body[anyCase: "HostConfig"] }
    set { body[anyCase: "HostConfig"] = newValue }
  }

  var environment: [String] { body[anyCase: "Env"].elements.compactMap(\.string) }

  /// Without the image's labels, which Docker adds later.
  var labels: [String: String] {
    guard case .object(let labels) = body[anyCase: "Labels"] else { return [:] }
    return labels.compactMapValues(\.string)
  }

  /// Whether Compose creates the container on the network that it adds to a file without networks.
  var isOnComposeDefaultNetwork: Bool {
    guard let project = body[anyCase: "Labels"]["com.docker.compose.project"].string else {
      return false
    }
    return networks == ["\(project)_default"]
  }

  var closedPortsWarning: String? {
    guard case .object(let bindings) = host[anyCase: "PortBindings"] else { return nil }
    var check = ClosedPortCheck(try? NetworkLabels(labels))
    for (port, hostPorts) in bindings {
      for hostPort in hostPorts.elements {
        check.add(port: port, publishedAt: hostPort[anyCase: "HostIp"].string)
      }
    }
    return check.warning
  }

  var sharesNamespace: Bool {
    host[anyCase: "NetworkMode"].string?.hasPrefix("container:") == true
  }

  /// The requested network names; nil if networking is disabled or shared with the host or another
  /// container.
  var networks: Set<String>? {
    let mode: String = host[anyCase: "NetworkMode"].string ?? ""
    guard mode != "host", mode != "none", !mode.hasPrefix("container:"),
      body[anyCase: "NetworkDisabled"] != .flag(true)
    else { return nil }
    var names: [String] = [mode]
    if case .object(let endpoints) = body[anyCase: "NetworkingConfig"][anyCase: "EndpointsConfig"] {
      names += endpoints.keys
    }
    return Set(names.map { $0.isEmpty || $0 == "default" ? "bridge" : $0 })
  }

  /// Makes `resolver` the container's first DNS server, followed by its own or by the fallback.
  mutating func put(resolver: IPv4Address, hasFallback: Bool = true) {
    let ours: [JSONValue] = [resolver, OverlayDNS.fallbackAddress].map { .text("\($0)") }
    let own: [JSONValue] = host[anyCase: "Dns"].elements.filter { !ours.contains($0) }
    host[anyCase: "Dns"] = .list(own.isEmpty && hasFallback ? ours : [ours[0]] + own)
  }

  /// Raises a resolver timeout that would end a lookup before Docker asks the second DNS server.
  /// Returns a warning if the request itself has that timeout. Call after `put(resolver:)`.
  mutating func raiseResolverTimeout(defaultOptions: [String]) -> String? {
    func isShort(_ option: String) -> Bool {
      guard option.hasPrefix("timeout:") else { return false }
      return Int(option.trimmingPrefix("timeout:")).map { $0 < Self.resolverTimeoutSeconds } == true
    }
    let given: [String] = resolverOptions
    let options: [String] = given.isEmpty ? defaultOptions : given
    guard host[anyCase: "Dns"].elements.count > 1, let short = options.last(where: isShort) else {
      return nil
    }
    let raised: String = "timeout:\(Self.resolverTimeoutSeconds)"
    host[anyCase: "DnsOptions"] = .list(options.map { .text(isShort($0) ? raised : $0) })
    guard !given.isEmpty else { return nil }
    return "the DNS option \(short) is raised to \(raised), so that external names also resolve "
      + "while weftd is down"
  }

  /// The values of `--dns-option`, each of which may have several words.
  private var resolverOptions: [String] {
    host[anyCase: "DnsOptions"].elements.compactMap(\.string)
      .flatMap { $0.split(whereSeparator: \.isWhitespace) }.map(String.init)
  }

  mutating func put(label: String) {
    switch body[anyCase: "Labels"] {
    case .null, .object: body[anyCase: "Labels"][label] = .text("true")
    default: break
    }
  }

  /// See `ContainerDeclaration.ownKeysLabel`.
  mutating func markOwnLabels(nonce: UInt64) {
    let keys: [String] = ContainerDeclaration.relevantKeys(of: labels)
    // A clone has the labels of the original's image, too.
    guard !keys.isEmpty, labels[ContainerDeclaration.ownKeysLabel] == nil else { return }
    body[anyCase: "Labels"][ContainerDeclaration.ownKeysLabel] = .text(
      ([String(nonce, radix: 16)] + keys).joined(separator: " "))
  }

  mutating func withholdServiceAliases(where isNeeded: (ServiceAliases, String) -> Bool) {
    guard case .object(let endpoints) = body["NetworkingConfig"]["EndpointsConfig"] else { return }
    let aliases = ServiceAliases(labels: labels)
    for (network, endpoint) in endpoints {
      guard let changed = aliases.withhold(from: endpoint), isNeeded(aliases, network) else {
        continue
      }
      body["NetworkingConfig"]["EndpointsConfig"][network] = changed
    }
  }

  /// Returns warnings for the user. `nonce` stands in for a name that Docker has yet to generate.
  mutating func markEndpoints(with marker: EndpointMarker, nonce: UInt64) -> [String] {
    var endpoints: [String: JSONValue] = [:]
    if case .object(let given) = body[anyCase: "NetworkingConfig"][anyCase: "EndpointsConfig"] {
      endpoints = given
    }
    // Under a short ID, Docker would join the network twice at the second start.
    if endpoints.isEmpty, let mode = host[anyCase: "NetworkMode"].string {
      endpoints[marker.networkName(mode)] = .null
    }
    let own: String =
      name.flatMap { DockerName.isName($0) ? DockerName.permanent($0) : nil }
      ?? String(nonce, radix: 16)
    var warnings: [String] = []
    for (network, endpoint) in endpoints.sorted(by: { $0.key < $1.key }) {
      let request = AddressReservationRequest(network: network, name: own, container: nil)
      let marked: JSONValue = marker.mark(endpoint, request, isOfCopy: isCopy, warnings: &warnings)
      if marked != endpoint {
        body[anyCase: "NetworkingConfig"][anyCase: "EndpointsConfig"][network] = marked
      }
    }
    return warnings
  }

  mutating func rewriteEndpoints(_ rewrite: (JSONValue) -> JSONValue) {
    guard case .object(let endpoints) = body["NetworkingConfig"]["EndpointsConfig"] else { return }
    body["NetworkingConfig"]["EndpointsConfig"] = .object(endpoints.mapValues(rewrite))
  }

  /// Returns a warning if Docker answers unknown short names itself instead of asking Weft.
  func ndotsWarning(defaultOptions: [String]) -> String? {
    let given: [String] = resolverOptions
    guard (given.isEmpty ? defaultOptions : given).contains(where: { $0.hasPrefix("ndots:") }),
      host[anyCase: "DnsSearch"].elements.isEmpty
    else { return nil }
    return "with the DNS option ndots, Docker does not ask Weft for short names; add --dns-search "
      + "\(DNSStatusReport.searchDomain) (Compose: dns_search)"
  }

  /// The requested interface names, by network.
  var interfaceNames: [String: String] {
    guard case .object(let endpoints) = body["NetworkingConfig"]["EndpointsConfig"] else {
      return [:]
    }
    return endpoints.compactMapValues { $0["DriverOpts"][DockerInterfaceName.option].string }
  }

  /// The name of a Compose service that keeps data in a named volume, unless `weft.service` shows
  /// that its replicas are meant to be alike.
  var statefulService: String? {
    let sources: [String] = host[anyCase: "Binds"].elements.compactMap(\.string)
    let hasVolume: Bool =
      sources.contains { !$0.hasPrefix("/") && !$0.hasSuffix(":ro") }
      || host[anyCase: "Mounts"].elements.contains {
        $0["Type"] == .text("volume") && $0["Source"].string?.isEmpty == false
          && $0["ReadOnly"] != .flag(true)
      }
    guard hasVolume, labels[NetworkLabels.Key.service.rawValue] == nil,
      labels["com.docker.compose.oneoff"] != "True"
    else { return nil }
    return labels[ContainerDeclaration.composeServiceLabel]
  }

  /// Defaults the hostname to the container name, as Weave Net does.
  ///
  /// runc cannot set a domain name in a user namespace, so the domain is omitted there.
  mutating func putHostName(in domain: String, remapsUsers: Bool = false) {
    let isUnset: Bool = ["Hostname", "Domainname"].allSatisfy {
      [.null, .text("")].contains(body[anyCase: $0])
    }
    guard isUnset, let name, DockerName.isName(name), name.utf8.count < 64, domain.utf8.count < 64,
      host[anyCase: "UTSMode"].string != "host"
    else { return }
    body[anyCase: "Hostname"] = .text(DockerName.permanent(name))
    if remapsUsers, host[anyCase: "UsernsMode"].string != "host" { return }
    body[anyCase: "Domainname"] = .text(domain)
  }
}

extension JSONValue {
  /// Accesses a member case-insensitively, as Docker does.
  subscript(anyCase key: String) -> JSONValue {
    get { self[spelling(of: key)] }
    set { self[spelling(of: key)] = newValue }
  }

  private func spelling(of key: String) -> String {
    guard case .object(let members) = self, members[key] == nil else { return key }
    return members.keys.first { $0.lowercased() == key.lowercased() } ?? key
  }
}
