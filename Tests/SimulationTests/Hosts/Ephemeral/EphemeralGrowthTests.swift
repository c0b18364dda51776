// SPDX-License-Identifier: Apache-2.0

import Foundation
import IPAM
import IPAMComponents
import Inet
import Membership
import TestSupport
import Testing

@testable import ControlPlane

@Suite struct EphemeralGrowthTests {
  /// Compares the state after `WEFT_REPLACEMENTS` with that after a tenth of them, or at least 20.
  @Test func replacedHostsLeaveNothingBehind() {
    let count: Int =
      ProcessInfo.processInfo.environment["WEFT_REPLACEMENTS"].flatMap(Int.init) ?? 40
    AutoscaledCluster.run("EphemeralGrowthTests", range: "10.32.0.0/12") { cluster in
      let (token, first): (Token, Int) = (cluster.invite(), max(20, count / 10))
      // While a service exists, hosts publish their containers.
      try cluster.createService("web", on: cluster.permanent[0])
      try cluster.runContainer(on: cluster.add(token))
      let early: [String: Int] = try sizes(after: first, in: cluster, token)
      let late: [String: Int] = try sizes(after: count - first, in: cluster, token)
      for (name, size) in early.sorted(by: <) {
        print("figure: \(name): \(size) after \(first), \(late[name] ?? 0) after \(count)")
        #expect(2 * late[name, default: 0] <= 3 * size, "\(name)")
      }
      if WorldRun.hasFigures { print(cluster.permanent[0].disk.lines.joined(separator: "\n")) }
    }
  }

  private func sizes(
    after replacements: Int, in cluster: AutoscaledCluster, _ token: Token
  ) throws -> [String: Int] {
    let (world, lender) = (cluster.world, cluster.permanent[0])
    for _ in 0..<replacements {
      let machine: HostWorld.Machine = try cluster.add(token)
      try cluster.runContainer(on: machine)
      try cluster.request(on: machine) {
        _ = try $0.networks?.claim("web", at: read("10.40.0.0/24"), at: world.now, &$1)
        $0.networks?.setPodmanSubnet(
          read("10.40.0.0/24") as IPv4Prefix, of: "web", at: world.now, &$1)
      }
      world.pass(.milliseconds(300))
      // The sessions end with a reset, so that dead hosts do not crowd the mesh.
      world.kill(machine, isDark: false)
      world.kill(machine, isDark: true)
    }
    world.pass(.seconds(120))
    var sizes: [String: Int] = ["loans": lender.loans.count]
    for (title, host) in [("permanent", lender), ("ephemeral", world.machines[1])] {
      sizes["\(title) host's records"] = host.enrolment?.roster.bundle.records.count
      sizes["\(title) host's rows"] = host.disk.lines.count
      sizes["\(title) host's store"] = host.disk.lines.joined().utf8.count
      sizes["\(title) host's key files"] = try cluster.files(of: host).values.joined().count
    }
    let newcomer: HostWorld.Machine = try cluster.add(token)
    world.sessions.onReceive = { end, bytes in
      if end.machine == newcomer.number { sizes["first gossip", default: 0] += bytes.count }
    }
    world.pass(.seconds(5))
    world.sessions.onReceive = nil
    world.kill(newcomer, isDark: true)
    return sizes
  }
}
