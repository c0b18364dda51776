// SPDX-License-Identifier: Apache-2.0

import Forwarding
import Inet
import Policy
import Routing
import TestSupport
import Testing

@testable import Components
@testable import HostComponents
@testable import HostNetwork
@testable import PolicyComponents
@testable import Replication

extension SecondaryInterfaceFirewallTests {
  private static func admitting(_ subnet: String) -> [FilterRule] {
    let prefix: IPv4Prefix = read(subnet)
    return [
      FilterRule("some", admits: true, peers: [prefix.network...prefix.broadcast]),
      FilterRule("rest", admits: false),
    ]
  }

  /// Changes one input at a time. Addresses come from a small pool, so that they often collide.
  private struct History {
    let host = Machine()
    var random: SeededGenerator
    var filters: [PortIndex: PortFilter] = [:]
    var isolation = IsolationRules()
    var view = ClusterView()

    mutating func draw(_ count: Int) -> Int { Int.random(in: 0..<count, using: &random) }

    mutating func address() -> UnderlayAddress {
      let start = ["172.17.0.", "172.17.0.", "fe80::", "10.40.0."][draw(4)]
      return read("\(start)\(1 + draw(6))")
    }

    mutating func rules() -> [FilterRule] {
      let subnets = ["10.40.0.0/24", "10.40.1.0/24", "172.17.0.0/16", "0.0.0.0/0"]
      let (low, high): (IPv6Address, IPv6Address) = (read("fd00:77::"), read("fd00:77::a28:ff"))
      switch draw(4) {
      case 0: return []
      case 1: return [FilterRule("six", admits: false, peers: [], ipv6Peers: [low...high])]
      default: return admitting(subnets[draw(4)])
      }
    }

    mutating func changeLinks(of number: Int) {
      let container = host.containers[number]
      container.hostEnds = (0..<draw(3)).map {
        HostEnd(
          index: InterfaceIndex(rawValue: 20), name: "veth\(number)-\($0)", bridge: "br-\(draw(2))",
          addresses: [address()])
      }
      let addresses: [UnderlayAddress] = container.hostEnds.flatMap(\.addresses)
      container.addresses = addresses.isEmpty ? nil : addresses
      container.bridges = draw(4) == 0 ? [InterfaceIndex(rawValue: 5)] : []
      host.pass(.containersChanged([.overflow]))
    }

    mutating func step() throws {
      let (number, port) = (2 + draw(5), PortIndex(UInt16(2 + draw(7))))
      let mac = MACAddress(bits: 2)
      switch draw(22) {
      case 0...2:
        try host.attach(
          UInt8(number), subnet: draw(2), isBridged: false, isDocker: number < 4, port: port)
      case 3:
        host.attachments[port] = nil
        host.pass(.attachedContainer(port, nil))
      case 4...7: changeLinks(of: number)
      case 8, 9:
        var filter = PortFilter(ingress: rules(), egress: rules())
        if draw(3) == 0 { filter.externalNames = .listed }
        filters[port] = draw(3) == 0 ? nil : filter
        host.pass(.filters(filters))
      case 10, 11:
        let subnet: IPv4Prefix = read("10.40.\(draw(2)).2/24")
        isolation.ports[port] = draw(4) == 0 ? nil : .init(mac: mac, addresses: [subnet])
        if draw(4) == 0 {
          isolation.prefix = isolation.prefix == nil ? ContainerIPv6Prefix("fd00:77::/96") : nil
        }
        host.pass(.isolation(isolation))
      case 12:
        let labels: [String: String] = draw(2) == 0 ? [:] : ["weft.bridges": "br-\(draw(2))"]
        view.ports[port] = ContainerRecord(
          mac: mac, addresses: [], names: [], labels: [:],
          declaration: ContainerDeclaration(name: "app", labels: labels, image: [:]))
        view.own.gateway = draw(3) == 0 ? nil : mac
        host.part.apply(view)
      case 13:
        let binding = RuntimePortBinding(
          hostAddress: .any, hostPort: UInt16(80 + draw(2)), containerPort: 80, transport: 6)
        host.part.setBindings([binding], at: port)
      case 14: host.pass(.resolvedAddressesReplaced(port, draw(3) == 0 ? [:] : [nil: [address()]]))
      case 15: host.part.setInterceptedNames([port: ["db"]])
      case 16: host.part.addResolverClient(at: port)
      case 17: host.part.addForwardedPorts([port])
      case 18:
        host.ownAddress = read("172.17.0.\(1 + draw(2))/16")
        host.pass(.hostChanged([.overflow]))
      case 19:
        // A new policy cannot be installed until the retry.
        host.containers[number].error = .noReply(call: "nftables")
        filters[port] = PortFilter(ingress: admitting("10.40.\(draw(2)).0/24"))
        host.pass(.filters(filters))
        host.containers[number].error = nil
        host.pass(.second)
      default: host.pass(.second)
      }
      host.part.reconcile(host.attachments)
    }
  }

  @Test(arguments: testSeeds(20)) func theInstalledTablesEqualAFullCompilation(seed: UInt64) throws
  {
    var history = History(random: SeededGenerator(seed: seed))
    let host = history.host
    host.pass(.configured(.plain))
    for step in 0..<300 {
      try history.step()
      let (all, tables) = host.part.fullCompilation()
      let place: Comment = "step \(step)"
      try #require(host.tables.firewall == all.host, place)
      try #require(host.part.multihomedContainers == all.containers, place)
      try #require(
        all.host.isEmpty || all.host.hostAddresses == [UnderlayAddress(host.ownAddress.address)])
      for (id, container) in host.containers.enumerated() {
        let wanted = tables[Int32(id)] ?? ContainerFirewall()
        try #require(
          wanted.isEmpty ? container.firewall.isEmpty : container.firewall == wanted, place)
      }
    }
  }

  /// Containers 2 and 3 are in subnet 1 and admit subnet 0. The others admit only subnet 1.
  @Test(arguments: [10, 100], [(false, false), (true, false), (false, true), (true, true)])
  func oneMoreContainerCompilesOnlyTheFirewallsThatItChanges(
    count: Int, uses: (isolation: Bool, policies: Bool)
  ) throws {
    let host = Machine()
    host.containers = (0..<count + 4).map { _ in Container() }
    host.pass(.configured(.plain))
    var isolation = IsolationRules()
    var filters: [PortIndex: PortFilter] = [:]
    func compilations(toStart number: Int, isBridged: Bool = true) throws -> Int {
      let before = host.part.compilationCount
      let (port, subnet) = (PortIndex(UInt16(number)), number < 4 ? 1 : 0)
      isolation.ports[port] = .init(
        mac: MACAddress(bits: UInt64(number)), addresses: [read("10.40.\(subnet).\(number)/24")])
      filters[port] = PortFilter(ingress: Self.admitting("10.40.\(1 - subnet).0/24"))
      if uses.isolation { host.pass(.isolation(isolation)) }
      if uses.policies { host.pass(.filters(filters)) }
      host.containers[number].addresses = []
      try host.attach(UInt8(number), subnet: subnet, isBridged: isBridged)
      host.part.setBindings([], at: port)
      host.pass(.second)
      return host.part.compilationCount - before
    }
    for number in 2..<count + 2 { _ = try compilations(toStart: number) }
    // A container's own firewall is compiled again when its bindings arrive.
    let (own, others): (Int, Int) = (2, uses.isolation || uses.policies ? 2 : 0)
    #expect(try compilations(toStart: count + 2, isBridged: false) == own)
    #expect(try compilations(toStart: count + 3) == own + others)
    let before = host.part.compilationCount
    try host.detach(4)
    #expect(host.part.compilationCount - before == others)
  }
}
