// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshAPI
import TOML

/// `weave launch` flags and environment variables that do not apply to Weft.
struct ObsoleteFlags {
  /// Space-separated flags and variables. A trailing `=` marks a flag that takes a value.
  let names: String
  /// The explanation shown to the user.
  let reason: String
  /// Whether to fail, not warn, as ignoring the flag would leave the host unprotected or cut off.
  var isRefused: Bool = false

  private static let all: [ObsoleteFlags] = [
    ObsoleteFlags(
      names: "--no-fastdp --no-bridged-fastdp WEAVE_NO_FASTDP WEAVE_NO_BRIDGED_FASTDP",
      reason: "Weft does not use Open vSwitch, and falls back to sleeve if VXLAN is blocked"),
    ObsoleteFlags(
      names: "--weave-bridge= --docker-bridge= --datapath= --bufsz= --no-masq-local DOCKER_BRIDGE",
      reason: "weftd forwards frames itself, without a bridge"),
    ObsoleteFlags(
      names: """
        --proxy -H= --hostname-from-label= --hostname-match= --hostname-replacement= \
        --no-rewrite-hosts --no-multicast-route \
        --tls --tlsverify --tlscacert= --tlscert= --tlskey= --no-detect-tls
        """,
      reason: "the proxy listens on one unix socket, and WEAVE_CIDR configures each container"),
    ObsoleteFlags(
      names: "--plugin --plugin-v2 --plugin-v2-multicast --plugin-socket= --plugin-mesh-socket=",
      reason: "the 'weft' driver is available whenever Docker is installed"),
    ObsoleteFlags(
      names: """
        --host-root= --proc-path= --log-driver= --log-opt= WEAVE_DOCKER_ARGS WEAVE_CONTAINER_NAME
        """,
      reason: "weftd runs on the host, not in a container"),
    ObsoleteFlags(
      names: "--db-prefix=", reason: "store.path in the configuration sets where data is stored"),
    ObsoleteFlags(names: "--pkt-debug --profile=", reason: "use 'weft trace'"),
    ObsoleteFlags(
      names: "--min-protocol-version=", reason: "the protocol version is not configurable"),
    ObsoleteFlags(names: "--dns-fallback-timeout=", reason: "weftd has its own timeout"),
    ObsoleteFlags(
      names: "--token= --peer-discovery-url= --advertise-address=",
      reason: "Weave Cloud has shut down; specify a peer instead", isRefused: true),
    ObsoleteFlags(
      names: "--awsvpc AWSVPC", reason: "Weft does not manage AWS VPC routes; omit it on all hosts",
      isRefused: true),
    ObsoleteFlags(
      names: "--expect-npc", reason: "weave-npc does not see Weft's traffic; omit it",
      isRefused: true),
    ObsoleteFlags(
      names: "--print-peer-name", reason: "'weft status -v' shows the name", isRefused: true),
  ]

  /// Extracts peers from the unparsed arguments. Warns about obsolete flags and throws for unknown
  /// ones.
  static func peers(
    among words: [String], options: inout LaunchOptions, isQuiet: Bool = false
  ) throws -> [PeerTarget] {
    var peers: [PeerTarget] = []
    var rest = words[...]
    while let word = rest.popFirst() {
      let name = String(word.prefix { $0 != "=" })
      let value = name == word ? nil : String(word.dropFirst(name.count + 1))
      if !word.hasPrefix("-") {
        guard let peer = PeerTarget(word) else {
          throw ValidationError("invalid peer '\(word)': specify \(PeerTarget.accepted)")
        }
        if !peers.contains(peer) { peers.append(peer) }
      } else if word == "--plugin=false" {
        options.dockerApi = ""
      } else if word == "--proxy=false" {
        options.noProxy = true
      } else if name == "--rewrite-inspect" {
        options.rewriteInspect = value != "false"
      } else if name == "--iprange", let range = value ?? rest.popFirst() {
        options.ipallocRange = range
      } else if let flags = all.first(where: { $0.has(name) || $0.has(name + "=") }) {
        if value == nil, flags.has(name + "=") { rest = rest.dropFirst() }
        if value != "false", flags.isRefused || !isQuiet { try flags.warn(of: name) }
      } else if word != "--" {
        let known: [String] = LaunchCommand.helpMessage()
          .split { $0 != "-" && !$0.isLetter && !$0.isNumber }
          .filter { $0.hasPrefix("--") }.map(String.init)
        let hint: String? = nearestWord(to: name, among: known).map { ". Did you mean '\($0)'?" }
        throw ValidationError(
          "unknown option \(name)\(hint ?? ": see 'weft launch --help-hidden'")")
      }
    }
    for flags in all where !isQuiet {
      for name in flags.list where LaunchOptions.variable(name) != nil { try flags.warn(of: name) }
    }
    return peers
  }

  private var list: [String] { names.split(separator: " ").map(String.init) }

  private func has(_ name: String) -> Bool { list.contains(name) }

  private func warn(of name: String) throws {
    guard !isRefused else { throw ValidationError("\(name) is not supported: \(reason)") }
    StandardError.write("weft: \(name) is ignored: \(reason)")
  }
}
