// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import Foundation
import HostNetwork
import Inet
import MeshAPI
import Workloads

/// Many small hosts at one switch, joined by Weft or, in pairs, by Linux bridges over VXLAN.
final class FloodTestbed {
  enum Network: String {
    case weft
    case otherBuild = "other-build"
    /// With IGMP snooping and a querier.
    case bridge = "kernel-bridge"
  }

  let network: Network
  private(set) var daemons: [LabDaemon] = []
  private let wire: LabNamespace
  private var hosts: [LabNamespace] = []
  private var containers: [LabNamespace] = []

  /// Waits until each host has all others as neighbours.
  init(_ network: Network, hostCount: Int, in run: ScenarioRun) throws {
    self.network = network
    wire = try Self.makeNamespace("switch")
    try wire.run("ip link add wire up type bridge mcast_snooping 0")
    for number in 0..<hostCount { try addHost(number, of: hostCount) }
    guard network != .bridge else {
      for number in hosts.indices { try addBridge(on: number) }
      return
    }
    let program: String? = network == .otherBuild ? try DaemonStreamBenchmark.otherProgram() : nil
    let token: String = try LabDaemon.makeCluster(
      in: run.makeDirectory(), dialling: (Self.address(ofHost: 0), Self.address(ofHost: 1)))
    for (number, host) in hosts.enumerated() {
      daemons.append(try LabDaemon(program, number: number, tokenFile: token, on: host, in: run))
    }
    for daemon in daemons {
      try daemon.process.wait(until: "finds all others", seconds: 300, in: run) {
        try daemon.api.call(API.listConnections).count { $0.state == .established } == hostCount - 1
      }
    }
  }

  private static func address(ofHost number: Int) -> IPv4Address {
    IPv4Address(bits: 0xC612_0001 + UInt32(number))
  }

  private static func mac(ofHost number: Int) -> MACAddress {
    MACAddress(bits: 0x0200_0001_0000 + UInt64(number))
  }

  /// Without IPv6, a namespace sends nothing by itself.
  private static func makeNamespace(_ name: String) throws -> LabNamespace {
    let made = try LabNamespace(name)
    try made.configure { (netlink) throws(HostNetworkError) in
      try Sysctl("net/ipv6/conf/default/disable_ipv6").set("1")
      try Sysctl("net/bridge/bridge-nf-call-iptables").set("0")
      try netlink.change(try netlink.index(of: "lo"), .up)
    }
    return made
  }

  private func addHost(_ number: Int, of count: Int) throws {
    let host: LabNamespace = try Self.makeNamespace("host \(number)")
    hosts.append(host)
    try wire.run(
      "ip link add to\(number) up master wire type veth peer name port1 "
        + "address \(Self.mac(ofHost: number)) netns \(host.path)")
    try host.run(
      "ip address add \(Self.address(ofHost: number))/16 dev port1", "ip link set port1 up")
    // All namespaces share a table of 1,024 learned neighbours.
    try host.configure { (netlink) throws(HostNetworkError) in
      let port: InterfaceIndex = try netlink.index(of: "port1")
      for other in 0..<count where other != number {
        try netlink.addPermanentNeighbour(
          Self.address(ofHost: other), at: Self.mac(ofHost: other), on: port)
      }
    }
  }

  private func addBridge(on number: Int) throws {
    try hosts[number].run(
      "ip link add bridge0 up type bridge mcast_snooping 1 mcast_querier 1 "
        + "mcast_query_response_interval 100",
      "ip link add vxlan0 up master bridge0 type vxlan id 1 dstport 4789 noudpcsum "
        + "remote \(Self.address(ofHost: 1 - number))")
  }

  /// Returns a new container and its address. Weft allocates that, as by default.
  @discardableResult
  func addContainer(on number: Int) throws -> (netns: LabNamespace, address: IPv4Address) {
    let container: LabNamespace = try Self.makeNamespace("container")
    containers.append(container)
    guard network == .bridge else {
      let text: String = try daemons[number].command(["attach", "--netns", container.path])
      guard let address = IPv4Address(String(text.prefix { $0.isNumber || $0 == "." })) else {
        throw ScenarioError(.failed, "weft attach has printed no address: \(text)")
      }
      return (container, address)
    }
    let address = IPv4Address(bits: 0x0A20_0000 + UInt32(containers.count))
    try hosts[number].run(
      "ip link add c\(containers.count) up master bridge0 type veth peer name eth0 "
        + "netns \(container.path)")
    try container.run(
      "ip address add \(address)/12 dev eth0", "ip link set eth0 up",
      "ip route add 224.0.0.0/4 dev eth0")
    return (container, address)
  }

  /// The packets that a host has received from the others.
  func receivedCount(at number: Int) throws -> Double {
    try hosts[number].configure { (netlink) throws(HostNetworkError) in
      Double(try netlink.receivedPackets("port1"))
    }
  }
}
