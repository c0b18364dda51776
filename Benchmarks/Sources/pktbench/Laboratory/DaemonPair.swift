// SPDX-License-Identifier: Apache-2.0

import Foundation
import HostNetwork
import Inet
import Workloads

/// Two peered `weftd` hosts with the kernel fast path disabled. The first has idle containers.
final class DaemonPair: Sendable {
  static let programs = ["weftd", "weft"]

  /// The process of the first daemon.
  var process: LabProcess { daemons[0].process }

  private let daemons: [LabDaemon]
  private let hosts: TwoHostTopology
  private let containers: [LabNamespace]

  /// Finds an executable built or installed alongside pktbench.
  static func program(_ name: String) -> URL? {
    let own = URL(filePath: "/proc/self/exe").resolvingSymlinksInPath()
    let directory = own.deletingLastPathComponent()
    // Packages install weftd in sbin.
    return [directory, directory.deletingLastPathComponent().appending(path: "sbin")]
      .map { $0.appending(path: name) }.first {
        FileManager.default.isExecutableFile(atPath: $0.path)
      }
  }

  /// Like `program(_:)`, but throws if the executable is missing.
  static func path(of name: String) throws(ScenarioError) -> String {
    guard let program = program(name) else {
      throw ScenarioError(.unavailable, "\(name) not found next to pktbench; build it too")
    }
    return program.path
  }

  /// Starts both daemons, waits for them to connect, and attaches `count` containers to the first.
  init(containers count: Int, cores: BenchmarkCores, in run: ScenarioRun) throws {
    let hosts = try TwoHostTopology("weftd", mtu: 1450)
    self.hosts = hosts
    try hosts.addressWires()
    containers = try (0..<count).map { _ in try LabNamespace("silent container") }
    daemons = try [cores.worker, cores.generator].enumerated().map { number, core in
      try LabDaemon(.init(datapath: "engine"), on: number, of: hosts, cores: [core], in: run)
    }
    try daemons[0].awaitPeer()
    for (number, netns) in containers.enumerated() {
      _ = try netns.configure { (_) throws(HostNetworkError) in
        try Sysctl("net/ipv6/conf/default/disable_ipv6").set("1")
      }
      try daemons[0].attach(netns, as: IPv4Address(bits: 0x0A20_0001 + UInt32(number)))
    }
  }

  /// Stops both daemons and removes their files. Idempotent.
  func end() {
    for daemon in daemons { daemon.end() }
  }
}
