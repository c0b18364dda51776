// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials

/// The flags of `weft launch` that become keys of the configuration.
///
/// Only their form is looked at here. What values are right is known to weftd alone.
struct LaunchOptions: ParsableArguments {
  @Option(
    help: ArgumentHelp("Encrypt with this secret; --password-file is safer.", valueName: "text"))
  var password: String?

  @Option(
    help: ArgumentHelp("Encrypt with the secret in this file, which is copied.", valueName: "path"),
    completion: .file())
  var passwordFile: String?

  @Flag(help: "Do not keep the password of the last launch.")
  var noPassword: Bool = false

  @Option(help: ArgumentHelp("Networks in which frames need no encryption.", valueName: "cidr,..."))
  var trustedSubnets: String?

  @Option(
    help: ArgumentHelp("The interface to other hosts; else found by the routes.", valueName: "name")
  )
  var interface: String?

  @Option(help: ArgumentHelp("Receive at this address only.", valueName: "address"))
  var host: String?

  @Option(
    help: ArgumentHelp(
      "The port of TCP and UDP, else 6783; UDP takes the next, too.", valueName: "number"))
  var port: Int?

  @Option(
    help: ArgumentHelp(
      "This host's name in the mesh; else made of its machine-id.", valueName: "mac"))
  var name: String?

  @Option(help: ArgumentHelp("What people call this host; else its host name.", valueName: "text"))
  var nickname: String?

  @Option(help: ArgumentHelp("Connections at most, else 200; 0 for no limit.", valueName: "number"))
  var connLimit: Int?

  @Flag(help: "Dial only the peers that are named.")
  var noDiscovery: Bool = false

  @Option(
    help: ArgumentHelp(
      "The MTU of containers; else what the interface carries.", valueName: "bytes"))
  var mtu: Int?

  @Option(
    help: ArgumentHelp("Containers' addresses, else 10.32.0.0/12; '' for none.", valueName: "cidr"))
  var ipallocRange: String?

  @Option(help: ArgumentHelp("The subnet of containers that ask for none.", valueName: "cidr"))
  var ipallocDefaultSubnet: String?

  @Flag(name: .customLong("ipv6"), help: "Give containers unique local addresses of IPv6, too.")
  var hasIPv6: Bool = false

  @Option(
    name: .customLong("ipv6-prefix"),
    help: ArgumentHelp("The same with a prefix of your own.", valueName: "cidr"))
  var ipv6Prefix: String?

  @Option(
    help: ArgumentHelp(
      "Who divides the range: consensus[=N], seed=MAC,... or observer.", valueName: "mode"))
  var ipallocInit: String?

  @Flag(help: "Keep no names, and answer no queries.")
  var noDns: Bool = false

  @Option(
    help: ArgumentHelp("The domain of containers' names; else weave.local.", valueName: "domain"))
  var dnsDomain: String?

  @Option(help: ArgumentHelp("Answer queries here, too.", valueName: "address[:port]"))
  var dnsListenAddress: String?

  @Option(help: ArgumentHelp("How long an answer may be kept; else 1.", valueName: "seconds"))
  var dnsTtl: Int?

  @Option(
    help: ArgumentHelp("The file that names the servers for other names.", valueName: "path"),
    completion: .file())
  var resolvConf: String?

  @Option(
    help: ArgumentHelp(
      "Docker's socket, else the usual one; '' for no Docker.", valueName: "socket"))
  var dockerApi: String?

  @Flag(help: "Start no proxy for Docker.")
  var noProxy: Bool = false

  @Flag(help: "Have the proxy attach only containers with WEAVE_CIDR.")
  var noDefaultIpalloc: Bool = false

  @Flag(help: "Have the proxy leave containers' resolver and host name alone.")
  var withoutDns: Bool = false

  @Flag(
    inversion: .prefixedNo,
    help: "Have policies judge the clients of published ports; else as before, and at first so.")
  var keepSource: Bool?

  @Option(
    help: ArgumentHelp("Serve the API on loopback, to every user.", valueName: "address:port"))
  var httpAddr: String?

  @Option(
    name: [.long, .customLong("metrics-addr")],
    help: ArgumentHelp("Serve status and metrics here.", valueName: "address:port"))
  var statusAddr: String?

  @Option(help: ArgumentHelp("debug, info, warning or error; else info.", valueName: "level"))
  var logLevel: String?

  /// Whether something is asked for that is neither in `settings()` nor a password.
  var hasOtherChoices: Bool {
    noPassword || dockerApi != nil || noProxy || noDefaultIpalloc || withoutDns
      || keepSource != nil
  }

  /// The key `firewall.keep_source`.
  ///
  /// A host that was launched without it stays so, as its policies may admit hosts in the place of
  /// their clients.
  func firewall(after old: LaunchFile?) -> [LaunchFile.Entry] {
    let before: Bool = old?.isStarter != false || old?.texts(of: "firewall.keep_source") == ["true"]
    return [.plain("firewall", "keep_source", keepSource ?? before ? true : nil)].compactMap { $0 }
  }

  /// A variable of the environment, unless it is empty.
  static func variable(_ name: String) -> String? {
    ProcessInfo.processInfo.environment[name].flatMap { $0.isEmpty ? nil : $0 }
  }

  /// Takes from the environment what no flag has said.
  mutating func takeEnvironment() throws {
    func number(_ suffix: String) throws -> Int? {
      for name in ["WEFT_\(suffix)", "WEAVE_\(suffix)"] {
        guard let text = Self.variable(name) else { continue }
        if let number = Int(text) { return number }
        throw ValidationError("\(name) is '\(text)': set it to a whole number, or unset it")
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

  /// What the file with the password is to hold; nil if none is given.
  func secret() throws -> [UInt8]? {
    guard [password != nil, passwordFile != nil, noPassword].count(where: { $0 }) < 2 else {
      throw ValidationError("give only one of --password, --password-file and --no-password")
    }
    if let passwordFile {
      if let bytes = try WholeFile.read(passwordFile), !bytes.isEmpty { return bytes }
      throw ValidationError("\(passwordFile) is missing or empty: name a file with the password")
    }
    guard let password else { return nil }
    guard !password.isEmpty else {
      throw ValidationError("the password is empty: give one, or --no-password")
    }
    // weftd takes one line break off the end, and routers of Weave Net need the very same bytes.
    return Array((password.utf8.last == UInt8(ascii: "\n") ? password + "\n" : password).utf8)
  }

  /// The keys that the flags set.
  func settings() throws -> [LaunchFile.Entry] {
    let entries: [LaunchFile.Entry?] = [
      .text("", "log_level", logLevel),
      .text("underlay", "interface", interface),
      .plain("overlay", "mtu", mtu == 0 ? nil : mtu),
      .text("mesh", "name", name),
      .text("mesh", "nickname", nickname),
      .text("mesh", "listen", host),
      .plain("mesh", "port", port),
      .plain("mesh", "discovery", noDiscovery ? false : nil),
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

  /// Whether a flag says how Docker is to be served.
  var namesDocker: Bool { dockerApi != nil || noProxy || noDefaultIpalloc || withoutDns }

  /// The section for Docker, which may be installed later.
  func docker() throws -> [LaunchFile.Entry] {
    let local = ShellEnvironment.ownDockerHost.flatMap { $0.hasPrefix("unix://") ? $0 : nil }
    let usual = LaunchFile.usualEngineSocket
    let socket = dockerApi ?? local ?? usual
    guard !socket.isEmpty else { return [] }
    let path = String(socket.trimmingPrefix("unix://"))
    guard path.hasPrefix("/") else {
      throw ValidationError("--docker-api is '\(socket)': give a unix socket like \(usual)")
    }
    let entries: [LaunchFile.Entry?] = [
      .text("docker", "engine", path), .plain("docker", "proxy", noProxy ? false : nil),
      .plain("docker", "attach_all", noDefaultIpalloc ? false : nil),
      .plain("docker", "set_resolver", withoutDns ? false : nil),
    ]
    return entries.compactMap { $0 }
  }

  private func division() throws -> LaunchFile.Entry? {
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

  private func names() throws -> [LaunchFile.Entry?] {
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

  /// With Weave Net no text is no place, and a port alone is one at all addresses.
  private static func place(_ text: String) -> String? {
    text.isEmpty ? nil : text.hasPrefix(":") ? "0.0.0.0\(text)" : text
  }

  private static func items(_ list: String) -> [String] {
    list.split(separator: ",").map(String.init)
  }
}
