// SPDX-License-Identifier: Apache-2.0

import Foundation
import Workloads

/// A VPP process in its own namespace, with memif ports for a container and for the underlay.
struct VPPHost {
  /// The environment variable with VPP's installation prefix.
  static let variable: String = "WEFT_VPP"

  let process: LabProcess
  private let directory: String
  private let namespace: LabNamespace
  /// A peer only holds the other end of the ESP association. It shares the generator's core.
  private let isPeer: Bool

  var container: SharedMemoryServerSocket {
    SharedMemoryServerSocket(path: directory + "/container", kind: .memif)
  }
  var underlay: SharedMemoryServerSocket {
    SharedMemoryServerSocket(path: directory + "/underlay", kind: .memif)
  }

  private var local: SharedMemoryHost.AddressPair {
    isPeer ? LoadProcess.farHost : LoadProcess.nearHost
  }
  private var remote: SharedMemoryHost.AddressPair {
    isPeer ? LoadProcess.nearHost : LoadProcess.farHost
  }

  /// Runs VPP, in a private mount namespace, so that VPP leaves nothing behind.
  ///
  /// A killed VPP does not remove its API segment from /dev/shm. VPP also grows the persistent pool
  /// of huge pages unless sysfs shows enough free ones, although overcommit supplies them.
  private static let wrapper: String = """
    set -e
    mount -t tmpfs tmpfs /dev/shm
    echo 65536 >/dev/shm/free
    for file in /sys/devices/system/node/*/hugepages/*/free_hugepages \
      /sys/kernel/mm/hugepages/*/free_hugepages; do
      [ ! -e "$file" ] || mount --bind /dev/shm/free "$file"
    done
    exec "$@"
    """

  /// Returns the installation prefix, or throws with instructions.
  static func prefix() throws(ScenarioError) -> String {
    guard let prefix = ProcessInfo.processInfo.environment[variable],
      FileManager.default.isExecutableFile(atPath: prefix + "/bin/vpp"),
      FileManager.default.isExecutableFile(atPath: prefix + "/bin/vppctl")
    else {
      throw ScenarioError(
        .unavailable,
        "vpp: \(variable) does not name a directory with bin/vpp and bin/vppctl; set it to the "
          + "prefix of a VPP with the memif and vxlan plugins, such as /usr, or leave vpp out of "
          + "--against")
    }
    return URL(filePath: prefix).path
  }

  init(isPeer: Bool, isEncrypted: Bool, on bench: SharedMemoryTestbedConfig) throws {
    self.isPeer = isPeer
    directory = try bench.run.makeDirectory()
    let pages: String = bench.client.pages == .huge && !isPeer ? "default-hugepage" : "default"
    let worker: String = isPeer ? "" : "corelist-workers \(bench.cores.worker)"
    let startup: String = """
      unix { nodaemon cli-listen \(directory)/cli runtime-dir \(directory) }
      cpu { main-core \(bench.cores.generator) \(worker) }
      memory { main-heap-size 256M main-heap-page-size \(pages) }
      buffers { page-size \(pages) }
      plugins {
        plugin default { disable }
        plugin memif_plugin.so { enable }
        plugin vxlan_plugin.so { enable }
      }

      """
    let file: String = directory + "/startup.conf"
    try Data(startup.utf8).write(to: URL(filePath: file))
    let wrapper: [String] = ["unshare", "--mount", "sh", "-c", Self.wrapper, "vpp"]
    namespace = try LabNamespace("vpp")
    process = try bench.start(
      "vpp", wrapper + [Self.prefix() + "/bin/vpp", "-c", file], in: namespace)
    try process.wait(until: "opened its CLI", in: bench.run) { (try? query("show version")) != nil }
    try configure(portCommands)
    try configure(bench.way == .bridge ? ["set interface l2 bridge memif2/0 1"] : tunnelCommands)
    if isEncrypted { try configure(ipsecCommands) }
  }

  /// Runs a CLI command and returns its output.
  func query(_ command: String) throws -> String {
    try namespace.output(of: [Self.prefix() + "/bin/vppctl", "-s", directory + "/cli", command])
      .trimmingCharacters(in: .whitespacesAndNewlines)
  }

  /// Runs CLI commands that print at most an interface name when they succeed.
  func configure(_ commands: [String]) throws {
    for command in commands {
      let output: String = try query(command)
      guard !output.contains(" ") else {
        throw ScenarioError(.unavailable, "vpp rejects '\(command)': \(output)")
      }
    }
  }

  private var portCommands: [String] {
    [
      "create memif socket id 1 filename \(container.path)",
      "create memif socket id 2 filename \(underlay.path)",
      "create interface memif socket-id 1 id 0 master",
      "create interface memif socket-id 2 id 0 master hw-addr \(local.mac)",
      "set interface state memif1/0 up", "set interface state memif2/0 up",
      "set interface l2 bridge memif1/0 1",
    ]
  }

  private var tunnelCommands: [String] {
    [
      "set interface ip address memif2/0 \(local.address)/24",
      "set ip neighbor memif2/0 \(remote.address) \(remote.mac) static",
      "create vxlan tunnel src \(local.address) dst \(remote.address) vni \(LoadProcess.network)",
      "set interface l2 bridge vxlan_tunnel0 1",
      // Skips the route lookup and local delivery of received VXLAN packets.
      "set interface ip vxlan-bypass memif2/0",
    ]
  }

  /// ESP in transport mode with extended sequence numbers and a replay window, as Weft uses it.
  private var ipsecCommands: [String] {
    let (outbound, inbound): (Int, Int) = isPeer ? (2, 1) : (1, 2)
    func association(_ id: Int) -> String {
      "ipsec sa add \(id) spi \(1000 + id) esp crypto-alg aes-gcm-256 salt 0x1 use-esn"
        + " use-anti-replay crypto-key \(String(repeating: "\(id)", count: 64))"
    }
    func policy(_ direction: String, _ id: Int) -> String {
      "ipsec policy add spd 1 priority 1 \(direction) action protect sa \(id)"
        + " local-ip-range \(local.address) - \(local.address)"
        + " remote-ip-range \(remote.address) - \(remote.address)"
    }
    return [
      association(outbound), association(inbound) + " inbound", "ipsec spd add 1",
      "set interface ipsec spd memif2/0 1", policy("outbound", outbound),
      policy("inbound", inbound),
    ]
  }
}
