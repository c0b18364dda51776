// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials

/// The `weft launch` flags that map to configuration keys. Only their syntax is checked here; weftd
/// validates the values.
struct LaunchOptions: ParsableArguments {
  @Option(
    help: ArgumentHelp(
      "Encrypt traffic with this password; --password-file is safer.", valueName: "text"))
  var password: String?

  @Option(
    help: ArgumentHelp(
      "Encrypt traffic with the password in this file, which is copied.", valueName: "path"),
    completion: .file())
  var passwordFile: String?

  @Flag(help: "Discard the password of the previous launch.")
  var noPassword: Bool = false

  @Option(
    help: ArgumentHelp(
      "Underlay subnets in which data traffic is not encrypted.", valueName: "cidr,..."))
  var trustedSubnets: String?

  @Option(
    help: ArgumentHelp(
      "The underlay interface (default: chosen from the routing table).", valueName: "name")
  )
  var interface: String?

  @Option(help: ArgumentHelp("Listen on this address only.", valueName: "address"))
  var host: String?

  @Option(
    help: ArgumentHelp(
      "The TCP and UDP port (default: 6783); the next UDP port is used if open.",
      valueName: "number"))
  var port: Int?

  @Option(
    help: ArgumentHelp(
      "This host's peer name (default: derived from the machine ID).", valueName: "mac"))
  var name: String?

  @Option(
    help: ArgumentHelp("This host's display name (default: the hostname).", valueName: "text"))
  var nickname: String?

  @Option(
    help: ArgumentHelp(
      "Maximum number of peer connections, or 0 for no limit (default: 500).", valueName: "number"))
  var connLimit: Int?

  @Flag(help: "Connect only to the listed peers.")
  var noDiscovery: Bool = false

  @Flag(help: "Do not relay traffic between other hosts.")
  var noRelay: Bool = false

  @Option(
    help: ArgumentHelp(
      "Up to 4 further IP addresses of this host, such as a cloud's public one (mesh.addresses).",
      valueName: "address[:port],..."))
  var advertise: String?

  @Option(
    help: ArgumentHelp(
      "The container MTU (default: derived from the underlay's).", valueName: "bytes"))
  var mtu: Int?

  @Option(
    help: ArgumentHelp(
      "The container address range, or '' to disable IPAM (default: 10.32.0.0/12).",
      valueName: "cidr"))
  var ipallocRange: String?

  @Option(help: ArgumentHelp("The default subnet for containers.", valueName: "cidr"))
  var ipallocDefaultSubnet: String?

  @Flag(name: .customLong("ipv6"), help: "Also give containers IPv6 unique local addresses.")
  var hasIPv6: Bool = false

  @Option(
    name: .customLong("ipv6-prefix"),
    help: ArgumentHelp("Like --ipv6, with your own prefix.", valueName: "cidr"))
  var ipv6Prefix: String?

  @Option(
    help: ArgumentHelp(
      "How IPAM is initialised: consensus[=N], seed=MAC,... or observer.", valueName: "mode"))
  var ipallocInit: String?

  @Flag(help: "Disable DNS.")
  var noDns: Bool = false

  @Option(
    help: ArgumentHelp("The DNS domain of containers (default: weave.local).", valueName: "domain"))
  var dnsDomain: String?

  @Option(help: ArgumentHelp("Also serve DNS on this address.", valueName: "address[:port]"))
  var dnsListenAddress: String?

  @Option(
    help: ArgumentHelp("The TTL of DNS records, in seconds (default: 1).", valueName: "seconds"))
  var dnsTtl: Int?

  @Option(
    help: ArgumentHelp("The resolv.conf file that lists upstream DNS servers.", valueName: "path"),
    completion: .file())
  var resolvConf: String?

  @Option(
    help: ArgumentHelp(
      "Docker's socket, if not the default, or '' to disable Docker integration.",
      valueName: "socket"))
  var dockerApi: String?

  @Flag(help: "Do not start the Docker proxy.")
  var noProxy: Bool = false

  @Flag(help: "Make the proxy attach only containers that set WEAVE_CIDR.")
  var noDefaultIpalloc: Bool = false

  @Flag(help: "Stop the proxy from setting containers' DNS server and hostname.")
  var withoutDns: Bool = false

  @Flag(help: "Make the proxy show overlay addresses in 'docker inspect'.")
  var rewriteInspect: Bool = false

  @Flag(
    inversion: .prefixedNo,
    help: """
      Apply policies to the clients of published ports (default: as in the previous launch, \
      initially on).
      """)
  var keepSource: Bool?

  @Option(
    help: ArgumentHelp(
      "Serve the API on this loopback address, to all local users.", valueName: "address:port"))
  var httpAddr: String?

  @Option(
    name: [.long, .customLong("metrics-addr")],
    help: ArgumentHelp("Serve status and metrics on this address.", valueName: "address:port"))
  var statusAddr: String?

  @Option(help: ArgumentHelp("debug, info, warning or error (default: info).", valueName: "level"))
  var logLevel: String?

  /// Whether a flag was given that is covered by neither `settings()` nor `secret()`.
  var hasOtherChoices: Bool {
    noPassword || namesDocker || keepSource != nil
  }

  /// Returns the `firewall.keep_source` entry. It stays off on hosts that were launched without it,
  /// whose policies may allow forwarding hosts instead of clients.
  func firewall(after old: GeneratedConfigFile?) -> [GeneratedConfigFile.Entry] {
    let before: Bool =
      old?.isPackageDefault != false || old?.texts(of: "firewall.keep_source") == ["true"]
    return [.plain("firewall", "keep_source", keepSource ?? before ? true : nil)].compactMap { $0 }
  }

  /// Returns an environment variable; nil if it is unset or empty.
  static func variable(_ name: String) -> String? {
    ProcessInfo.processInfo.environment[name].flatMap { $0.isEmpty ? nil : $0 }
  }

  /// Fills in unset options from environment variables.
  mutating func takeEnvironment() throws {
    func number(_ suffix: String) throws -> Int? {
      for name in ["WEFT_\(suffix)", "WEAVE_\(suffix)"] {
        guard let text = Self.variable(name) else { continue }
        if let number = Int(text) { return number }
        throw ValidationError("\(name) is '\(text)': set it to an integer, or unset it")
      }
      return nil
    }
    port = try port ?? number("PORT")
    mtu = try mtu ?? number("MTU")
    httpAddr = httpAddr ?? Self.variable("WEAVE_HTTP_ADDR")
    statusAddr = statusAddr ?? Self.variable("WEAVE_STATUS_ADDR")
    if password == nil, passwordFile == nil, !noPassword {
      password = Self.variable("WEFT_PASSWORD") ?? Self.variable("WEAVE_PASSWORD")
    }
  }

  /// Returns the password file's contents; nil if no password was given.
  func secret() throws -> [UInt8]? {
    guard [password != nil, passwordFile != nil, noPassword].count(where: { $0 }) < 2 else {
      throw ValidationError("give only one of --password, --password-file and --no-password")
    }
    if let passwordFile {
      if let bytes = try FileIO.read(passwordFile), !bytes.isEmpty { return bytes }
      throw ValidationError(
        "\(passwordFile) is missing or empty: specify a file that contains the password")
    }
    guard let password else { return nil }
    guard !password.isEmpty else {
      throw ValidationError("the password is empty: give one, or --no-password")
    }
    // weftd strips one trailing newline, but Weave Net peers need the exact bytes.
    return Array((password.utf8.last == UInt8(ascii: "\n") ? password + "\n" : password).utf8)
  }

  /// Returns the configuration entries for the given flags.
  func settings() throws -> [GeneratedConfigFile.Entry] {
    let entries: [GeneratedConfigFile.Entry?] = [
      .text("", "log_level", logLevel),
      .text("underlay", "interface", interface),
      .plain("overlay", "mtu", mtu == 0 ? nil : mtu),
      .text("mesh", "name", name),
      .text("mesh", "nickname", nickname),
      .text("mesh", "listen", host),
      .plain("mesh", "port", port),
      .plain("mesh", "discovery", noDiscovery ? false : nil),
      .plain("mesh", "relay", noRelay ? false : nil),
      .list("mesh", "addresses", advertise.map(Self.items)),
      .plain("mesh", "connection_limit", connLimit),
      .list("mesh", "trusted_subnets", trustedSubnets.map(Self.items)),
      .text("ipam", "range", ipallocRange),
      .text("ipam", "default_subnet", ipallocDefaultSubnet),
      .text("ipam", "ipv6_prefix", ipv6Prefix ?? (hasIPv6 ? "auto" : nil)),
      try division(),
      .text("api", "address", httpAddr.flatMap(Self.place)),
      .text("metrics", "address", statusAddr.flatMap(Self.place)),
    ]
    return (entries + (try names())).compactMap { $0 }
  }

  /// Whether any Docker-related flag was given.
  var namesDocker: Bool {
    dockerApi != nil || noProxy || noDefaultIpalloc || withoutDns || rewriteInspect
  }

  /// Returns the `[docker]` entries, even if Docker is not installed yet.
  func docker() throws -> [GeneratedConfigFile.Entry] {
    let local = DockerProxyShellCommands.ownDockerHost.flatMap {
      $0.hasPrefix("unix://") ? $0 : nil
    }
    let usual = GeneratedConfigFile.defaultEngineSocket
    let socket = dockerApi ?? local ?? usual
    guard !socket.isEmpty else { return [] }
    let path = String(socket.trimmingPrefix("unix://"))
    guard path.hasPrefix("/") else {
      throw ValidationError("--docker-api is '\(socket)': give a unix socket like \(usual)")
    }
    let entries: [GeneratedConfigFile.Entry?] = [
      .text("docker", "engine", path), .plain("docker", "proxy", noProxy ? false : nil),
      .plain("docker", "attach_all", noDefaultIpalloc ? false : nil),
      .plain("docker", "set_resolver", withoutDns ? false : nil),
      .plain("docker", "rewrite_inspect", rewriteInspect ? true : nil),
    ]
    return entries.compactMap { $0 }
  }

  private func division() throws -> GeneratedConfigFile.Entry? {
    guard let mode = ipallocInit, mode != "consensus" else { return nil }
    if mode == "observer" { return .plain("ipam", "observer", true) }
    let parts = mode.split(separator: "=", maxSplits: 1).map(String.init)
    if parts.count == 2, parts[0] == "seed" { return .list("ipam", "seed", Self.items(parts[1])) }
    if parts.count == 2, parts[0] == "consensus", let count = Int(parts[1]) {
      return .plain("ipam", "host_count", count)
    }
    throw ValidationError(
      "--ipalloc-init is '\(mode)': give consensus, consensus=N, seed=MAC,... or observer")
  }

  private func names() throws -> [GeneratedConfigFile.Entry?] {
    guard !noDns else { return [.text("dns", "domain", "")] }
    let place = dnsListenAddress?.split(separator: ":", omittingEmptySubsequences: false) ?? []
    let port = place.count == 2 ? Int(place[1]) : nil
    guard place.count < 2 || port != nil else {
      throw ValidationError("give --dns-listen-address like 172.17.0.1 or 172.17.0.1:53")
    }
    return [
      .text("dns", "domain", dnsDomain.map { $0.hasSuffix(".") ? String($0.dropLast()) : $0 }),
      .list("dns", "addresses", place.first.map { [$0.isEmpty ? "0.0.0.0" : String($0)] }),
      .plain("dns", "port", port),
      .plain("dns", "ttl_seconds", dnsTtl),
      .text("dns", "resolv_conf", resolvConf),
    ]
  }

  /// Normalises a listen address as Weave Net does: empty disables, and `:PORT` means all
  /// addresses.
  private static func place(_ text: String) -> String? {
    text.isEmpty ? nil : text.hasPrefix(":") ? "0.0.0.0\(text)" : text
  }

  private static func items(_ list: String) -> [String] {
    list.split(separator: ",").map(String.init)
  }
}
