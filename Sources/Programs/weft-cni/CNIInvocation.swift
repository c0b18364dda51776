// SPDX-License-Identifier: Apache-2.0

import APIClient
import FoundationEssentials
import HostAPI
import IPAMAPI
import Inet

/// A parsed and validated CNI call: command, environment and network configuration.
struct CNIInvocation {
  enum Command: String, CaseIterable {
    case add = "ADD"
    case delete = "DEL"
    case check = "CHECK"
    case status = "STATUS"
    case collect = "GC"

    init(_ environment: [String: String]) throws(PluginError) {
      let word = environment["CNI_COMMAND"] ?? ""
      guard let command = Command(rawValue: word) else {
        throw PluginError(
          .environment,
          "invalid CNI_COMMAND '\(word)': this plugin is run by a container runtime, which sets it "
            + "to one of VERSION, \(Command.allCases.map(\.rawValue).joined(separator: ", "))")
      }
      self = command
    }

    /// The earliest supported CNI version with this command.
    var since: String {
      switch self {
      case .add, .delete: "0.3.0"
      case .check: "0.4.0"
      case .status, .collect: "1.1.0"
      }
    }
  }

  /// The network configuration from standard input.
  struct Configuration: Decodable {
    struct Route: Codable, Equatable {
      var dst: String
      var gw: String?
      var mtu: Int?
      var advmss: Int?
      var priority: Int?
      var table: Int?
      var scope: Int?
    }

    struct IPAMSettings: Decodable {
      var type: String?
      var subnet: String?
      var gateway: String?
      var routes: [Route]?
    }

    struct Runtime: Decodable {
      var ips: [String]?
      var mac: String?
      /// Additional DNS names for the container, by network name.
      var aliases: [String: [String]]?
      /// Pod annotations, from runtimes that support this capability.
      var annotations: [String: String]?
      /// Rates and bursts in bits, with keys like `ingressRate`.
      var bandwidth: [String: UInt64]?

      private enum CodingKeys: String, CodingKey {
        case ips, mac, aliases, bandwidth
        case annotations = "io.kubernetes.cri.pod-annotations"
      }
    }

    /// A JSON Boolean or string, normalised to a string.
    struct BoolOrString: Decodable {
      let text: String

      init(from decoder: any Decoder) throws {
        let value = try decoder.singleValueContainer()
        text = try (try? value.decode(Bool.self)).map { "\($0)" } ?? value.decode(String.self)
      }
    }

    struct Arguments: Decodable {
      var cni: Runtime?
    }

    struct Resolver: Codable, Equatable {
      var nameservers: [String]?
      var domain: String?
      var search: [String]?
      var options: [String]?
    }

    var cniVersion: String?
    var name: String?
    var type: String?
    var ipam: IPAMSettings?
    var runtimeConfig: Runtime?
    var args: Arguments?
    var dns: Resolver?
    var prevResult: CNIResult?
    /// Overrides the path of weftd's API socket.
    var socket: String?
    /// Whether containers are restricted to their own addresses and subnets. Defaults to true.
    var isolated: Bool?
    /// Enables memif ports: true, false or an abstract socket name.
    var memif: BoolOrString?
  }

  let command: Command
  let configuration: Configuration
  /// The raw configuration JSON.
  let input: Data
  let containerID: String
  /// The container's network namespace path; empty if it no longer exists.
  let namespace: String
  let interface: String
  /// The pairs in `CNI_ARGS`.
  let arguments: [String: String]
  let environment: [String: String]

  private static let ownTypes: Set<String> = ["weft-cni", "weft-ipam"]

  init(_ command: Command, _ environment: [String: String], _ input: Data) throws(PluginError) {
    do {
      configuration = try JSONDecoder().decode(Configuration.self, from: input)
    } catch {
      throw PluginError(
        .unreadable,
        "cannot parse the configuration on standard input: invalid JSON, or a value of the wrong "
          + "type")
    }
    let version = configuration.cniVersion ?? "0.3.0"
    guard SupportedVersions.all.contains(version) else {
      throw PluginError(
        .version,
        "version '\(version)' is not supported; set cniVersion to one of "
          + "\(SupportedVersions.all.joined(separator: ", "))")
    }
    self.command = command
    self.input = input
    self.environment = environment
    containerID = environment["CNI_CONTAINERID"] ?? ""
    namespace = environment["CNI_NETNS"] ?? ""
    interface = environment["CNI_IFNAME"] ?? ""
    var arguments: [String: String] = [:]
    for pair in (environment["CNI_ARGS"] ?? "").split(separator: ";") {
      let parts = pair.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
      if parts.count == 2 { arguments[String(parts[0])] = String(parts[1]) }
    }
    self.arguments = arguments
    try check()
  }

  private func check() throws(PluginError) {
    guard SupportedVersions.all.drop(while: { $0 != command.since }).contains(version) else {
      throw PluginError(
        .version,
        "\(version) does not support \(command.rawValue): set cniVersion to \(command.since)")
    }
    let needed = Self.needed(for: command)
    for name in needed where environment[name, default: ""].isEmpty {
      throw PluginError(.environment, "\(name) is not set; \(command.rawValue) requires it")
    }
    let accepted = "give up to 128 letters, digits and _ . - that begin with a letter or digit"
    guard Self.isIdentifier(network) else {
      throw PluginError(.configuration, "name is '\(network)': \(accepted)")
    }
    guard !needed.isEmpty else { return }
    guard Self.isIdentifier(containerID) else {
      throw PluginError(.environment, "CNI_CONTAINERID is '\(containerID)': \(accepted)")
    }
    guard interface.utf8.count <= 15,
      interface.utf8.allSatisfy({ 0x21...0x7E ~= $0 && !"/:".utf8.contains($0) })
    else {
      throw PluginError(.environment, "CNI_IFNAME is '\(interface)': give a name like eth0")
    }
  }

  /// Whether `text` is a valid CNI container ID or network name, and therefore safe in a file name.
  private static func isIdentifier(_ text: String) -> Bool {
    1...128 ~= text.utf8.count
      && text.enumerated().allSatisfy { index, sign in
        sign.isASCII && (sign.isLetter || sign.isNumber || index > 0 && "_.-".contains(sign))
      }
  }

  private static func needed(for command: Command) -> [String] {
    switch command {
    case .add, .check: ["CNI_CONTAINERID", "CNI_NETNS", "CNI_IFNAME"]
    case .delete: ["CNI_CONTAINERID", "CNI_IFNAME"]
    case .status, .collect: []
    }
  }

  /// Whether this binary was called as another plugin's IPAM plugin.
  var isIPAMCall: Bool {
    let type = configuration.type ?? ""
    return !Self.ownTypes.contains(type) && Self.ownTypes.contains(configuration.ipam?.type ?? "")
  }

  /// The IPAM plugin to delegate to; nil to allocate from weftd.
  var delegatedIPAMName: String? {
    configuration.ipam?.type.flatMap { $0.isEmpty || Self.ownTypes.contains($0) ? nil : $0 }
  }

  var network: String { configuration.name ?? "" }
  var attachmentID: CNIAttachmentID { CNIAttachmentID(containerID: containerID, ifname: interface) }
  var socket: String { configuration.socket ?? APIClient.defaultSocketPath }

  /// Parses the attachments that `GC` must keep.
  func validAttachments() throws(PluginError) -> ValidAttachments {
    do { return try JSONDecoder().decode(ValidAttachments.self, from: input) } catch {
      throw PluginError(
        .unreadable, "cni.dev/valid-attachments: give a list with containerID and ifname in each")
    }
  }

  /// Throws if an IPv4 address in `prevResult` is missing from `present`.
  func checkEarlierAddresses(areAmong present: [IPv4Prefix]) throws(PluginError) {
    let own = configuration.prevResult?.interfaces?.firstIndex {
      $0.name == interface && $0.sandbox == namespace
    }
    for ip in configuration.prevResult?.ips ?? [] where ip.interface == own {
      guard let prefix = IPv4Prefix(ip.address), !present.contains(prefix) else { continue }
      throw PluginError(.changed, "\(interface) has lost \(prefix): restart the container")
    }
  }

  /// Throws if `prevResult` has a default gateway other than `present`.
  func checkEarlierGateway(is present: IPv4Address?) throws(PluginError) {
    let result: CNIResult? = configuration.prevResult
    let own = result?.interfaces?.firstIndex { $0.name == interface && $0.sandbox == namespace }
    guard let gateway = result?.ips?.first(where: { $0.interface == own })?.gateway,
      result?.routes?.contains(where: { $0.dst == Self.everywhere && $0.gw == gateway }) == true,
      IPv4Address(gateway) != present
    else { return }
    throw PluginError(
      .changed, "\(interface) has lost its default route via \(gateway): restart the container")
  }

  /// The rate limits from the runtime's `bandwidth` capability, if any.
  var bandwidth: Bandwidth? {
    // containerd capitalises the keys.
    let given = configuration.runtimeConfig?.bandwidth ?? [:]
    let numbers = Dictionary(given.map { ($0.key.lowercased(), $0.value) }) { max($0, $1) }
    let limits: [Bandwidth.Limit?] = ["ingress", "egress"].map { direction in
      guard let rate = numbers["\(direction)rate"], rate > 0 else { return nil }
      // Annotations have no burst, so runtimes pass the 32-bit maximum. Ignore it, or hundreds of
      // MB would bypass the limit.
      let burst = numbers["\(direction)burst"].flatMap { 1..<0x7FFF_FFF0 ~= $0 ? $0 : nil }
      return Bandwidth.Limit(rate: rate, burst: burst)
    }
    return limits == [nil, nil] ? nil : Bandwidth(ingress: limits[0], egress: limits[1])
  }

  /// The CNI version for results.
  var version: String { configuration.cniVersion ?? "0.3.0" }

  /// The pod annotation that overrides the `memif` key.
  static let memifAnnotation: String = "weft.memif"

  /// Returns the container's memif socket, or nil for a veth. Only abstract sockets are allowed, so
  /// that pod authors cannot choose host paths.
  func memif() throws(PluginError) -> String? {
    let annotated = configuration.runtimeConfig?.annotations?[Self.memifAnnotation]
    guard let text = annotated ?? configuration.memif?.text else { return nil }
    if let isWanted = Bool(text) { return isWanted ? MemifName.usual : nil }
    guard text.hasPrefix("@"), MemifName.problem(of: text, hasNamespace: true) == nil else {
      throw PluginError(
        .configuration,
        "\(annotated == nil ? "memif" : "the annotation \(Self.memifAnnotation)") is"
          + " '\(text.prefix(128))': give true, false, or an abstract socket like"
          + " \(MemifName.usual)")
    }
    return text
  }

  /// Parses `ipam.subnet`, if set.
  func subnet() throws(PluginError) -> IPv4Prefix? {
    guard let text = configuration.ipam?.subnet, !text.isEmpty else { return nil }
    guard let subnet = IPv4Prefix(text), subnet.address == subnet.network else {
      throw PluginError(.configuration, "ipam.subnet: '\(text)' is not a subnet like 10.40.0.0/16")
    }
    return subnet
  }

  /// The IPv4 default route's destination.
  static let everywhere: String = "0.0.0.0/0"
  /// The IPv6 default route's destination.
  static let ipv6DefaultRoute: String = "::/0"

  /// Whether to add a default route: true unless `listed` omits it or an earlier plugin added one.
  /// Throws for other routes.
  func hasDefaultRoute(among listed: [Configuration.Route]?) throws(PluginError) -> Bool {
    // The IPv6 default route is added together with the IPv4 one.
    let routes = listed?.filter { $0.dst != Self.ipv6DefaultRoute } ?? [.init(dst: Self.everywhere)]
    if let other = routes.first(where: { $0.dst != Self.everywhere }) {
      throw PluginError(
        .configuration,
        "ipam.routes: only a route to \(Self.everywhere) is supported, not to '\(other.dst)'")
    }
    let earlier = configuration.prevResult?.routes ?? []
    return !routes.isEmpty && !earlier.contains { $0.dst == Self.everywhere }
  }

  /// Returns the static addresses requested in `runtimeConfig`, `args` or `CNI_ARGS`.
  func wantedAddresses(_ client: APIClient) throws(PluginError) -> [IPv4Prefix] {
    let typed = arguments["IP"]?.split(separator: ",").map(String.init)
    let wanted = configuration.runtimeConfig?.ips ?? configuration.args?.cni?.ips ?? typed ?? []
    guard !wanted.isEmpty else { return [] }
    let usual = try client.ask(API.defaultSubnet, ())
    let length = Int(try subnet()?.length ?? usual.length)
    let prefixes: [IPv4Prefix] = try wanted.map { (text) throws(PluginError) in
      if let prefix = IPv4Prefix(text) { return prefix }
      if let other = IPv6Address(text) ?? IPv6Prefix(text)?.address,
        let own: IPv4Address = (try? client.call(API.allocation))?.ipv6Prefix?.embedded(in: other)
      {
        return IPv4Prefix(own, clamping: UInt8(length))
      }
      guard let address = IPv4Address(text), let prefix = IPv4Prefix(address, length: length)
      else { throw PluginError(.configuration, "'\(text)' is not an address like 10.32.0.5") }
      return prefix
    }
    // `podman network reload` passes the `--ip` address twice.
    var seen: Set<IPv4Address> = []
    return prefixes.filter { seen.insert($0.address).inserted }
  }

  /// Parses `ipam.gateway` or the default route's `gw`, if set.
  func gateway() throws(PluginError) -> IPv4Address? {
    let route = configuration.ipam?.routes?.first { $0.dst == Self.everywhere }
    guard let text = configuration.ipam?.gateway ?? route?.gw, !text.isEmpty else { return nil }
    guard let gateway = IPv4Address(text) else {
      throw PluginError(.configuration, "ipam.gateway: '\(text)' is not an address like 10.40.0.1")
    }
    return gateway
  }
}
