// SPDX-License-Identifier: Apache-2.0

import Foundation
import Workloads

/// One end of a WireGuard or Nebula tunnel, which routes the containers' packets.
///
/// The host takes on the remote container's MAC address in order to receive its traffic.
final class RoutedTunnelHost: Sendable {
  static let kernelWireGuard: String = "kernel-wireguard"

  private let process: LabProcess
  private let host: LabNamespace

  /// The tunnel MTU. Neither program supports packets over 9000 bytes.
  static func mtu(over tunnel: Tunnel) -> Int { min(tunnel.wireMTU, 9000) - 80 }

  /// Throws if this machine lacks the tunnel.
  static func check(_ name: String) throws(ScenarioError) {
    guard name != kernelWireGuard else { return try checkKernel() }
    guard name == "nebula" else {
      _ = try WireGuardGo.find()
      return
    }
    let missing = ["nebula", "nebula-cert", "ip"].filter { !isInstalled($0) }
    guard missing.isEmpty else {
      throw ScenarioError(
        .unavailable,
        "\"\(name)\" needs \(missing.joined(separator: ", ")): install Debian's package nebula")
    }
  }

  private static func checkKernel() throws(ScenarioError) {
    let start: String = "\"\(kernelWireGuard)\" is NOT MEASURED: "
    do { try LabNamespace(kernelWireGuard).run("ip link add wg0 type wireguard") } catch {
      let reason: String = "\(error)".trimmingCharacters(in: .newlines)
      throw ScenarioError(.unavailable, start + "it needs the module wireguard (\(reason))")
    }
    do { try ExternalTool.require("wg", package: "wireguard-tools") } catch {
      throw ScenarioError(.unavailable, start + error.description)
    }
  }

  /// Starts a tunnel endpoint on each host. `cores` confines a program, but not the kernel.
  static func pair(
    _ name: String, on hosts: TwoHostTopology, directory: URL, cores: HostCores? = nil
  ) throws -> [RoutedTunnelHost] {
    try check(name)
    try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
    return try hosts.sides.enumerated().map { number, side in
      try RoutedTunnelHost(
        name, number, side, other: hosts.sides[1 - number], directory,
        cores: cores?.byHost[number] ?? [])
    }
  }

  private static func isInstalled(_ command: String) -> Bool {
    (ProcessInfo.processInfo.environment["PATH"] ?? "").split(separator: ":").contains {
      FileManager.default.isExecutableFile(atPath: "\($0)/\(command)")
    }
  }

  private init(
    _ name: String, _ number: Int, _ side: TwoHostTopology.Side, other: TwoHostTopology.Side,
    _ directory: URL, cores: [Int]
  ) throws {
    var values = [
      "own=\(side.address)", "other=\(other.address)", "mac=\(side.mac)", "taken=\(other.mac)",
      "remote=\(side.tunnel.remote)", "number=\(number)", "folder=\(directory.path)",
      "mtu=\(RoutedTunnelHost.mtu(over: side.tunnel))", "second=\(other.secondAddress)",
    ]
    var script: String = Self.preparation
    switch name {
    case "nebula":
      values.append("routines=\(max(1, cores.count))")
      script += Self.nebula
    case Self.kernelWireGuard:
      values.append("wg=wg")
      script += Self.wireGuard + Self.wireGuardInKernel
    default:
      let found = try WireGuardGo.find()
      values += ["program=\(found.program)", "wg=\(found.tool)"]
      script += Self.wireGuard + Self.wireGuardGo
    }
    host = side.host
    process = try LabProcess(
      name, ["env"] + values + ["sh", "-ec", script], in: host, cores: cores)
  }

  func awaitRoute(in run: ScenarioRun) throws {
    try process.wait(until: "adds its route", in: run) {
      try host.output(of: ["ip", "route"]).contains(/dev (nebula|wg)0/)
    }
  }

  var usage: ProcessUsage { ProcessUsage(process: process.identifier) }

  func end() { process.end() }

  private static let preparation = """
    ip link set lo up
    ip link set port0 address $taken
    ip neigh replace $own lladdr $mac dev port0 nud permanent
    ip route replace $own/32 dev port0
    echo 1 > /proc/sys/net/ipv4/ip_forward

    """

  // The keys are not secret here.
  private static let wireGuard = """
    key() { printf '%s' weft${1}AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=; }
    key $number > $folder/key$number
    peer=$(key $((1 - number)) | "$wg" pubkey)
    configure() {
      "$wg" set wg0 listen-port 51820 private-key $folder/key$number \
        peer $peer endpoint $remote:51820 allowed-ips $other/32,$second/32
      ip link set wg0 mtu $mtu up
      ip route replace $other/32 dev wg0
      ip route replace $second/32 dev wg0
    }

    """

  /// The process stays, as its end would mean that the tunnel has failed.
  private static let wireGuardInKernel = """
    ip link add wg0 type wireguard
    configure
    exec cat
    """

  /// wireguard-go creates the interface before the control socket that `wg` needs.
  private static let wireGuardGo = """
    {
      until "$wg" show wg0 > /dev/null 2>&1; do kill -0 $$; sleep 0.05; done
      configure
    } &
    WG_PROCESS_FOREGROUND=1 exec "$program" -f wg0
    """

  /// Since Nebula 1.10, a rule covers routed subnets only with `local_cidr`.
  private static let nebula = """
    cd $folder
    mkdir host$number && cd host$number
    if [ $number = 0 ]; then
      nebula-cert ca -name bench -out-crt ca.crt -out-key ca.key
      for host in 0 1; do
        nebula-cert sign -name host$host -ip 10.99.0.$((host + 1))/24 -subnets \
          10.32.0.0/24 -ca-crt ca.crt -ca-key ca.key -out-crt host$host.crt \
          -out-key host$host.key
      done
      touch ready
    fi
    until [ -e ../host0/ready ]; do sleep 0.05; done
    via=10.99.0.$((2 - number))
    cat > config.yml <<END
    pki: {ca: ../host0/ca.crt, cert: ../host0/host$number.crt, key: ../host0/host$number.key}
    static_host_map: {"$via": ["$remote:4242"]}
    lighthouse: {am_lighthouse: false}
    listen: {host: 0.0.0.0, port: 4242}
    routines: $routines
    tun:
      dev: nebula0
      mtu: $mtu
      unsafe_routes:
        - {route: $other/32, via: $via, mtu: $mtu}
        - {route: $second/32, via: $via, mtu: $mtu}
    firewall:
      outbound: [{port: any, proto: any, host: any, local_cidr: 0.0.0.0/0}]
      inbound: [{port: any, proto: any, host: any, local_cidr: 0.0.0.0/0}]
    END
    exec nebula -config config.yml
    """
}
