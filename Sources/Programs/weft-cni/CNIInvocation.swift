// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import ControlClient
import Inet
import Reports

/// What this program was asked to do.
struct CNIInvocation {
  /// What is to be done.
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

    /// The first of the supported versions that has it.
    var since: String {
      switch self {
      case .add, .delete: "0.3.0"
      case .check: "0.4.0"
      case .status, .collect: "1.1.0"
      }
    }
  }

  /// The configuration on standard input, with what is read of it.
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
      var aliases: [String: [String]]?
      /// A pod's, from runtimes that know this capability.
      var annotations: [String: String]?
      /// Rates and bursts in bits, by names like `ingressRate`.
      var bandwidth: [String: UInt64]?

      private enum CodingKeys: String, CodingKey {
        case ips, mac, aliases, bandwidth
        case annotations = "io.kubernetes.cri.pod-annotations"
      }
    }

    /// A truth value or a text.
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
    /// The socket of `weftd`, if it is not the usual one.
    var socket: String?
    /// Whether containers are kept to their own addresses and subnets; they are without it.
    var isolated: Bool?
    /// Whether containers get memif ports, or at which abstract socket.
    var memif: BoolOrString?
  }

  let command: Command
  let configuration: Configuration
  /// The configuration as it came.
  let input: Data
  let containerID: String
  /// The path of the container's network namespace; empty if that is gone.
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

  /// Whether the specification allows it for a container or a network; files are named by both.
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

  /// Whether another plugin asks for addresses and makes the interface itself.
  var isForAddresses: Bool {
    let type = configuration.type ?? ""
    return !Self.ownTypes.contains(type) && Self.ownTypes.contains(configuration.ipam?.type ?? "")
  }

  /// The plugin that is to give addresses instead of `weftd`; nil if none is.
  var otherAddressPlugin: String? {
    configuration.ipam?.type.flatMap { $0.isEmpty || Self.ownTypes.contains($0) ? nil : $0 }
  }

  /// The name of the network.
  var network: String { configuration.name ?? "" }
  /// Whom it is about.
  var attachmentID: CNIAttachmentID { CNIAttachmentID(containerID: containerID, ifname: interface) }
  /// The socket of `weftd`.
  var socket: String { configuration.socket ?? ControlClient.defaultSocketPath }

  /// Who is to stay after `GC`.
  func validAttachments() throws(PluginError) -> ValidAttachments {
    do { return try JSONDecoder().decode(ValidAttachments.self, from: input) } catch {
      throw PluginError(
        .unreadable, "cni.dev/valid-attachments: give a list with containerID and ifname in each")
    }
  }

  /// Throws if the interface had an address of IPv4 after `ADD` that is not among these.
  func checkEarlierAddresses(areAmong present: [IPv4Prefix]) throws(PluginError) {
    let own = configuration.prevResult?.interfaces?.firstIndex {
      $0.name == interface && $0.sandbox == namespace
    }
    for ip in configuration.prevResult?.ips ?? [] where ip.interface == own {
      guard let prefix = IPv4Prefix(ip.address), !present.contains(prefix) else { continue }
      throw PluginError(.changed, "\(interface) has lost \(prefix): restart the container")
    }
  }

  /// Throws if `ADD` gave the interface a default route, and that does not lead to `present` now.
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

  /// The limits that the runtime asks for; nil if there are none.
  var bandwidth: Bandwidth? {
    // containerd begins the names with capitals.
    let given = configuration.runtimeConfig?.bandwidth ?? [:]
    let numbers = Dictionary(given.map { ($0.key.lowercased(), $0.value) }) { max($0, $1) }
    let limits: [Bandwidth.Limit?] = ["ingress", "egress"].map { direction in
      guard let rate = numbers["\(direction)rate"], rate > 0 else { return nil }
      // Annotations have no burst. Runtimes say the largest number of 32 bits for them, by which
      // hundreds of MB would pass without a limit.
      let burst = numbers["\(direction)burst"].flatMap { 1..<0x7FFF_FFF0 ~= $0 ? $0 : nil }
      return Bandwidth.Limit(rate: rate, burst: burst)
    }
    return limits == [nil, nil] ? nil : Bandwidth(ingress: limits[0], egress: limits[1])
  }

  /// The version in which answers are written.
  var version: String { configuration.cniVersion ?? "0.3.0" }

  /// The annotation by which a pod chooses as the key `memif` does, and instead of it.
  static let memifAnnotation: String = "weft.memif"

  /// The socket of the container's memif port; nil if it gets a veth.
  ///
  /// Never a file: whoever may write a pod is not to choose paths on the host.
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

  /// The subnet of the configuration; nil if it has none.
  func subnet() throws(PluginError) -> IPv4Prefix? {
    guard let text = configuration.ipam?.subnet, !text.isEmpty else { return nil }
    guard let subnet = IPv4Prefix(text), subnet.address == subnet.network else {
      throw PluginError(.configuration, "ipam.subnet: '\(text)' is not a subnet like 10.40.0.0/16")
    }
    return subnet
  }

  /// The destination that stands for all others.
  static let everywhere: String = "0.0.0.0/0"
  /// The same for IPv6.
  static let everywhereInIPv6: String = "::/0"

  /// Whether the container is to reach what is elsewhere by Weft: unless routes are listed without
  /// that one, or an earlier plugin has made it.
  func hasDefaultRoute(among listed: [Configuration.Route]?) throws(PluginError) -> Bool {
    // The route of IPv6 comes with that of IPv4.
    let routes = listed?.filter { $0.dst != Self.everywhereInIPv6 } ?? [.init(dst: Self.everywhere)]
    if let other = routes.first(where: { $0.dst != Self.everywhere }) {
      throw PluginError(
        .configuration,
        "ipam.routes: only a route to \(Self.everywhere) is supported, not to '\(other.dst)'")
    }
    let earlier = configuration.prevResult?.routes ?? []
    return !routes.isEmpty && !earlier.contains { $0.dst == Self.everywhere }
  }

  /// Addresses that whoever starts the container has named.
  func wantedAddresses(_ client: ControlClient) throws(PluginError) -> [IPv4Prefix] {
    let typed = arguments["IP"]?.split(separator: ",").map(String.init)
    let wanted = configuration.runtimeConfig?.ips ?? configuration.args?.cni?.ips ?? typed ?? []
    guard !wanted.isEmpty else { return [] }
    let usual = try asking { () throws(ControlClientError) in try client.call(API.defaultSubnet) }
    let length = Int(try subnet()?.length ?? usual.length)
    let prefixes: [IPv4Prefix] = try wanted.map { (text) throws(PluginError) in
      if let prefix = IPv4Prefix(text) { return prefix }
      if let other: IPv6Address = IPv6Address(text) ?? IPv6Prefix(text)?.address,
        let own: IPv4Address = (try? client.call(API.allocation))?.ipv6Prefix?.embedded(in: other)
      {
        return IPv4Prefix(own, clamping: UInt8(length))
      }
      guard let address = IPv4Address(text), let prefix = IPv4Prefix(address, length: length)
      else { throw PluginError(.configuration, "'\(text)' is not an address like 10.32.0.5") }
      return prefix
    }
    // At `network reload` podman names the address of `--ip`, and again as one that was there.
    var seen: Set<IPv4Address> = []
    return prefixes.filter { seen.insert($0.address).inserted }
  }

  /// The gateway of the configuration; nil if it has none.
  func gateway() throws(PluginError) -> IPv4Address? {
    let route = configuration.ipam?.routes?.first { $0.dst == Self.everywhere }
    guard let text = configuration.ipam?.gateway ?? route?.gw, !text.isEmpty else { return nil }
    guard let gateway = IPv4Address(text) else {
      throw PluginError(.configuration, "ipam.gateway: '\(text)' is not an address like 10.40.0.1")
    }
    return gateway
  }
}
