// SPDX-License-Identifier: Apache-2.0

import ForwardingAPI
import Foundation
import HostNetwork
import Inet
import MeshAPI
import StatusAPI
import Workloads

/// A TCP path configured as users would do it, with ordinary commands and default offloads.
///
/// For non-overlay paths, containers are on the first host. The external machine uses the second
/// container's namespace and connects to the first host on `port2`.
final class EndToEndTestbed {
  /// The network implementation under test.
  enum Kind: Equatable, Sendable {
    /// Weft, with options for each host.
    case weftd([LabDaemon.Options])
    /// A bridge, with a VXLAN device between two hosts, and with nftables for NAT.
    case kernel
    /// WireGuard or Nebula. A confined program runs only on its host's cores.
    case routed(String, isConfined: Bool = false)
  }

  /// The first host's address on the container network.
  private static let gateway = IPv4Address(bits: 0x0A20_00FE)
  /// The addresses of the first host and the external machine on their link (RFC 5737).
  private static let publicAddress = IPv4Address(bits: 0xC633_6401)
  private static let outsideAddress = IPv4Address(bits: 0xC633_6402)

  let hosts: TwoHostTopology
  let cores: HostCores
  private let kind: Kind
  private let path: StreamPath
  private let setting: StreamSetting
  private let run: ScenarioRun
  private(set) var daemons: [LabDaemon] = []
  private var routed: [RoutedTunnelHost] = []

  /// The first host's daemon or tunnel program. The kind must not be `kernel`.
  var firstTunnel: ProcessUsage {
    routed.first?.usage ?? ProcessUsage(process: daemons[0].process.identifier)
  }

  private var hostCount: Int { path == .overlay ? 2 : 1 }
  private var isOverIPv6: Bool { setting.ipv6?.isOutside == true }
  private var hasGateway: Bool { path.isTranslated || path == .host }
  /// The sides whose containers are used.
  private var attached: ArraySlice<TwoHostTopology.Side> { hosts.sides.prefix(hasGateway ? 1 : 2) }

  /// Whether packets reach the second host's network stack instead of being redirected to AF_XDP.
  var isReceivedByTheKernel: Bool {
    guard case .weftd(let options) = kind else { return true }
    return options[1].datapath != "engine" && options[1].underlayMode == nil
  }

  /// Without `cores`, each host has one.
  init(
    _ name: String, _ kind: Kind, _ testCase: StreamTestCase, cores: HostCores? = nil,
    in run: ScenarioRun
  ) throws {
    self.cores = try cores ?? HostCores(BenchmarkCores.available())
    hosts = try TwoHostTopology(name, mtu: 1450, hasOffloads: true)
    (self.kind, path, setting, self.run) = (kind, testCase.path, testCase.setting, run)
    if isOverIPv6 {
      for side in hosts.sides {
        try Self.add(Tunnel.ipv6(side.tunnel.local), to: "port1", in: side.host)
      }
    } else {
      try hosts.addressWires()
    }
    for side in hosts.sides {
      // Replace the default veth pair, which has offloads disabled.
      try side.host.run("ip link delete port0")
      if path == .overlay { try setOffloads(of: "port1", in: side.host) }
    }
    if path.isTranslated { try connectOutside() }
    switch kind {
    case .weftd(let options): try startDaemons(options)
    case .kernel: try makeBridges()
    case .routed(let name, let isConfined): try startTunnel(name, isConfined: isConfined)
    }
    for side in hosts.sides where setting.ipv6?.isInside == true {
      try Self.add(
        "fd00::\(side.address)", to: daemons.isEmpty ? "eth0" : "ethwe", in: side.container)
    }
    // The external machine has no return route, so streams work only through NAT.
    if hasGateway { try hosts.sides[0].container.run("ip route add default via \(Self.gateway)") }
  }

  /// Returns the parameters for `count` streams per direction.
  ///
  /// A single stream's sender and receiver are pinned to separate cores. Multiple streams are
  /// unpinned so that they can use more cores.
  func courses(count: Int) throws -> [TCPTestStream.Parameters] {
    let (first, second): (TwoHostTopology.Side, TwoHostTopology.Side) = (
      hosts.sides[0], hosts.sides[1]
    )
    let outside: TCPTestStream.Endpoint = .init(
      netns: second.container, address: Self.outsideAddress)
    let ends: [TCPTestStream.Endpoint] =
      switch path {
      case .overlay, .local: [first.end, second.end]
      case .outward: [first.end, outside]
      case .inward: [outside, first.end]
      case .host: [TCPTestStream.Endpoint(netns: first.host, address: Self.gateway), first.end]
      }
    let cores: BenchmarkCores? = count == 1 && !setting.isBothWays ? self.cores.lowest : nil
    return (setting.isBothWays ? [0, 1] : [0]).flatMap { (sender: Int) in
      (0..<count).map { (number: Int) in
        TCPTestStream.Parameters(
          from: ends[sender], to: ends[1 - sender],
          published: path == .inward ? Self.publicAddress : nil, number: number, cores: cores,
          isCubic: true, isIPv6: setting.ipv6?.isInside == true)
      }
    }
  }

  /// Gives each host of an IPv4 overlay a second container. The two reach each other.
  func addSecondContainers() throws -> [TCPTestStream.Endpoint] {
    try hosts.sides.enumerated().map { number, side in
      let (container, address): (LabNamespace, IPv4Address) =
        (try LabNamespace("further container"), side.secondAddress)
      guard daemons.isEmpty else {
        try daemons[number].attach(container, as: address)
        return .init(netns: container, address: address)
      }
      let mtu: Int = routed.isEmpty ? side.tunnel.innerMTU : RoutedTunnelHost.mtu(over: side.tunnel)
      try side.host.run(
        "ip link add port3 mtu \(mtu) up type veth"
          + " peer name eth0 mtu \(mtu) netns \(container.path)")
      try container.run("ip address add \(address)/24 dev eth0", "ip link set eth0 up")
      if routed.isEmpty {
        try side.host.run("ip link set port3 master bridge0")
      } else {
        try side.host.run("ip address add \(Self.gateway) peer \(address) dev port3")
        try container.run(
          "ip route add \(hosts.sides[1 - number].secondAddress) via \(Self.gateway)")
      }
      return .init(netns: container, address: address)
    }
  }

  /// The host ports that are forwarded to the same ports on the container.
  private func publishedPorts() throws -> [UInt16] {
    path == .inward ? try courses(count: setting.counts.max() ?? 1).map { $0.port } : []
  }

  /// Re-enables IPv6 on an interface and adds an address.
  private static func add(_ address: String, to interface: String, in netns: LabNamespace) throws {
    try netns.configure { (_) throws(HostNetworkError) in
      _ = try Sysctl("net/ipv6/conf/\(interface)/disable_ipv6").set("0")
    }
    try netns.run(
      "ip link set \(interface) arp on", "ip address add \(address)/64 dev \(interface) nodad")
  }

  private func setOffloads(of interface: String, in netns: LabNamespace) throws {
    guard setting.link != .veth else { return }
    try netns.run(
      "ethtool -K \(interface) tx-udp_tnl-segmentation off tx-udp_tnl-csum-segmentation off")
    guard setting.link == .wire else { return }
    // A veth applies GRO only if its peer has TSO disabled.
    try netns.run(
      "ethtool -K \(interface) gso off tso off tx-udp-segmentation off tx-gso-list off gro on")
  }

  private func connectOutside() throws {
    let (host, outside): (LabNamespace, LabNamespace) = (
      hosts.sides[0].host, hosts.sides[1].container
    )
    try host.run("ip link add port2 type veth peer name port2 netns \(outside.path)")
    for (netns, address) in [(host, Self.publicAddress), (outside, Self.outsideAddress)] {
      try netns.run("ip address add \(address)/24 dev port2", "ip link set port2 up")
      try setOffloads(of: "port2", in: netns)
    }
  }

  private func startDaemons(_ options: [LabDaemon.Options]) throws {
    for (number, own) in cores.byHost.prefix(hostCount).enumerated() {
      daemons.append(try LabDaemon(options[number], on: number, of: hosts, cores: own, in: run))
    }
    for (number, side) in attached.enumerated() {
      if hostCount > 1 { try daemons[number].awaitPeer() }
      try daemons[number % hostCount].attach(
        side.container, as: side.address, isIsolated: setting.isIsolated,
        label: options[number % hostCount].label)
    }
    guard hasGateway else { return }
    try daemons[0].command(["expose", "\(Self.gateway)/12"])
    for port in try publishedPorts() {
      let target: String = "\(hosts.sides[0].address):\(port)"
      try daemons[0].command(["service", "export", "stream\(port)", "--port", "\(port)", target])
    }
  }

  private func makeBridges() throws {
    for side in hosts.sides.prefix(hostCount) {
      try side.host.configure { (_) throws(HostNetworkError) in
        // Keep bridged packets out of netfilter if br_netfilter is loaded.
        _ = try Sysctl("net/bridge/bridge-nf-call-iptables").set("0")
      }
      try side.host.run("ip link add bridge0 up type bridge")
      guard hostCount > 1 else { continue }
      try side.host.run(
        "ip link add vxlan0 up master bridge0 type vxlan id 42 dstport \(Tunnel.port)"
          + " dev port1 remote "
          + (isOverIPv6 ? Tunnel.ipv6(side.tunnel.remote) : "\(side.tunnel.remote) noudpcsum"))
    }
    for (number, side) in attached.enumerated() {
      let host: LabNamespace = hosts.sides[number % hostCount].host
      try plug(
        side, into: host, as: "near\(number)", mtu: side.tunnel.innerMTU - (isOverIPv6 ? 20 : 0))
      try host.run("ip link set near\(number) master bridge0")
    }
    if hasGateway { try makeGateway() }
  }

  private func makeGateway() throws {
    let side: TwoHostTopology.Side = hosts.sides[0]
    try side.host.run("ip address add \(Self.gateway)/24 dev bridge0")
    try side.host.configure { (_) throws(HostNetworkError) in
      _ = try Sysctl("net/ipv4/ip_forward").set("1")
    }
    let published: [String] = try publishedPorts().map {
      "iifname port2 tcp dport \($0) dnat to \(side.address);"
    }
    let table: String = """
      table ip nat {
        chain prerouting {
          type nat hook prerouting priority dstnat; \(published.joined(separator: " "))
        }
        chain postrouting {
          type nat hook postrouting priority srcnat; oifname port2 masquerade;
        }
      }
      """
    try side.host.output(of: ["nft", table])
  }

  private func startTunnel(_ name: String, isConfined: Bool) throws {
    for (side, other) in zip(hosts.sides, hosts.sides.reversed()) {
      try plug(side, into: side.host, as: "port0", mtu: RoutedTunnelHost.mtu(over: side.tunnel))
      try side.container.run("ip neighbour add \(other.address) lladdr \(other.mac) dev eth0")
    }
    let directory: URL = ScenarioRun.newDirectory()
    run.atEnd { try? FileManager.default.removeItem(at: directory) }
    routed = try RoutedTunnelHost.pair(
      name, on: hosts, directory: directory, cores: isConfined ? cores : nil)
    run.atEnd { [routed] in for host in routed { host.end() } }
    for host in routed { try host.awaitRoute(in: run) }
  }

  private func plug(
    _ side: TwoHostTopology.Side, into host: LabNamespace, as port: String, mtu: Int
  ) throws {
    try host.run(
      "ip link add \(port) mtu \(mtu) up type veth"
        + " peer name eth0 mtu \(mtu) address \(side.mac) netns \(side.container.path)")
    try side.container.run("ip address add \(side.address)/24 dev eth0", "ip link set eth0 up")
  }

  /// Returns a summary of each daemon's frame counters. Throws if they do not balance.
  func accounts() throws -> [String] {
    try daemons.map { daemon in
      let status: StatusReport = try daemon.balancedStatus()
      var parts: [String] = [
        "\(status.frames.received) frames", "\(status.fastPath?.carried ?? 0) by the kernel",
      ]
      if let connection = try daemon.connection() {
        parts.append("\(connection.overlay ?? "") in \(connection.security?.suite ?? "clear")")
      }
      let used: Int = status.workers.count { $0.frames.received > 0 }
      if used > 1 { parts.append("\(used) workers") }
      parts += status.drops.filter { $0.frames > 0 }.map { "\($0.reason) \($0.frames)" }
      return parts.joined(separator: ", ")
    }
  }

  /// Stops the daemons and tunnel processes.
  func close() {
    for daemon in daemons { daemon.end() }
    for host in routed { host.end() }
  }
}
