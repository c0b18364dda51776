// SPDX-License-Identifier: Apache-2.0

import Foundation
import HostNetwork
import Inet
import Reports

/// Two containers on one host or two, joined as people do it: by commands, offloads as they come.
final class Installation {
  /// What joins them.
  enum Kind: Equatable, Sendable {
    case weftd(RoomDaemon.Options)
    /// A bridge, and between two hosts a VXLAN device.
    case kernel
    case wireGuard
  }

  let hosts: TwoHosts
  private let hostCount: Int
  private let run: ScenarioRun
  private var daemons: [RoomDaemon] = []
  private var routed: [RoutedHost] = []

  /// Sets it up; with one host both containers are on the first.
  init(_ name: String, _ kind: Kind, _ setting: StreamSetting, in run: ScenarioRun) throws {
    hosts = try TwoHosts(name, mtu: 1450, hasOffloads: true)
    (hostCount, self.run) = (setting.hostCount, run)
    try hosts.addressWires()
    for side in hosts.sides {
      // The laboratory's own pair lacks offloads.
      try side.host.run("ip link delete port0")
      guard !setting.hasTunnelSegmentation else { continue }
      try side.host.run(
        "ethtool -K port1 tx-udp_tnl-segmentation off tx-udp_tnl-csum-segmentation off")
    }
    switch kind {
    case .weftd(let options): try startDaemons(options)
    case .kernel: try makeBridges()
    case .wireGuard: try startWireGuard()
    }
  }

  private func startDaemons(_ options: RoomDaemon.Options) throws {
    let cores: LaboratoryCores = try LaboratoryCores.available()
    for (number, core) in [cores.worker, cores.generator].prefix(hostCount).enumerated() {
      daemons.append(try RoomDaemon(options, on: number, of: hosts, core: core, in: run))
    }
    for (number, side) in hosts.sides.enumerated() {
      if hostCount > 1 { try daemons[number].awaitPeer() }
      try daemons[number % hostCount].attach(side.container, as: side.address)
    }
  }

  private func makeBridges() throws {
    for side in hosts.sides.prefix(hostCount) {
      try side.host.furnish { (_) throws(HostNetworkError) in
        // Where br_netfilter is loaded, bridged packets would go through the firewall's hooks.
        _ = try KernelSetting("net/bridge/bridge-nf-call-iptables").set("0")
      }
      try side.host.run("ip link add bridge0 up type bridge")
      guard hostCount > 1 else { continue }
      try side.host.run(
        "ip link add vxlan0 up master bridge0 type vxlan id 42 dstport \(Tunnel.port)"
          + " remote \(side.tunnel.remote) dev port1")
    }
    for (number, side) in hosts.sides.enumerated() {
      let host: Room = hosts.sides[number % hostCount].host
      try plug(side, into: host, as: "near\(number)", mtu: side.tunnel.innerMTU)
      try host.run("ip link set near\(number) master bridge0")
    }
  }

  private func startWireGuard() throws {
    for (side, other) in zip(hosts.sides, hosts.sides.reversed()) {
      try plug(side, into: side.host, as: "port0", mtu: RoutedHost.mtu(over: side.tunnel))
      try side.container.run("ip neighbour add \(other.address) lladdr \(other.mac) dev eth0")
    }
    let folder: URL = FileManager.default.temporaryDirectory
      .appendingPathComponent("pktbench-\(UUID().uuidString)", isDirectory: true)
    run.atEnd { try? FileManager.default.removeItem(at: folder) }
    routed = try RoutedHost.pair("wireguard-go", on: hosts, folder: folder)
    for side in hosts.sides {
      for _ in 0..<200 {
        if try side.host.output(of: ["ip", "route"]).contains("wg0") { break }
        try run.wait(seconds: 0.05)
      }
    }
  }

  private func plug(_ side: TwoHosts.Side, into host: Room, as port: String, mtu: Int) throws {
    try host.run(
      "ip link add \(port) mtu \(mtu) up type veth"
        + " peer name eth0 mtu \(mtu) address \(side.mac) netns \(side.container.path)")
    try side.container.run("ip address add \(side.address)/24 dev eth0", "ip link set eth0 up")
  }

  /// How each daemon's frames have travelled so far, in words; throws if they do not add up.
  func accounts() throws -> [String] {
    try daemons.map { daemon in
      let status: StatusReport = try daemon.balancedStatus()
      var parts: [String] = [
        "\(status.frames.received) frames", "\(status.fastPath?.carried ?? 0) by the kernel",
      ]
      if let connection = try daemon.connection() {
        parts.append("\(connection.overlay ?? "") in \(connection.security?.suite ?? "clear")")
      }
      parts += status.drops.filter { $0.frames > 0 }.map { "\($0.reason) \($0.frames)" }
      return parts.joined(separator: ", ")
    }
  }

  /// Ends its programs.
  func close() {
    for daemon in daemons { daemon.end() }
    for host in routed { host.end() }
  }
}
