// SPDX-License-Identifier: Apache-2.0

import Config
import HostAPI
import Inet
import Nftables
import TestSupport
import Testing

@testable import HostNetwork
@testable import Node

/// `weft doctor` findings for synthetic hosts. `Tests/Clients/launch` covers real ones.
@Suite struct HostFindingTests {
  private func diagnostics(
    datapath: String = "engine", _ change: (inout HostFacts) throws -> Void
  ) throws -> [String] {
    let text = "datapath = '\(datapath)'\n[mesh]"
    var facts = HostFacts(configuration: try .parse(text: text, file: "weft.toml"))
    facts.release = "6.1.0-59-amd64"
    facts.wallClock = 1_800_000_000
    facts.interface = HostFacts.Interface(name: "eth0")
    facts.filter = try filter("accept", [])
    try change(&facts)
    let found = facts.findings.filter { $0.level != .ok }
    #expect(found.allSatisfy { !$0.advice.isEmpty })
    return found.map { "\($0.level) \($0.check.rawValue)" }
  }

  /// Builds a ruleset with the input base chain `in` and the regular chain `more`.
  private func filter(
    _ policy: String, _ rules: [NFTRule], more: [NFTRule] = []
  ) throws -> ThirdPartyRuleset {
    let base = NFTChain.Kind.filter(.input, priority: 0, dropsByDefault: policy == "drop")
    let contents = NFTContents(
      chains: [NFTChain("in", base, rules: rules), NFTChain("more", rules: more)])
    let chains = NFTUpdate(from: NFTContents(), to: contents).transactions[0]
    let batch = try NFTBatch([.addTable] + chains, in: NFTTable(.inet, "wall"))
    return try ThirdPartyRuleset(messages: NetlinkReply.parse(batch.bytes, call: "test"))
  }

  @Test func eachCheckHasAHostThatFailsIt() throws {
    let peer = UnderlayAddress(bits: 0xC000_0202)
    let narrow = SocketRoute(interface: "eth0", sourceAddress: peer, mtu: 1400)
    let hosts: [([String], (inout HostFacts) throws -> Void)] = [
      ([], { $0.isReversePathStrict = true }),
      // RHEL 9 backports Linux 6.6 features to 5.14.
      (
        [],
        {
          ($0.release, $0.supportsMultiBuffer) = ("5.14.0", true)
          $0.interface?.mtu = 9000
        }
      ),
      (["note kernel"], { $0.interface?.mtu = 9000 }),
      (["note interface"], { $0.interface?.kind = "bond" }),
      (["note queues"], { $0.interface?.receiveQueues = 4 }),
      (["note offloads"], { $0.interface?.driver = "virtio_net" }),
      (["note mtu"], { $0.routes = [(peer, narrow)] }),
      (["note mtu"], { $0.routes = [(peer, nil)] }),
      (["note firewall"], { $0.filter = nil }),
      (
        ["problem firewall", "note firewall", "note firewall"],
        { $0.filter = try filter("drop", []) }
      ),
      (["note rp_filter"], { ($0.isReversePathStrict, $0.uplinkCount) = (true, 2) }),
      (["note clock"], { $0.isClockSynchronised = false }),
      (["problem clock"], { $0.wallClock = 60 }),
      (["problem limits"], { $0.tables = [("neighbours", 1000, 1024, "gc_thresh3")] }),
    ]
    for (expected, change) in hosts { #expect(try diagnostics(change) == expected) }
  }

  @Test(arguments: ["bridge", "bond", "vlan", "wireguard"])
  func fastPathTakesInterfacesOnTopOfOthers(kind: String) throws {
    let found = try diagnostics(datapath: "automatic") { $0.interface?.kind = kind }
    #expect(found == (kind == "wireguard" ? ["note interface"] : []))
  }

  @Test func portIsCalledClosedOnlyIfNoRuleCanOpenIt() throws {
    let (accept, drop, jump) = (NFTRule(.accept), NFTRule(.drop), NFTRule(.jump("more")))
    let (tcp, udp) = (NFTRule(.match(.transport, .tcp)), NFTRule(.match(.transport, .udp)))
    let ours = tcp.then(.matchAny(.destinationPort, [.port(22), .ports(6000...7000)]))
    let some = NFTRule(.ipVersion(.ip), .match(.source, .address(IPv4Address(bits: 0xC000_0202))))
    let cases: [(ThirdPartyRuleset, [Bool])] = try [
      (filter("drop", [udp.then(.match(.destinationPort, .port(6783)), .accept)]), [true]),
      (filter("drop", [some.then(all: ours).then(.accept)]), []),
      (filter("drop", [some.then(.accept)]), [false]),
      (filter("drop", [tcp.then(.lookup([.destinationPort], in: "open"), .accept)]), [false]),
      (filter("drop", [jump], more: [ours.then(.accept)]), []),
      (filter("drop", [jump], more: [NFTRule(.return), accept]), [true]),
      (filter("drop", [jump, ours.then(.accept)], more: [some.then(.return), drop]), []),
      (filter("accept", [ours.then(.drop), accept]), [true]),
      (filter("accept", [some.then(.drop), NFTRule(), NFTRule(.masquerade)]), []),
      (filter("accept", [jump], more: [jump, jump]), []),
    ]
    for (index, (filter, expected)) in cases.enumerated() {
      let found = filter.blockers(to: SimulatedPacket(.input, by: "eth0", isUDP: false, port: 6783))
      #expect(found.map(\.isCertain) == expected, "case \(index)")
    }
  }
}
