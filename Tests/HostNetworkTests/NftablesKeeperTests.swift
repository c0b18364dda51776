// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inet
import Nftables
import Testing

@testable import HostNetwork

/// Holds a value that is used on one namespace's thread at a time.
private final class Box<Value>: @unchecked Sendable {
  var value: Value

  init(_ value: Value) { self.value = value }
}

/// The owners of all of Weft's tables in a namespace, as a daemon has them.
private struct Owners {
  static let tables: [String] = [
    "ip weft", "ip6 weft", "inet weft_host", "inet weft_secondary", "bridge weft_secondary",
    "bridge weft_starting", "ip weft_dns", "inet weft_container",
  ]
  private static let own = IPv4Address(bits: 0x0A20_0001)

  private var keeper = NftablesKeeper()
  private var reconcilers = [RuleReconciler(isIPv6: false), RuleReconciler(isIPv6: true)]
  private var host = HostRuleReconciler()
  private let hostEnds: KernelHostEndNetfilter
  private let fallback: KernelDNSFallback
  private let container: KernelContainerNetfilter
  private var firewall = ContainerFirewall()
  private var containerGeneration: UInt64?

  init() throws(HostNetworkError) {
    (hostEnds, fallback, container) = (try .init(), try .init(), try .init())
    let peers = ContainerFirewall.AddressSet([UnderlayAddress(Self.own)])
    firewall.ingress = [[.init(allows: true, peers: peers), .init(allows: false)]]
    var server = HostEndFirewall.Container()
    server.firewall = firewall
    server.hostEnds = [HostEnd(index: InterfaceIndex(rawValue: 7), name: "veth7", bridge: "br0")]
    server.bindings = [.init(hostAddress: .any, hostPort: 80, containerPort: 80, transport: 6)]
    var all = HostEndFirewall()
    all.containers = [server]
    try hostEnds.install(all)
    try hostEnds.blockBridgePorts(except: ["veth7"])
    try fallback.install(DNSFallback(at: Self.own, resolvers: [], filter: .init(domain: [1, 97])))
    try audit()
  }

  /// Does what the daemon does periodically.
  mutating func audit() throws(HostNetworkError) {
    var rules = FirewallRules()
    rules.exposures = [.init(IPv4Prefix(Self.own, clamping: 12), masquerades: true)]
    rules.prefix = ContainerIPv6Prefix("fd00:1::/96")
    rules.host.guardedTCPPorts = [6783]
    for (index, isIPv6) in [false, true].enumerated() {
      #expect(reconcilers[index].enforce(rules.share(ofIPv6: isIPv6), with: &keeper).failure == nil)
    }
    #expect(host.enforce(rules.host, forwarding: nil) == nil)
    try hostEnds.repair()
    try fallback.repair()
    if try container.generation() != containerGeneration { try container.install(firewall) }
    containerGeneration = try container.generation()
  }
}

/// A port that admits one client.
private struct GuardedPort: NFTPart {
  static let map = NFTSet("ports", key: [.transport, .destinationPort], kind: .verdictMap)

  let port: UInt16
  let client: IPv4Address
  /// The kernel refuses the chain, as it does one that needs a missing module.
  var isRefused: Bool = false

  var chain: NFTChain {
    let admission = NFTRule(.match(.source, .address(client)), isRefused ? .jump("none") : .accept)
    return NFTChain("port_\(port)", rules: [admission, NFTRule(.drop)])
  }

  var sets: [NFTSet: Set<NFTElement>] {
    [Self.map: [NFTElement([.tcp, .port(port)], verdict: .jump("port_\(port)"))]]
  }
}

extension TestNamespace {
  /// Returns the chains and sets of a table as nft(8) lists them, each split into words.
  func listing(of table: String) throws -> Set<[String]> {
    let parts = try execute("nft list table \(table)").components(separatedBy: "\n\t}\n")
    return Set(
      parts.map { part in
        let words = part.replacing("table \(table) {", with: "")
          .split { $0.isWhitespace || $0 == "," }.map(String.init)
        return words.first == "chain" ? words : words.sorted()
      })
  }

  /// Applies transactions to a table, as a keeper does.
  func commit(_ transactions: [[NFTCommand]], to table: NFTTable) throws {
    try run { () throws(HostNetworkError) in
      var netlink = try NetlinkSocket(family: .netfilter)
      for commands in transactions { try netlink.commit(commands, to: table) }
    }
  }
}

extension KernelTests {
  @Suite struct NftablesKeeperTests {
    private static let table = NFTTable(.ip, "t")
    private static let peer = IPv4Address(bits: 0x0A4D_0002)

    /// The peer may connect to the port 999, and to none of `ports`.
    private static func contents(
      _ ports: Range<UInt16>, for client: UInt32, refusing refused: UInt16? = nil
    ) -> NFTContents {
      let dispatch = NFTRule(.verdictMap([.transport, .destinationPort], GuardedPort.map.name))
      let rules = [dispatch, NFTRule(.match(.transport, .tcp), .drop)]
      let input = NFTChain("in", .filter(.input, priority: 0), rules: rules)
      var contents = NFTContents(chains: [input])
      contents.sets[GuardedPort.map] = []
      contents.parts["port_999"] = GuardedPort(port: 999, client: peer)
      for port in ports {
        contents.parts["port_\(port)"] = GuardedPort(
          port: port, client: IPv4Address(bits: client), isRefused: port == refused)
      }
      return contents
    }

    /// Returns the ports of the host that the peer reaches, whether or not a server listens.
    private func openPorts(from peer: TestNamespace) throws -> String {
      let script = """
        import socket, time
        tries = {port: socket.socket() for port in range(999, 2800, 3)}
        for port, one in tries.items():
          one.setblocking(False); one.connect_ex(("10.77.0.1", port))
        last = socket.socket(); last.settimeout(30); last.connect_ex(("10.77.0.1", 999))
        print(*[port for port, one in tries.items() if one.connect_ex(("10.77.0.1", port)) != 114])
        """
      return try peer.execute("python3 -c '\(script)'").trimmingCharacters(in: .newlines)
    }

    private func keep(
      _ contents: NFTContents, with keeper: Box<NftablesKeeper> = Box(NftablesKeeper()),
      in host: TestNamespace
    ) throws {
      try host.run { () throws(HostNetworkError) in
        var socket = try NetlinkSocket(family: .netfilter)
        try keeper.value.keep(contents, in: Self.table, &socket)
      }
    }

    /// Returns whether the table needed a repair.
    private func repair(with keeper: Box<NftablesKeeper>, in host: TestNamespace) throws -> Bool {
      try host.run { () throws(HostNetworkError) in
        var socket = try NetlinkSocket(family: .netfilter)
        let count: UInt64 = keeper.value.transactionCount
        try keeper.value.repair(&socket)
        return keeper.value.transactionCount > count
      }
    }

    /// Returns the command that replaces the last rule of a table.
    private func replacement(in table: String, of host: TestNamespace) throws -> String {
      let text: String = try host.execute("nft -a list table \(table)")
      let rule = try #require(text.matches(of: /\n\t\t[^\n]* # handle (\d+)/).last)
      let chain = try #require(text[..<rule.range.lowerBound].matches(of: /\tchain (\S+)/).last)
      return "replace rule \(table) \(chain.1) handle \(rule.1) meta mark 7 accept"
    }

    @Test func aReplacedRuleIsRepairedInEachOfWeftsTables() throws {
      try withNamespaces(1) { made in
        let host: TestNamespace = made[0]
        let owners = try host.run { () throws(HostNetworkError) in Box(try Owners()) }
        #expect(try host.execute("nft list tables").count { $0 == "\n" } == Owners.tables.count)
        for table in Owners.tables {
          let before = try host.listing(of: table)
          try host.execute("nft \(try replacement(in: table, of: host))")
          #expect(try host.listing(of: table) != before)
          try host.run { () throws(HostNetworkError) in try owners.value.audit() }
          #expect(try host.listing(of: table) == before, "\(table)")
        }
      }
    }

    @Test(arguments: [
      "flush ruleset", "flush chain ip t in", "insert rule ip t in accept",
      "add chain ip t in { policy drop; }", "add table ip t { flags dormant; }",
      "add chain ip t other { type filter hook input priority 5; }",
      "delete element ip t ports { tcp . 1000 }; add element ip t ports { tcp . 1000 : accept }",
      "delete chain ip t in; add chain ip t in { type filter hook output priority 0; }",
      "flush chain ip t port_1000; add rule ip t port_1000 accept; add rule ip t port_1000 drop",
    ])
    func aChangeByOthersIsRepairedEvenIfAnUpdateComesFirst(command: String) throws {
      try withNamespaces { made in
        let (host, keeper) = (made[0], Box(NftablesKeeper()))
        let new: NFTContents = Self.contents(1000..<1003, for: 1)
        try keep(new, in: made[1])
        for old in [new, Self.contents(1000..<1002, for: 1)] {
          try keep(old, with: keeper, in: host)
          try host.execute("nft '\(command)'")
          try keep(new, with: keeper, in: host)
          _ = try repair(with: keeper, in: host)
          #expect(try host.listing(of: "ip t") == made[1].listing(of: "ip t"))
        }
      }
    }

    @Test func aChainThatOthersAddDuringAnUpdateIsRemoved() throws {
      try withNamespaces(1) { made in
        let (host, keeper) = (made[0], Box(NftablesKeeper()))
        try keep(Self.contents(1000..<1002, for: 1), with: keeper, in: host)
        var new: NFTContents = Self.contents(1000..<1003, for: 1)
        // The keeper encodes values after its last check, on the namespace's thread.
        new.substitute = { value in
          guard var other = try? NetlinkSocket(family: .netfilter) else { return value }
          try? other.commit([.addChain("other", .regular)], to: Self.table)
          return value
        }
        try keep(new, with: keeper, in: host)
        #expect(try host.execute("nft list table ip t").contains("chain other"))
        _ = try repair(with: keeper, in: host)
        #expect(try !host.execute("nft list table ip t").contains("chain other"))
      }
    }

    @Test func changesToOtherTablesCauseNoWrite() throws {
      try withNamespaces(1) { made in
        let (host, keeper) = (made[0], Box(NftablesKeeper()))
        for turn: UInt16 in 1...3 {
          try keep(Self.contents(1000..<1000 + 20 * turn, for: 1), with: keeper, in: host)
          try host.execute("nft add table ip other\(turn)")
          #expect(try !repair(with: keeper, in: host))
        }
      }
    }

    /// The kernel applies a transaction entirely or not at all, so a killed process leaves the
    /// state after one of them.
    @Test(arguments: [false, true])
    func nothingOpensIfTheKeeperIsKilledAfterAnyStep(isTakeover: Bool) throws {
      let (old, new) = (Self.contents(1000..<2200, for: 1), Self.contents(1500..<2800, for: 2))
      let chains = Set(old.chains.map(\.name) + old.parts.keys)
      let update: NFTUpdate =
        isTakeover ? .init(chains: chains, sets: ["ports"], to: new) : .init(from: old, to: new)
      try #require(update.transactions.count > 2)
      try withHosts { host, peer in
        #expect(try openPorts(from: peer).hasSuffix("2799"), "the probe finds open ports")
        try keep(new, in: host)
        let wanted = try host.listing(of: "ip t")
        for count in 0...update.transactions.count {
          try keep(old, in: host)
          try host.commit(Array(update.transactions.prefix(count)), to: Self.table)
          #expect(try openPorts(from: peer) == "999", "after \(count) steps")
          try keep(new, in: host)
          #expect(try host.listing(of: "ip t") == wanted, "after \(count) steps")
        }
      }
    }

    @Test func nothingOpensIfAStepFails() throws {
      let old: NFTContents = Self.contents(1000..<2200, for: 1)
      var failing: [NFTContents] = [1500, 1900, 2300, 2700].map {
        Self.contents(1500..<2800, for: 2, refusing: $0)
      }
      failing.append(Self.contents(1500..<2800, for: 2))
      failing[4].chains.append(NFTChain("last", rules: [NFTRule(.jump("none"))]))
      try withHosts { host, peer in
        let keeper = Box(NftablesKeeper())
        try keep(old, with: keeper, in: host)
        let wanted = try host.listing(of: "ip t")
        for contents in failing {
          #expect(throws: HostNetworkError.self) { try keep(contents, with: keeper, in: host) }
          #expect(try openPorts(from: peer) == "999")
          try keep(old, with: keeper, in: host)
        }
        #expect(try host.listing(of: "ip t") == wanted)
      }
    }
  }
}
