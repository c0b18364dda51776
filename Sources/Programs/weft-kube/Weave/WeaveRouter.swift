// SPDX-License-Identifier: Apache-2.0

import Inet
import Posix

/// The running router of Weave Net on this node, with the settings that it was started with.
///
/// Reading them from the process needs no right to read Secrets.
struct WeaveRouter {
  private static let lengthMax: Int = 1 << 20

  private let arguments: [String]
  private let environment: [String]

  init(arguments: [String], environment: [String]) {
    self.arguments = arguments
    self.environment = environment
  }

  /// Returns the path in /proc of the router in this network namespace, if it runs.
  static func findProcess() -> String? {
    let own: String? = Files.linkTarget(of: "/proc/self/ns/net")
    return Files.entries(of: "/proc").lazy.filter { Int($0) != nil }.map { "/proc/\($0)" }.first {
      Files.text("\($0)/comm", limit: 64) == "weaver\n"
        && Files.linkTarget(of: "\($0)/ns/net") == own
        // The launch script first runs the program to print the name.
        && !strings(at: "\($0)/cmdline").contains("--print-peer-name")
    }
  }

  init(process: String) {
    self.init(
      arguments: Self.strings(at: "\(process)/cmdline"),
      environment: Self.strings(at: "\(process)/environ"))
  }

  private static func strings(at path: String) -> [String] {
    ((try? Files.read(path, limit: lengthMax)) ?? []).split(separator: 0)
      .map { String(decoding: $0, as: UTF8.self) }
  }

  /// Returns the last value of a flag, given as `--name=value` or `--name value`.
  private func flag(_ name: String) -> String? {
    arguments.indices.compactMap { index -> String? in
      if arguments[index] == "--\(name)" { return arguments.dropFirst(index + 1).first }
      return Self.value(of: "--\(name)", in: arguments[index])
    }.last
  }

  private func variable(_ name: String) -> String? {
    environment.compactMap { Self.value(of: name, in: $0) }.first { !$0.isEmpty }
  }

  private static func value(of name: String, in entry: String) -> String? {
    entry.hasPrefix("\(name)=") ? String(entry.dropFirst(name.count + 1)) : nil
  }

  var password: String? { flag("password") ?? variable("WEAVE_PASSWORD") }

  /// Returns what Weft takes over. Throws if Weft's own settings contradict the router's.
  func inheritance(
    mtu: Int?, _ settings: Settings
  ) throws(KubeError) -> WeaveInheritance {
    guard let name = flag("name").flatMap({ PeerName($0) }),
      let range = flag("ipalloc-range").flatMap(Settings.network).flatMap(IPv4Prefix.init),
      (flag("port") ?? "6783") == "6783"
    else {
      throw KubeError(
        "the router lacks --name or --ipalloc-range, or has another port than 6783: start it with "
          + "the launch script of Weave Net's image")
    }
    if let wanted: IPv4Prefix = try settings.range(), wanted != range {
      throw KubeError("Weave Net has the range \(range), but WEFT_RANGE is \(wanted): unset that")
    }
    let hasOtherPeers: Bool = try !settings.otherPeers().isEmpty
    guard variable("KUBE_PEERS") == nil || hasOtherPeers else {
      throw KubeError("Weave Net has peers in KUBE_PEERS: name them in WEFT_PEERS")
    }
    let staysWithoutKeys: Bool = try settings.encryption() == false || hasOtherPeers
    let secretPath: String = "\(settings.secretDirectory)/password"
    if password != nil, staysWithoutKeys, !Files.exists(secretPath) {
      throw KubeError(
        "new nodes will need Weave Net's password, because of WEFT_PEERS or WEFT_ENCRYPTION: copy "
          + "it to the key password of the Secret weft")
    }
    let secret: [UInt8]? = try? Files.read(secretPath, limit: Self.lengthMax)
    let known: String? = secret.map { String(decoding: $0, as: UTF8.self) }
    let hasSecret: Bool = known != nil || Files.exists("\(settings.secretDirectory)/token")
    guard !hasSecret || password.map({ known == $0 || known == "\($0)\n" }) == true else {
      throw KubeError(
        "the Secret weft does not hold the password of Weave Net's routers, which would refuse "
          + "this node: delete or correct the Secret")
    }
    // A router without a password ignores the flag.
    let subnets: String? = password == nil ? nil : flag("trusted-subnets")
    let trusted: [String] = subnets?.split(separator: ",").map(String.init) ?? []
    return WeaveInheritance(router: name, range: range, mtu: mtu, trustedSubnets: trusted)
  }
}
