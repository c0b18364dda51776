// SPDX-License-Identifier: Apache-2.0

import ControlClient
import FoundationEssentials
import Inet
import Reports

/// A network of podman whose driver is Weft; podman keeps it, and hands it over with each call.
struct NetavarkNetwork {
  /// Where containers get an address each.
  struct Subnet {
    let prefix: IPv4Prefix
    /// The part of it that is given out, by `--ip-range`; nil: all.
    let range: IPv4Prefix?
  }

  let subnets: [Subnet]
  /// Whether nothing leads from it to the rest of the world, or back.
  let isInternal: Bool
  /// Whether containers have names, and ask weftd for those of others.
  let hasNames: Bool
  /// Who is asked for all other names; none: whom the host asks.
  let nameServers: [IPv4Address]
  let hasDefaultRoute: Bool
  /// Where that leads; nil: to the container's own host.
  let gateway: IPv4Address?
  let isIsolated: Bool
  let hasMulticastRoute: Bool
  let labels: [String: String]
  let client: ControlClient

  private static let options: [String] = [
    "gateway", "isolated", "multicast", "no_default_route", "socket",
  ]
  /// How the options begin that are labels.
  private static let labelStart: String = "label."
  /// Options of podman's bridge, which files that were written for it may have.
  private static let bridgeOptions: Set<String> = ["isolate", "metric", "mtu"]
  private static let addressExample: String = "an IPv4 address like 10.40.0.1"

  /// Reads one; throws for a value that Weft cannot obey.
  init(_ network: JSONValue) throws(RequestError) {
    let options: JSONValue = network["options"]
    func flag(_ name: String) throws(RequestError) -> Bool? {
      // podman's own drivers take these as well.
      if let number = ["0": false, "1": true][options[name].string ?? ""] { return number }
      return try options[name].read("the option \(name)", like: "true or false")
    }
    // Those of IPv6 follow from the others.
    subnets = try network["subnets"].elements.filter { $0.ipv6Subnet == nil }.map(Subnet.init)
    isInternal = network["internal"] == .flag(true)
    hasNames = network["dns_enabled"] == .flag(true)
    nameServers = try network["network_dns_servers"].elements.map { (one) throws(RequestError) in
      try one.read("--dns", like: Self.addressExample) as IPv4Address?
    }.compactMap(\.self)
    hasDefaultRoute = try flag("no_default_route") != true && !isInternal
    gateway = try options["gateway"].read("the option gateway", like: Self.addressExample)
    isIsolated = try flag("isolated") ?? true
    hasMulticastRoute = try flag("multicast") ?? true
    labels = try Self.labels(among: options)
    client = Self.client(of: network)
  }

  /// Talks to the weftd of a network.
  static func client(of network: JSONValue) -> ControlClient {
    ControlClient(
      socketPath: network["options"]["socket"].string ?? LaunchOptions.variable("WEFT_SOCKET")
        ?? ControlClient.defaultSocketPath)
  }

  /// The labels among the options of a network, or of one container on it.
  static func labels(among options: JSONValue) throws(RequestError) -> [String: String] {
    try Labels.read(
      options.texts.filter { $0.key.hasPrefix(labelStart) }.map {
        "\($0.key.dropFirst(labelStart.count))=\($0.value)"
      })
  }

  // MARK: create

  /// Checks a new network; returns it as podman is to keep it.
  static func create(_ given: JSONValue) throws -> JSONValue {
    try checkFeatures(of: given)
    let network = try NetavarkNetwork(given)
    _ = try AttachRequest(pid: 1, in: network).validated()
    let allocation: AllocationReport = try network.client.call(API.allocation)
    try network.checkSubnets(within: allocation)
    try network.checkApart(from: otherSubnets(of: given["driver"]))
    var kept: JSONValue = given
    if network.subnets.isEmpty {
      kept["subnets"] = .list([
        .object(["subnet": .text("\(try network.client.call(API.defaultSubnet))")])
      ])
    }
    if given["ipv6_enabled"] == .flag(true)
      || given["subnets"].elements.count > network.subnets.count
    {
      try addIPv6(to: &kept, typed: given["subnets"].elements.compactMap(\.ipv6Subnet), allocation)
    }
    // With its own driver podman would give out the same addresses on every host.
    kept["ipam_options"]["driver"] = .text("weft")
    return kept
  }

  /// Lists the subnet of IPv6 that belongs to each one of IPv4; throws if another one was typed.
  private static func addIPv6(
    to network: inout JSONValue, typed: [IPv6Prefix], _ allocation: AllocationReport
  ) throws(RequestError) {
    guard let prefix: ClusterPrefix = allocation.ipv6Prefix else {
      throw RequestError(
        "IPv6 is not enabled in weftd", accepted: "--ipv6 to `weft launch` first")
    }
    let listed: [JSONValue] = network["subnets"].elements.filter { $0.ipv6Subnet == nil }
    let own: [IPv6Prefix] = listed.compactMap { IPv4Prefix($0["subnet"].string ?? "") }.map {
      prefix.prefix(of: IPv4Prefix($0.network, clamping: $0.length))
    }
    for other in typed where !own.contains(other) {
      throw RequestError(
        "the IPv6 subnet is derived from the IPv4 subnet and cannot be \(other)",
        accepted:
          "--ipv6 without such a --subnet, or \(own.map(\.description).joined(separator: " and "))")
    }
    network["subnets"] = .list(listed + own.map { .object(["subnet": .text("\($0)")]) })
    network["ipv6_enabled"] = .flag(true)
  }

  private static func checkFeatures(of network: JSONValue) throws(RequestError) {
    guard network["routes"].elements.isEmpty else {
      throw RequestError(
        "Weft networks support only a default route",
        accepted: "no --route; -o gateway=ADDRESS chooses the router")
    }
    guard ["", "host-local", "weft"].contains(network["ipam_options"]["driver"].string ?? "") else {
      throw RequestError("Weft allocates the addresses itself", accepted: "no --ipam-driver")
    }
    for name in network["options"].texts.keys.sorted()
    where !options.contains(name) && !name.hasPrefix(labelStart) {
      guard bridgeOptions.contains(name) || name.hasPrefix("com.docker.") else {
        throw RequestError(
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

  /// The subnets of podman's networks with this driver, where it keeps those of root by default.
  private static func otherSubnets(of driver: JSONValue) -> [IPv4Prefix] {
    let directory: String = "/etc/containers/networks"
    let names: [String] = (try? FileManager.default.contentsOfDirectory(atPath: directory)) ?? []
    return names.filter { $0.hasSuffix(".json") }
      .compactMap { try? JSONValue(file: "\(directory)/\($0)") }.filter { $0["driver"] == driver }
      .flatMap(\.["subnets"].elements).compactMap { IPv4Prefix($0["subnet"].string ?? "") }
  }

  /// Throws if it would hold another network or lie within one, other than the default subnet.
  private func checkApart(from others: [IPv4Prefix]) throws {
    let usual: IPv4Prefix? = others.isEmpty ? nil : try client.call(API.defaultSubnet)
    for own in subnets.map(\.prefix) where own != usual {
      guard let other = others.first(where: { $0 != usual && $0.covers(own) != own.covers($0) })
      else { continue }
      throw RequestError(
        "\(own) overlaps \(other), which is another network",
        accepted: "one of the two, or a subnet that does not overlap")
    }
  }

  private func checkSubnets(within allocation: AllocationReport) throws(RequestError) {
    guard allocation.phase != .off else {
      throw RequestError(
        allocation.problems.joined(separator: "; "),
        accepted: "weftd an address range (ipam.range) first")
    }
    let whole: IPv4Prefix = allocation.range
    for one in subnets.map(\.prefix) where !whole.contains(one.network) || one.length < whole.length
    {
      throw RequestError(
        "\(one) is not within \(whole), Weft's allocation range",
        accepted: "a --subnet of that range, or none")
    }
  }
}

extension JSONValue {
  /// What an element of a network's `subnets` names, if that is of IPv6.
  fileprivate var ipv6Subnet: IPv6Prefix? { IPv6Prefix(self["subnet"].string ?? "") }
}

extension NetavarkNetwork.Subnet {
  fileprivate init(_ subnet: JSONValue) throws(RequestError) {
    let example = "an IPv4 subnet like 10.40.0.0/24"
    guard let typed: IPv4Prefix = try subnet["subnet"].read("--subnet", like: example) else {
      throw RequestError("a subnet is empty", accepted: example)
    }
    prefix = IPv4Prefix(typed.network, clamping: typed.length)
    let (lease, ranged) = (subnet["lease_range"], "a part of \(prefix) in the same notation")
    let first: IPv4Address =
      try lease["start_ip"].read("--ip-range", like: ranged) ?? prefix.network
    let last: IPv4Address = try lease["end_ip"].read("--ip-range", like: ranged) ?? prefix.broadcast
    let part = IPv4Prefix(first, clamping: UInt8((first.bits ^ last.bits).leadingZeroBitCount))
    // podman leaves out the first address of a range that was typed as a subnet.
    guard prefix.contains(first), prefix.contains(last), first.bits - part.network.bits <= 1,
      part.broadcast.bits - last.bits <= 1, part.length <= 30 || lease == .null
    else { throw RequestError("--ip-range is \(first)-\(last)", accepted: ranged) }
    range = part.length == prefix.length ? nil : IPv4Prefix(part.network, clamping: part.length)
  }
}

extension AttachRequest {
  /// What all containers of a network ask for.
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
