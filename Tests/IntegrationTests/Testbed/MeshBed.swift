// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

/// A testbed of mesh hosts connected by a bridge, with optional partitions and packet filters.
final class MeshBed {
  /// The namespace that contains the underlay bridge.
  private let wire: TestNamespace
  private(set) var hosts: [TestHost] = []
  private(set) var routers: [WeaveRouter] = []
  private var containers: [TestContainer] = []
  /// The datapath for all hosts, or nil for their default.
  private var datapath: String?

  private init() throws {
    wire = try TestNamespace("wire")
    try wire.ip("link add br0 type bridge")
    try wire.ip("link set br0 up")
  }

  /// Runs a test on an empty testbed, then checks each weftd's frame accounting and cleans up.
  static func run(datapath: String? = nil, _ test: (MeshBed) throws -> Void) throws {
    try Testbed.requireRoot()
    let bed = try MeshBed()
    bed.datapath = datapath
    defer { bed.stop() }
    do {
      try test(bed)
      for host in bed.hosts where host.weftd != nil { try Testbed.expectBalance(host) }
    } catch {
      bed.tellLogs()
      throw error
    }
  }

  /// Returns the settings of host `number`, whose underlay address is 192.0.2.`number`.
  static func place(_ number: Int) -> TestHost.Place {
    let core = (number - 1) % max(1, ProcessInfo.processInfo.activeProcessorCount)
    return TestHost.Place(
      name: "h\(number)", address: address(number), peer: "", core: core)
  }

  static func address(_ number: Int) -> String { "192.0.2.\(number)" }

  /// Returns the peer name of host `number`.
  static func name(_ number: Int) -> String { "02:00:00:00:00:0\(number)" }

  /// Adds a Weft host without starting it. `peers` are host numbers.
  @discardableResult
  func addHost(
    _ number: Int, peers: [Int] = [], password: String? = nil, overlayMTU: Int? = nil,
    mesh: String = "", datapath: String? = nil
  ) throws -> TestHost {
    let host = try TestHost(Self.place(number))
    host.datapath = datapath ?? self.datapath ?? host.datapath
    hosts.append(host)
    try plug(host.namespace, number)
    let secret = try password.map { "password_file = \"\(try host.writePassword($0))\"\n" } ?? ""
    try host.writeConfig(
      meshConfig(host, number, peers: peers, overlayMTU: overlayMTU, mesh: secret + mesh))
    return host
  }

  /// Returns a configuration with a `[mesh]` section and no VTEPs.
  func meshConfig(
    _ host: TestHost, _ number: Int, peers: [Int] = [], interface: String? = "eth0",
    overlayMTU: Int? = nil, mesh: String = ""
  ) -> String {
    let overlay = overlayMTU.map { "[overlay]\nmtu = \($0)\n" } ?? ""
    let targets = peers.map { "\"\(Self.address($0))\"" }.joined(separator: ", ")
    return host.config(interface: interface, peers: []) + """

      \(overlay)
      [mesh]
      name = "\(Self.name(number))"
      nickname = "host\(number)"
      peers = [\(targets)]
      \(mesh)
      """
  }

  /// Adds a Weave router without starting it.
  func addRouter(_ number: Int, peers: [Int] = [], _ flags: [String] = []) throws -> WeaveRouter {
    let router = try WeaveRouter(
      number, name: Self.name(number), arguments: flags + peers.map(Self.address))
    routers.append(router)
    try plug(router.namespace, number)
    return router
  }

  /// Adds a plain host to the underlay. The caller must keep the result alive.
  func addStranger(_ number: Int) throws -> TestNamespace {
    let stranger = try TestNamespace("s\(number)")
    try plug(stranger, number)
    return stranger
  }

  private func plug(_ namespace: TestNamespace, _ number: Int) throws {
    try namespace.ip("link add eth0 mtu 1500 type veth peer name p\(number) netns \(wire.name)")
    try namespace.ip("address add \(Self.address(number))/24 dev eth0")
    try namespace.ip("link set eth0 up")
    try namespace.disableOffloads(of: "eth0")
    try wire.ip("link set p\(number) mtu 1500 master br0 up")
    try wire.disableOffloads(of: "p\(number)")
  }

  /// Partitions two hosts with blackhole routes.
  func cut(_ left: (TestNamespace, Int), _ right: (TestNamespace, Int)) throws {
    try left.0.ip("route add blackhole \(Self.address(right.1))/32")
    try right.0.ip("route add blackhole \(Self.address(left.1))/32")
  }

  /// Sets the MTU of the bridge and of every Weft host's link.
  func setWireMTU(_ mtu: Int) throws {
    for host in hosts { try setMTU(mtu, of: host) }
    try wire.ip("link set br0 mtu \(mtu)")
  }

  /// Sets the MTU of one host's underlay link.
  func setMTU(_ mtu: Int, of host: TestHost) throws {
    try host.namespace.ip("link set eth0 mtu \(mtu)")
    let number = host.place.address.split(separator: ".").last ?? ""
    try wire.ip("link set p\(number) mtu \(mtu)")
  }

  /// Drops all underlay packets to a UDP port.
  func dropOnWire(udpPort: Int) throws {
    try dropOnWire("udp dport \(udpPort)")
  }

  func dropESPOnWire() throws { try dropOnWire("ether type ip ip protocol esp") }

  private func dropOnWire(_ match: String) throws {
    let table = "bridge weft"
    try wire.run(["nft", "add table \(table)"])
    try wire.run(["nft", "add chain \(table) lost { type filter hook forward priority 0; }"])
    try wire.run(["nft", "add rule \(table) lost \(match) drop"])
  }

  func dropNothingOnWire() throws { try wire.run("nft delete table bridge weft") }

  /// Starts capturing host 1's underlay traffic.
  func captureOnWire() throws -> Capture { try Capture("p1", in: wire) }

  /// Moves a host to a private subnet behind a NAT gateway with host number `gate`, and returns the
  /// gateway.
  func hide(_ host: TestNamespace, _ number: Int, behind gate: Int) throws -> TestNamespace {
    let middle = try addStranger(gate)
    try host.ip("link delete eth0")
    try host.ip("link add eth0 mtu 1500 type veth peer name inside netns \(middle.name)")
    try host.ip("address add 198.51.100.\(number)/24 dev eth0")
    try host.ip("link set eth0 up")
    try host.disableOffloads(of: "eth0")
    try middle.ip("address add 198.51.100.254/24 dev inside")
    try middle.ip("link set inside up")
    try middle.disableOffloads(of: "inside")
    try host.ip("route add default via 198.51.100.254")
    try middle.run("sysctl -q -w net.ipv4.ip_forward=1")
    try middle.run("iptables -t nat -A POSTROUTING -o eth0 -j MASQUERADE")
    return middle
  }

  /// Attaches a new container with address 10.32.0.`number` to a Weave router.
  func attach(_ number: Int, to router: WeaveRouter) throws -> TestContainer {
    let container = try TestContainer(number)
    containers.append(container)
    try router.attach(container)
    return container
  }

  /// Attaches a new container with address 10.32.0.`number`.
  func attach(_ number: Int, to host: TestHost) throws -> TestContainer {
    let container = try TestContainer(number)
    containers.append(container)
    try host.attach(container)
    return container
  }

  /// Attaches a new container with an automatically allocated address.
  func attachByItself(
    _ number: Int, to host: TestHost, _ arguments: String...
  ) throws -> TestContainer {
    let container = try TestContainer(number)
    containers.append(container)
    let outcome = try host.sendQuery(["attach", "--netns", container.namespace.path] + arguments)
    guard outcome.status == 0 else { throw TestbedError("\(outcome)") }
    container.address = outcome.output.trimmingCharacters(in: .whitespacesAndNewlines)
    return container
  }

  private func stop() {
    for router in routers { router.stop() }
    for host in hosts { host.stop() }
    for container in containers { container.namespace.delete() }
  }

  private func tellLogs() {
    for host in hosts {
      let text = host.weftd?.errors ?? "nothing: it does not run"
      let seen = (try? host.sendQuery(["status", "connections"]).output) ?? ""
      Issue.record("weftd on host \(host.place.name) says:\n\(text)\nand shows:\n\(seen)")
    }
    for router in routers { Issue.record("the Weave router says:\n\(router.log)") }
  }
}

extension TestHost {
  func report() throws -> MeshReportJSON {
    let outcome = try sendQuery(["report"])
    guard outcome.status == 0 else { throw TestbedError("\(outcome)") }
    return try JSONDecoder().decode(MeshReportJSON.self, from: Data(outcome.output.utf8))
  }

  /// Runs a `weft` command and throws if it fails.
  func askMesh(_ words: String...) throws {
    let outcome = try sendQuery(words)
    guard outcome.status == 0 else { throw TestbedError("\(outcome)") }
  }

  /// Waits for established connections to the given host numbers.
  func waitUntilConnected(
    _ numbers: Int..., within limit: Duration = .seconds(30)
  ) throws {
    let names = Set(numbers.map(MeshBed.name))
    try eventually("host \(place.name) is connected with \(names)", within: limit) {
      try names.isSubset(of: report().router.establishedPeers)
    }
  }

  /// Waits until the topology has `count` peers, including this host.
  func waitUntilKnown(_ count: Int, within limit: Duration = .seconds(30)) throws {
    try eventually("host \(place.name) knows \(count) peers", within: limit) {
      try report().router.Peers.count == count
    }
  }
}
