// SPDX-License-Identifier: Apache-2.0

import Foundation
import HostNetwork
import Workloads

/// The OVS-DPDK competitor with two vhost-user ports: a learning bridge, plus an underlay bridge
/// for VXLAN. It runs from unpacked packages so that no system service starts.
struct OpenVSwitch: SharedMemorySwitch {
  /// The environment variable with the directory of the unpacked packages.
  static let variable: String = "WEFT_OVS"

  let load: LoadProcess
  let spinner: LabProcess?
  private let tools: Tools
  private let bench: SharedMemoryTestbedConfig

  private static let daemon: String = "/usr/lib/openvswitch-switch-dpdk/ovs-vswitchd-dpdk"
  /// The exact-match cache (EMC) and signature-match cache (SMC) settings to try, default first.
  private static let settings: [[String]] = [
    ["emc-insert-inv-prob=100", "smc-enable=false"], ["emc-insert-inv-prob=1", "smc-enable=false"],
    ["emc-insert-inv-prob=0", "smc-enable=false"], ["emc-insert-inv-prob=0", "smc-enable=true"],
  ]

  /// Runs Open vSwitch programs with their state in a temporary directory.
  private struct Tools {
    let root: String
    let directory: String
    let netns: LabNamespace

    func command(_ program: String, _ arguments: [String]) -> [String] {
      let places: [String] = ["RUN", "LOG", "DB", "SYSCONF"].map { "OVS_\($0)DIR=\(directory)" }
      return ["env"] + places + [root + program] + arguments
    }

    /// Runs ovs-vsctl. `lines` is split on spaces, and `last` is appended verbatim.
    func change(_ lines: [String], then last: [String] = []) throws {
      let words: [String] = lines.flatMap { $0.split(separator: " ") }.map { String($0) }
      try netns.output(of: command("/usr/bin/ovs-vsctl", ["--timeout=60"] + words + last))
    }

    func runCommand(_ words: String...) throws {
      let options: [String] = ["--timeout=60", "-t", directory + "/control"]
      try netns.output(of: command("/usr/bin/ovs-appctl", options + words))
    }
  }

  /// Returns the Open vSwitch directory, or throws with installation instructions.
  static func root() throws(ScenarioError) -> String {
    guard let root = ProcessInfo.processInfo.environment[variable],
      FileManager.default.isExecutableFile(atPath: root + daemon)
    else {
      throw ScenarioError(
        .unavailable,
        "ovs-dpdk: \(variable) names no folder with Open vSwitch; get Debian's packages "
          + "openvswitch-switch-dpdk, openvswitch-switch and openvswitch-common by apt-get "
          + "download, unpack each into one folder by dpkg-deb -x, or leave it out of --against")
    }
    return URL(filePath: root).path
  }

  /// Starts Open vSwitch with one PMD thread and suspends it.
  init(on bench: SharedMemoryTestbedConfig) throws {
    let tools = Tools(
      root: try Self.root(), directory: try bench.run.makeDirectory(),
      netns: try LabNamespace("ovs-dpdk"))
    let process: LabProcess = try Self.start(tools, on: bench)
    try Self.connect(tools, way: bench.way)
    let near = SharedMemoryServerSocket(path: tools.directory + "/near", kind: .dpdk)
    let far = SharedMemoryServerSocket(path: tools.directory + "/far", kind: .dpdk)
    let sockets: LoadProcess.Sockets = .init(
      entrance: bench.way == .decap ? far : near, outlet: bench.way == .decap ? near : far)
    load = try bench.load(at: sockets, of: "ovs-dpdk", server: process)
    (self.tools, self.bench, spinner) = (tools, bench, process)
    process.pause()
  }

  private static func start(
    _ tools: Tools, on bench: SharedMemoryTestbedConfig
  ) throws -> LabProcess {
    let (database, socket): (String, String) = (
      tools.directory + "/db", tools.directory + "/db.sock"
    )
    let schema: String = tools.root + "/usr/share/openvswitch/vswitch.ovsschema"
    try tools.netns.output(of: tools.command("/usr/bin/ovsdb-tool", ["create", database, schema]))
    let server: LabProcess = try bench.start(
      "ovsdb-server",
      tools.command("/usr/sbin/ovsdb-server", [database, "--remote=punix:\(socket)"]),
      in: tools.netns)
    try server.wait(until: "listens", in: bench.run) {
      FileManager.default.fileExists(atPath: socket)
    }
    func mask(_ core: Int) -> String {
      "\(1 << (core % 4))" + String(repeating: "0", count: core / 4)
    }
    try tools.change(
      [
        "--retry --no-wait init -- set Open_vSwitch . other_config:dpdk-init=true",
        "other_config:pmd-cpu-mask=\(mask(bench.cores.worker))",
        "other_config:dpdk-lcore-mask=\(mask(bench.cores.generator))",
        // Keep datapath flows from expiring while the process is suspended.
        "other_config:max-idle=3600000",
      ], then: ["other_config:dpdk-extra=\"\(DPDK.Pages.huge.options.joined(separator: " "))\""])
    return try bench.start(
      "ovs-vswitchd",
      tools.command(daemon, ["unix:\(socket)", "--unixctl=\(tools.directory)/control"]),
      in: tools.netns)
  }

  private static func connect(_ tools: Tools, way: TrafficDirection) throws {
    func bridge(_ name: String) -> String {
      "-- add-br \(name) -- set bridge \(name) datapath_type=netdev"
        + " other_config:mac-aging-time=3600"
    }
    func port(_ name: String, of bridge: String, type: String = "dpdkvhostuser") -> String {
      "-- add-port \(bridge) \(name) -- set interface \(name) type=\(type)"
    }
    _ = try tools.netns.configure { (_) throws(HostNetworkError) in
      try Sysctl("net/ipv6/conf/default/disable_ipv6").set("1")
    }
    try tools.change([bridge("inner"), port("near", of: "inner")])
    guard way != .bridge else { return try tools.change([port("far", of: "inner")]) }
    let (near, far) = (LoadProcess.nearHost, LoadProcess.farHost)
    try tools.change([
      port("tunnel", of: "inner", type: "vxlan"),
      "options:remote_ip=\(far.address) options:key=\(LoadProcess.network)",
      bridge("outer"), "other_config:hwaddr=\(near.mac)", port("far", of: "outer"),
    ])
    try tools.netns.run("ip address add \(near.address)/24 dev outer", "ip link set outer up")
    try tools.runCommand("ovs/route/add", "\(far.address)/32", "outer")
    try tools.runCommand("tnl/neigh/aging", "3600")
    try tools.runCommand("tnl/neigh/set", "outer", far.address, far.mac)
    try tools.runCommand("fdb/add", "outer", "far", "0", far.mac)
  }

  func begin(size: Int, flows: Int) throws -> String? {
    try load.begin(.init(bench.way), size: size, flows: flows)
    return try selectFastest(of: Self.settings, in: bench.run, choose)
  }

  private func choose(_ setting: [String]) throws {
    try tools.change(["set Open_vSwitch ."] + setting.map { "other_config:\($0)" })
  }
}
