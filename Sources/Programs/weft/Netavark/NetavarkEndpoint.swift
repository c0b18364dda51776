// SPDX-License-Identifier: Apache-2.0

import APIClient
import ContainerRuntimeAPI
import DNSAPI
import HostAPI
import IPAMAPI
import Inet
import StatusAPI

/// A Podman container's attachment to one network. Stateless, because teardown supplies the same
/// namespace and interface.
struct NetavarkEndpoint {
  private let network: NetavarkNetwork
  private let containerID: String
  /// The container or pod name, and its aliases.
  private let words: [String]
  /// The `--ip` addresses. A set, because `podman network reload` passes duplicates.
  private let fixed: Set<IPv4Address>
  /// The `--ip6` addresses. Their embedded IPv4 addresses are in `fixed`.
  private let fixedIPv6: [IPv6Address]
  /// The base request; `setUp` adds names, addresses and the host gateway.
  private let request: AttachRequest
  /// The IPAM owner ID of the interface's addresses.
  private let holder: String

  private var client: APIClient { network.client }

  /// How long to wait for weftd, for example during boot or an upgrade.
  private static let timeoutSeconds: Int = 15

  /// Parses and validates netavark's `setup` input.
  init(_ call: JSONValue, in netns: String) throws(RequestValidationError) {
    let own: JSONValue = call["network_options"]
    let interface: String = try Self.interface(of: call)
    network = try NetavarkNetwork(call["network"])
    containerID = call["container_id"].string ?? ""
    words = ([call["container_name"]] + own["aliases"].elements).compactMap(\.string)
    let typed: [JSONValue] = own["static_ips"].elements
    fixedIPv6 = typed.compactMap { IPv6Address($0.string ?? "") }
    fixed = Set(
      try typed.filter { IPv6Address($0.string ?? "") == nil }.map {
        (one) throws(RequestValidationError) in
        try one.read("--ip", like: "an IPv4 address like 10.40.0.5") as IPv4Address?
      }.compactMap(\.self) + fixedIPv6.map { IPv4Address(bits: UInt32(truncatingIfNeeded: $0.low)) }
    )
    holder = AddressOwnerReport.attachment(netns: netns, interface: interface)
    var request = AttachRequest(netns: netns, in: network)
    request.interface = interface
    request.mac = try own["static_mac"].read("--mac-address", like: AttachRequest.accepted("mac"))
    let labels = network.labels.merging(try NetavarkNetwork.labels(among: own["options"])) { $1 }
    request.labels = labels.isEmpty ? nil : labels
    let ports = try call["port_mappings"].elements.map(PortBinding.all).flatMap(\.self)
    // As on podman's bridge, nothing is published on an internal network.
    request.ports = ports.isEmpty || network.isInternal ? nil : ports
    _ = try request.validated()
    self.request = request
  }

  private static func interface(of call: JSONValue) throws(RequestValidationError) -> String {
    guard let name = call["network_options"]["interface_name"].string, !name.isEmpty else {
      throw RequestValidationError(
        "network_options has no interface_name", accepted: "one like eth0")
    }
    return name
  }

  // MARK: setup

  /// Attaches the container; returns netavark's status block.
  func setUp() throws -> JSONValue {
    _ = DaemonLauncher.wait(seconds: Self.timeoutSeconds) { client.isServed() }
    var request: AttachRequest = request
    let names: DNSStatusReport? = network.hasNames ? try client.call(API.status).names : nil
    request.names = names?.names(among: words, ofContainer: containerID) ?? []
    try checkFixed()
    // The claim has lapsed if podman stores its networks in another directory.
    if let claim = network.claim { _ = try client.call(API.claimNetwork, claim) }
    let isRouted: Bool = network.hasDefaultRoute && request.gateway == nil
    let host: IPv4Address? = isRouted || request.ports != nil ? try exposeHost() : nil
    if isRouted { request.gateway = host }
    // An older weftd does not know the request, and any other error recurs in the attach.
    try? client.call(
      API.announceStart,
      ContainerStartRequest(owner: holder, container: containerID, name: words.first))
    let report: AttachmentReport
    do {
      request.addresses = try network.subnets.flatMap(addresses)
      report = try client.call(API.attach, request)
    } catch {
      // Release addresses reserved from --ip-range, unless an interface is using them.
      let exists = try client.call(API.listAttachments).contains {
        $0.netns == request.netns && $0.interface == request.interface
      }
      if !exists { try? client.call(API.release, holder) }
      throw error
    }
    try applyLabels(to: report)
    let server: IPv4Address? = names.flatMap { $0.server(behind: report.interface) ?? host }
    return status(of: report, gateway: request.gateway, server: server)
  }

  /// Detaches the container if its labels are invalid or unreadable.
  private func applyLabels(to report: AttachmentReport) throws {
    guard DockerName.isIdentifier(containerID) else { return }
    let request = PodmanLabelsRequest(container: containerID, netns: report.netns)
    do { _ = try client.call(API.applyPodmanLabels, request) } catch {
      // An older weftd has no labels.
      if case .refused(status: 404, _) = error { return }
      _ = try? client.call(
        API.detach, DetachRequest(netns: report.netns, interface: report.interface))
      throw error
    }
  }

  private func checkFixed() throws {
    for address in fixedIPv6 {
      let prefix: ContainerIPv6Prefix? = try client.call(API.allocation).ipv6Prefix
      guard prefix?.embedded(in: address) == nil else { continue }
      throw RequestValidationError(
        "\(address) is not on this network",
        accepted: prefix.map { "an --ip6 of \($0) that ends with an address of it" } ?? "no --ip6")
    }
    let subnets: [IPv4Prefix] = network.subnets.map(\.prefix)
    for address in fixed where !subnets.contains(where: { $0.contains(address) }) {
      throw RequestValidationError(
        "\(address) is not on this network",
        accepted: "an --ip of \(subnets.map(\.description).joined(separator: " or "))")
    }
  }

  /// Returns the host's address in the first subnet, allocating one if needed.
  private func exposeHost() throws -> IPv4Address? {
    guard let subnet = network.subnets.first else { return try expose([]) }
    let whole = AddressArgument.subnet(subnet.prefix)
    let held: IPv4Prefix? = try client.call(API.listHostAttachments).flatMap(\.addresses).first {
      whole.means($0, defaultSubnet: nil)
    }
    // Asking for a held address keeps it after the services for which the host has taken it.
    return try expose([held.map { .address($0) } ?? any(of: subnet, for: AddressOwnerReport.host)])
  }

  private func expose(_ addresses: [AddressArgument]) throws -> IPv4Address? {
    try client.call(API.expose, ExposeHostRequest.forOwnUse(addresses)).addresses.first?.address
  }

  /// Returns the container's static addresses in the subnet, or else a dynamic one.
  private func addresses(in subnet: NetavarkNetwork.Subnet) throws -> [AddressArgument] {
    let own: [IPv4Address] = fixed.filter(subnet.prefix.contains).sorted()
    guard !own.isEmpty else { return [try any(of: subnet, for: holder)] }
    return own.map { .address(IPv4Prefix($0, clamping: subnet.prefix.length)) }
  }

  /// Requests any address. With `--ip-range` it is allocated first, so that it can get the whole
  /// subnet's prefix length.
  private func any(of subnet: NetavarkNetwork.Subnet, for holder: String) throws -> AddressArgument
  {
    guard let range = subnet.range,
      let found = try client.call(API.allocateInSubnet, (holder, range)).first
    else {
      return .subnet(subnet.prefix)
    }
    return .address(IPv4Prefix(found.address, clamping: subnet.prefix.length))
  }

  /// The DNS search list. Includes the host's domains, which Podman 5.4 drops if a network supplies
  /// any.
  private static var searchDomains: [String] {
    let lines = FileIO.text("/etc/resolv.conf").split(separator: "\n").map {
      $0.split(whereSeparator: \.isWhitespace)
    }
    let hosts = lines.last { $0.first == "search" || $0.first == "domain" }?.dropFirst() ?? []
    return [DNSStatusReport.searchDomain] + hosts.filter { $0 != "." }.map(String.init)
  }

  private func status(
    of report: AttachmentReport, gateway: IPv4Address?, server: IPv4Address?
  ) -> JSONValue {
    let subnets: [JSONValue] = (report.granted ?? report.addresses).flatMap { prefix in
      let near: IPv4Address? = gateway.flatMap { prefix.contains($0) ? $0 : nil }
      var one = JSONValue.object(["ipnet": .text("\(prefix)")])
      if let near { one["gateway"] = .text("\(near)") }
      guard let ipv6: ContainerIPv6Prefix = report.ipv6Prefix else { return [one] }
      var other: JSONValue = .object(["ipnet": .text("\(ipv6.prefix(of: prefix))")])
      if let near { other["gateway"] = .text("\(ipv6.address(of: near))") }
      return [one, other]
    }
    return .object([
      "dns_server_ips": .list(server.map { [.text("\($0)")] } ?? []),

      "dns_search_domains": .list(server == nil ? [] : Self.searchDomains.map { .text($0) }),
      "interfaces": .object([
        report.interface: .object([
          "mac_address": .text("\(report.mac)"), "subnets": .list(subnets),
        ])
      ]),
    ])
  }

  // MARK: teardown

  /// Detaches a container without validating the rest of the input. A missing attachment is not an
  /// error.
  static func tearDown(_ call: JSONValue, in netns: String) throws {
    let request = DetachRequest(netns: netns, interface: try interface(of: call))
    do { _ = try NetavarkNetwork.client(of: call["network"]).call(API.detach, request) } catch {
      guard case .refused(status: 404, _) = error else { throw error }
    }
  }
}

extension PortBinding {
  /// Converts a Podman port mapping to one binding per protocol.
  fileprivate static func all(of mapping: JSONValue) throws(RequestValidationError) -> [PortBinding]
  {
    func number(_ key: String) throws(RequestValidationError) -> UInt16 {
      if mapping[key] == .null { return 0 }
      guard case .integer(let given) = mapping[key], let number = UInt16(exactly: given) else {
        throw RequestValidationError("invalid \(key) in a published port", accepted: "0 to 65535")
      }
      return number
    }
    let host: UnderlayAddress? = try mapping["host_ip"].read("host_ip", like: "an address")
    let address: IPv4Address? = host?.ipv4
    let (hostPort, port) = (try number("host_port"), try number("container_port"))
    let count: UInt16 = max(1, try number("range"))
    let words: [Substring] = (mapping["protocol"].string ?? "").split(separator: ",")
    return try (words.isEmpty ? ["tcp"] : words).map { (word) throws(RequestValidationError) in
      guard let transport = Transport(rawValue: String(word)) else {
        throw RequestValidationError(
          "unknown protocol '\(word.prefix(16))'", accepted: "tcp, udp or sctp")
      }
      return PortBinding(
        hostAddress: address?.bits == 0 ? nil : address,
        hostIPv6: address == nil ? host?.mapped : nil, hostPort: hostPort, port: port,
        count: count, transport: transport)
    }
  }
}
