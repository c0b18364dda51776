// SPDX-License-Identifier: Apache-2.0

import Foundation
import Workloads

/// A VPP process, which ends with the run, and its command line.
struct VPPProcess {
  /// The environment variable with VPP's installation prefix.
  static let variable: String = "WEFT_VPP"

  let process: LabProcess
  /// Holds VPP's sockets.
  let directory: String
  private let namespace: LabNamespace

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
          + "prefix of a VPP with the memif, af_xdp and vxlan plugins, such as /usr, or leave vpp "
          + "out of --against")
    }
    return URL(filePath: prefix).path
  }

  /// Starts VPP with the plugins for VXLAN and for `driver`. Without a `workerCore`, the main
  /// thread forwards.
  init(
    driver: String, mainCore: Int, workerCore: Int?, pages: DPDK.Pages, in namespace: LabNamespace,
    _ run: ScenarioRun
  ) throws {
    self.namespace = namespace
    directory = try run.makeDirectory()
    let pageSize: String = pages == .huge ? "default-hugepage" : "default"
    let worker: String = workerCore.map { "corelist-workers \($0)" } ?? ""
    let startup: String = """
      unix { nodaemon nosyslog cli-listen \(directory)/cli runtime-dir \(directory) }
      cpu { main-core \(mainCore) \(worker) }
      memory { main-heap-size 256M main-heap-page-size \(pageSize) }
      buffers { page-size \(pageSize) }
      ipsec { ipv4-outbound-spd-flow-cache on }
      plugins {
        plugin default { disable }
        plugin \(driver)_plugin.so { enable }
        plugin vxlan_plugin.so { enable }
      }

      """
    let file: String = directory + "/startup.conf"
    try Data(startup.utf8).write(to: URL(filePath: file))
    let wrapper: [String] = ["unshare", "--mount", "sh", "-c", Self.wrapper, "vpp"]
    let process = try LabProcess(
      "vpp", wrapper + [Self.prefix() + "/bin/vpp", "-c", file], in: namespace)
    self.process = process
    run.atEnd { process.end() }
    try process.wait(until: "opened its CLI", in: run) { (try? query("show version")) != nil }
    guard try query("show plugins").contains("\(driver)_plugin.so") else {
      throw ScenarioError(
        .unavailable,
        "vpp: the VPP in \(Self.variable) lacks \(driver)_plugin.so; install or build that plugin, "
          + "or leave vpp out of --against")
    }
  }

  func version() throws -> String? {
    try query("show version").split(separator: " ").dropFirst().first.map(String.init)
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

  /// Returns the command for an ESP association in transport mode, with extended sequence numbers
  /// and a replay window, as Weft uses it. The key and the salt are hexadecimal.
  static func association(_ id: Int, spi: UInt32, key: String, salt: String) -> String {
    "ipsec sa add \(id) spi \(spi) esp crypto-alg aes-gcm-256 salt 0x\(salt) use-esn"
      + " use-anti-replay crypto-key \(key)"
  }

  /// Returns the command that applies an association to all traffic between two addresses.
  static func policy(_ direction: String, _ id: Int, local: String, remote: String) -> String {
    "ipsec policy add spd 1 priority 1 \(direction) action protect sa \(id)"
      + " local-ip-range \(local) - \(local) remote-ip-range \(remote) - \(remote)"
  }
}
