// SPDX-License-Identifier: Apache-2.0

import Foundation
import HostNetwork
import Inet

/// Two hosts with the built `weftd`, peers of a mesh; the first has containers that say nothing.
///
/// Their engines carry all frames.
final class DaemonPair: Sendable {
  /// The programs that it takes.
  static let programs = ["weftd", "weft"]

  /// The process of the first daemon.
  var process: LabProcess { daemons[0].process }

  private let daemons: [LabDaemon]
  private let hosts: TwoHostTopology
  private let containers: [LabNamespace]

  /// A program that was built with this one, at whose side it is; nil if it is not there.
  static func program(_ name: String) -> URL? {
    let own = URL(filePath: "/proc/self/exe").resolvingSymlinksInPath()
    let directory = own.deletingLastPathComponent()
    // Installed, weftd is in sbin.
    return [directory, directory.deletingLastPathComponent().appending(path: "sbin")]
      .map { $0.appending(path: name) }.first {
        FileManager.default.isExecutableFile(atPath: $0.path)
      }
  }

  /// The path of such a program; throws if it is not there.
  static func path(of name: String) throws(ScenarioError) -> String {
    guard let program = program(name) else {
      throw ScenarioError(.unavailable, "\(name) not found next to pktbench; build it too")
    }
    return program.path
  }

  /// Starts both, has them find each other, and attaches `count` containers to the first.
  init(containers count: Int, cores: BenchmarkCores, in run: ScenarioRun) throws {
    let hosts = try TwoHostTopology("weftd", mtu: 1450)
    self.hosts = hosts
    try hosts.addressWires()
    containers = try (0..<count).map { _ in try LabNamespace("silent container") }
    daemons = try [cores.worker, cores.generator].enumerated().map { number, core in
      try LabDaemon(.init(datapath: "engine"), on: number, of: hosts, core: core, in: run)
    }
    try daemons[0].awaitPeer()
    for (number, netns) in containers.enumerated() {
      _ = try netns.configure { (_) throws(HostNetworkError) in
        try Sysctl("net/ipv6/conf/default/disable_ipv6").set("1")
      }
      try daemons[0].attach(netns, as: IPv4Address(bits: 0x0A20_0001 + UInt32(number)))
    }
  }

  /// Ends both and removes what they left; once more does nothing.
  func end() {
    for daemon in daemons { daemon.end() }
  }
}
