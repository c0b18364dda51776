// SPDX-License-Identifier: Apache-2.0

import Foundation
import HostNetwork
import Workloads

/// A real Weave Net router on one of the two hosts, with the container on its bridge.
final class WeaveHost {
  private let process: LabProcess
  private let directory: URL

  /// Starts a router on each host. The second dials the first.
  static func pair(on hosts: TwoHostTopology, isEncrypted: Bool) throws -> [WeaveHost] {
    guard let program = WeaveProgram.path else {
      throw ScenarioError(
        .unavailable, "\"weave\" needs WEAVE_ROUTER, the path of a Weave Net 2.8 router (weaver)")
    }
    let (first, second) = (hosts.sides[0], hosts.sides[1])
    let secret = isEncrypted ? ["--password=nobody shall know"] : []
    return [
      try WeaveHost(program, 1, first, secret),
      try WeaveHost(program, 2, second, secret + ["\(second.tunnel.remote)"]),
    ]
  }

  private init(
    _ program: String, _ number: Int, _ side: TwoHostTopology.Side, _ arguments: [String]
  ) throws {
    directory = ScenarioRun.newDirectory()
    try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
    try Data().write(to: directory.appendingPathComponent("resolv.conf"))
    let port = side.port.index
    try side.host.configure { (netlink) throws(HostNetworkError) in
      // The router also listens on loopback.
      try netlink.change(try netlink.index(of: "lo"), .up)
      let bridge = try netlink.createBridge("weave", mtu: 65_535)
      try netlink.setMaster(bridge, of: port)
      try netlink.change(bridge, .up)
    }
    process = try LabProcess(
      "weaver", WeaveHost.command(program, number, directory) + arguments, in: side.host)
  }

  private static func command(_ program: String, _ number: Int, _ directory: URL) -> [String] {
    [
      "unshare", "--pid", "--fork", "--mount-proc", "--kill-child", "env", "-C", directory.path,
      "CHECKPOINT_DISABLE=1", program, "--no-fastdp", "--weave-bridge=weave", "--host=0.0.0.0",
      "--port=6783", "--name=02:00:00:00:00:0\(number)", "--nickname=weave\(number)",
      "--docker-api=", "--db-prefix=\(directory.path)/weavedb",
      "--resolv-conf=\(directory.path)/resolv.conf", "--ipalloc-range=10.32.0.0/12",
      "--ipalloc-init=consensus=2", "--no-dns", "--http-addr=127.0.0.1:6784",
      "--status-addr=127.0.0.1:6782",
    ]
  }

  func end() {
    process.end()
    try? FileManager.default.removeItem(at: directory)
  }
}
