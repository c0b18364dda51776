// SPDX-License-Identifier: Apache-2.0

import APIClient
import DNSAPI
import FoundationEssentials
import HostAPI
import IPAMAPI
import Inet
import MeshAPI
import Posix
import StatusAPI

/// A Podman network with the Weft driver. Podman stores the definition and passes it with each
/// call.
struct NetavarkNetwork {
  /// A subnet in which each container gets one address.
  struct Subnet {
    let prefix: IPv4Prefix
    /// The `--ip-range` to allocate from; nil for the whole subnet.
    let range: IPv4Prefix?
  }

  let subnets: [Subnet]
  /// Whether the network has no external connectivity.
  let isInternal: Bool
  /// Whether DNS is enabled for the network.
  let hasNames: Bool
  /// The upstream DNS servers; empty to use the host's.
  let nameServers: [IPv4Address]
  let hasDefaultRoute: Bool
  /// The default gateway; nil for the container's host.
  let gateway: IPv4Address?
  /// Whether containers are restricted to their own addresses and subnets.
  let isIsolated: Bool
  let hasMulticastRoute: Bool
  let labels: [String: String]
  let client: APIClient
  /// Declares that this host uses a named Weft network; nil if the options name none.
  let claim: NetworkRequest?

  private static let options: [String] = [
    "gateway", "isolated", "multicast", NetworkRequest.option, "no_default_route", "socket",
  ]
  /// The prefix of options that set labels.
  private static let labelStart: String = "label."
  /// Options of Podman's bridge driver, which are ignored with a warning.
  private static let bridgeOptions: Set<String> = ["isolate", "metric", "mtu"]
  private static let addressExample: String = "an IPv4 address like 10.40.0.1"

  /// Parses Podman's network definition. Throws for unsupported values.
  init(_ network: JSONValue) throws(RequestValidationError) {
    let options: JSONValue = network["options"]
    func flag(_ name: String) throws(RequestValidationError) -> Bool? {
      // Podman's own drivers also accept 0 and 1.
      if let number = ["0": false, "1": true][options[name].string ?? ""] { return number }
      return try options[name].read("the option \(name)", like: "true or false")
    }
    // IPv6 subnets are derived from the IPv4 ones.
    subnets = try network["subnets"].elements.filter { $0.ipv6Subnet == nil }.map(Subnet.init)
    isInternal = network["internal"] == .flag(true)
    hasNames = network["dns_enabled"] == .flag(true)
    nameServers = try network["network_dns_servers"].elements.map {
      (one) throws(RequestValidationError) in
      try one.read("--dns", like: Self.addressExample) as IPv4Address?
    }.compactMap(\.self)
    hasDefaultRoute = try flag("no_default_route") != true && !isInternal
    gateway = try options["gateway"].read("the option gateway", like: Self.addressExample)
    isIsolated = try flag("isolated") ?? true
    hasMulticastRoute = try flag("multicast") ?? true
    labels = try Self.labels(among: options)
    client = Self.client(of: network)
    let subnet: IPv4Prefix? = subnets.first?.prefix
    claim = options[NetworkRequest.option].string.map {
      NetworkRequest(name: $0, subnet: subnet, podman: network["name"].string)
    }
  }

  /// Returns a client for the network's weftd socket.
  static func client(of network: JSONValue) -> APIClient {
    APIClient(
      socketPath: network["options"]["socket"].string ?? LaunchOptions.variable("WEFT_SOCKET")
        ?? APIClient.defaultSocketPath)
  }

  /// Extracts the `label.*` options of a network or container.
  static func labels(among options: JSONValue) throws(RequestValidationError) -> [String: String] {
    try Labels.read(
      options.texts.filter { $0.key.hasPrefix(labelStart) }.map {
        "\($0.key.dropFirst(labelStart.count))=\($0.value)"
      })
  }

  // MARK: create

  /// Validates a new network and returns the definition for Podman to store.
  static func create(_ given: JSONValue) throws -> JSONValue {
    try checkFeatures(of: given)
    let network = try NetavarkNetwork(given)
    _ = try AttachRequest(pid: 1, in: network).validated()
    let allocation: AllocationReport = try network.client.call(API.allocation)
    try network.checkSubnets(within: allocation)
    try network.checkNoOverlap(from: otherSubnets(of: given["driver"]))
    var kept: JSONValue = given
    var chosen: IPv4Prefix?
    if let claim = try network.claim ?? network.impliedClaim(of: given, allocation) {
      chosen = try network.client.call(API.claimNetwork, claim)
      kept["options"][NetworkRequest.option] = .text(claim.name)
    }
    if network.subnets.isEmpty {
      let subnet: IPv4Prefix = try chosen ?? network.client.call(API.defaultSubnet)
      kept["subnets"] = .list([.object(["subnet": .text("\(subnet)")])])
    }
    if given["ipv6_enabled"] == .flag(true)
      || given["subnets"].elements.count > network.subnets.count
    {
      try addIPv6(to: &kept, typed: given["subnets"].elements.compactMap(\.ipv6Subnet), allocation)
    }
    // Podman's own IPAM would allocate the same addresses on every host.
    kept["ipam_options"]["driver"] = .text("weft")
    return kept
  }

  /// In a cluster created by `weft init`, a network without a subnet is a named network. Elsewhere
  /// other hosts may already have such a network in the default subnet. A subnet outside the
  /// allocation range always needs a name.
  private func impliedClaim(
    of network: JSONValue, _ allocation: AllocationReport
  ) throws -> NetworkRequest? {
    if let subnet = subnets.first?.prefix, !allocation.range.covers(subnet) {
      let name: String = network["name"].string ?? ""
      return NetworkRequest(name: name, subnet: subnet, podman: name)
    }
    guard subnets.isEmpty, network["ipam_options"]["driver"] != .text("weft"),
      allocation.defaultSubnet != allocation.range, let name = network["name"].string,
      try client.call(API.status).mesh?.membership != nil
    else { return nil }
    return NetworkRequest(name: name, podman: name)
  }

  /// Adds the derived IPv6 subnet for each IPv4 subnet. Throws if the user specified a different
  /// one.
  private static func addIPv6(
    to network: inout JSONValue, typed: [IPv6Prefix], _ allocation: AllocationReport
  ) throws(RequestValidationError) {
    guard let prefix: ContainerIPv6Prefix = allocation.ipv6Prefix else {
      throw RequestValidationError(
        "IPv6 is not enabled in weftd", accepted: "--ipv6 to `weft launch` first")
    }
    let listed: [JSONValue] = network["subnets"].elements.filter { $0.ipv6Subnet == nil }
    let own: [IPv6Prefix] = listed.compactMap { IPv4Prefix($0["subnet"].string ?? "") }.map {
      prefix.prefix(of: $0.subnet)
    }
    for other in typed where !own.contains(other) {
      throw RequestValidationError(
        "the IPv6 subnet is derived from the IPv4 subnet and cannot be \(other)",
        accepted:
          "--ipv6 without such a --subnet, or \(own.map(\.description).joined(separator: " and "))")
    }
    network["subnets"] = .list(listed + own.map { .object(["subnet": .text("\($0)")]) })
    network["ipv6_enabled"] = .flag(true)
  }

  private static func checkFeatures(of network: JSONValue) throws(RequestValidationError) {
    guard network["routes"].elements.isEmpty else {
      throw RequestValidationError(
        "Weft networks support only a default route",
        accepted: "no --route; -o gateway=ADDRESS chooses the router")
    }
    guard ["", "host-local", "weft"].contains(network["ipam_options"]["driver"].string ?? "") else {
      throw RequestValidationError(
        "Weft allocates the addresses itself", accepted: "no --ipam-driver")
    }
    for name in network["options"].texts.keys.sorted()
    where !options.contains(name) && !name.hasPrefix(labelStart) {
      guard bridgeOptions.contains(name) || name.hasPrefix("com.docker.") else {
        throw RequestValidationError(
          "there is no option '\(name.prefix(64))'",
          accepted: "\(options.joined(separator: ", ")) or \(labelStart)KEY")
      }
      StandardError.write("weft: the option \(name) applies only to bridges and is ignored")
    }
    if network["subnets"].elements.contains(where: { $0["gateway"] != .null }) {
      StandardError.write(
        "weft: --gateway has no effect: each host is the gateway of its containers, at an address"
          + " of its own; -o gateway=ADDRESS names another router")
    }
  }

  /// Returns the subnets of existing networks with this driver, from rootful Podman's default
  /// directory.
  private static func otherSubnets(of driver: JSONValue) -> [IPv4Prefix] {
    let directory: String = NetworkRequest.podmanDirectory
    return Files.entries(of: directory).filter { $0.hasSuffix(".json") }
      .compactMap { try? JSONValue(file: "\(directory)/\($0)") }.filter { $0["driver"] == driver }
      .flatMap(\.["subnets"].elements).compactMap { IPv4Prefix($0["subnet"].string ?? "") }
  }

  /// Throws if a subnet contains or lies within another network's. The default subnet is exempt.
  private func checkNoOverlap(from others: [IPv4Prefix]) throws {
    let usual: IPv4Prefix? = others.isEmpty ? nil : try client.call(API.defaultSubnet)
    for own in subnets.map(\.prefix) where own != usual {
      guard let other = others.first(where: { $0 != usual && $0.covers(own) != own.covers($0) })
      else { continue }
      throw RequestValidationError(
        "\(own) overlaps \(other), which is another network",
        accepted: "one of the two, or a subnet that does not overlap")
    }
  }

  private func checkSubnets(within allocation: AllocationReport) throws(RequestValidationError) {
    guard allocation.phase != .off else {
      throw RequestValidationError(
        allocation.problems.joined(separator: "; "),
        accepted: "weftd an address range (ipam.range) first")
    }
    let whole: IPv4Prefix = allocation.range
    // A named network has one subnet.
    for one in subnets.map(\.prefix) where !whole.covers(one) && subnets.count > 1 {
      throw RequestValidationError(
        "\(one) is not within \(whole), Weft's allocation range",
        accepted: "only one --subnet, or several of that range")
    }
  }
}

extension JSONValue {
  /// The prefix of a `subnets` element, if it is IPv6.
  fileprivate var ipv6Subnet: IPv6Prefix? { IPv6Prefix(self["subnet"].string ?? "") }
}

extension NetavarkNetwork.Subnet {
  fileprivate init(_ subnet: JSONValue) throws(RequestValidationError) {
    let example = "an IPv4 subnet like 10.40.0.0/24"
    guard let typed: IPv4Prefix = try subnet["subnet"].read("--subnet", like: example) else {
      throw RequestValidationError("a subnet is empty", accepted: example)
    }
    prefix = typed.subnet
    let (lease, ranged) = (subnet["lease_range"], "a part of \(prefix) in the same notation")
    let first: IPv4Address =
      try lease["start_ip"].read("--ip-range", like: ranged) ?? prefix.network
    let last: IPv4Address = try lease["end_ip"].read("--ip-range", like: ranged) ?? prefix.broadcast
    let part = IPv4Prefix(first, clamping: UInt8((first.bits ^ last.bits).leadingZeroBitCount))
    // Podman omits the first address of a range given in CIDR notation.
    guard prefix.contains(first), prefix.contains(last), first.bits - part.network.bits <= 1,
      part.broadcast.bits - last.bits <= 1, part.length <= 30 || lease == .null
    else { throw RequestValidationError("--ip-range is \(first)-\(last)", accepted: ranged) }
    range = part.length == prefix.length ? nil : part.subnet
  }
}

extension AttachRequest {
  /// Creates a request with the network-wide settings.
  init(netns: String? = nil, pid: Int32? = nil, in network: NetavarkNetwork) {
    self.init(
      netns: netns, pid: pid, addresses: network.subnets.map { .subnet($0.prefix) }, names: [],
      gateway: network.hasDefaultRoute ? network.gateway : nil, isolated: network.isIsolated,
      multicastRoute: network.hasMulticastRoute)
    labels = network.labels.isEmpty ? nil : network.labels
    if network.hasNames, network.isInternal || !network.nameServers.isEmpty {
      resolver = ResolverOptions(isInternal: network.isInternal, servers: network.nameServers)
    }
  }
}
