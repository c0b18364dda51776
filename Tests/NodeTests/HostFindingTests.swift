// SPDX-License-Identifier: Apache-2.0

import Config
import Inet
import Reports
import TestSupport
import Testing

@testable import HostNetwork
@testable import Node

/// What `weft doctor` makes of hosts that tests cannot have; `Tests/Clients/launch` has real ones.
@Suite struct HostFindingTests {
  private func complaints(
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

  /// Rules of the chain `in`, and of the chain `more`.
  private func filter(
    _ policy: String, _ rules: [String], more: [String] = []
  ) throws -> Ruleset {
    let table = #""family":"inet","table":"wall""#
    var entries = [#"{"chain":{\#(table),"name":"in","hook":"input","policy":"\#(policy)"}}"#]
    for (chain, rules) in [("in", rules), ("more", more)] {
      entries += rules.map { #"{"rule":{\#(table),"chain":"\#(chain)","expr":[\#($0)]}}"# }
    }
    let listing = #"{"nftables":[\#(entries.joined(separator: ","))]}"#
    return try Ruleset(extensions: { _ in [:] }, list: { _ in listing })
  }

  @Test func eachCheckHasAHostThatFailsIt() throws {
    let peer = UnderlayAddress(bits: 0xC000_0202)
    let narrow = SocketRoute(interface: "eth0", sourceAddress: peer, mtu: 1400)
    let hosts: [([String], (inout HostFacts) throws -> Void)] = [
      ([], { $0.isReversePathStrict = true }),
      // RHEL 9 has features of Linux 6.6 under this number.
      (
        [],
        {
          ($0.release, $0.takesFramesInPieces) = ("5.14.0", true)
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
      (["note clock"], { $0.isClockKept = false }),
      (["problem clock"], { $0.wallClock = 60 }),
      (["problem limits"], { $0.tables = [("neighbours", 1000, 1024, "gc_thresh3")] }),
    ]
    for (expected, change) in hosts { #expect(try complaints(change) == expected) }
  }

  @Test(arguments: ["bridge", "bond", "vlan", "wireguard"])
  func fastPathTakesInterfacesOnTopOfOthers(kind: String) throws {
    let found = try complaints(datapath: "automatic") { $0.interface?.kind = kind }
    #expect(found == (kind == "wireguard" ? ["note interface"] : []))
  }

  @Test func portIsCalledClosedOnlyIfNoRuleCanOpenIt() throws {
    func match(_ header: String, _ field: String, _ value: String) -> String {
      let left = #"{"payload":{"protocol":"\#(header)","field":"\#(field)"}}"#
      return #"{"match":{"op":"==","left":\#(left),"right":\#(value)}},"#
    }
    let (accept, drop) = (#"{"accept":null}"#, #"{"drop":null}"#)
    let jump = #"{"jump":{"target":"more"}}"#
    let ours = match("tcp", "dport", #"{"set":[22,{"range":[6000,7000]}]}"#)
    let some = match("ip", "saddr", #""192.0.2.2""#)
    let cases: [(Ruleset, [Bool])] = try [
      (filter("drop", [match("udp", "dport", "6783") + accept]), [true]),
      (filter("drop", [some + ours + accept]), []),
      (filter("drop", [some + accept]), [false]),
      (filter("drop", [match("tcp", "dport", #""@open""#) + accept]), [false]),
      (filter("drop", [jump], more: [ours + accept]), []),
      (filter("drop", [jump], more: [#"{"return":null}"#, accept]), [true]),
      (filter("drop", [jump, ours + accept], more: [some + #"{"return":null}"#, drop]), []),
      (filter("accept", [ours + drop, accept]), [true]),
      (filter("accept", [some + drop, "", "7"]), []),
      (filter("accept", [jump], more: [jump, jump]), []),
    ]
    for (index, (filter, expected)) in cases.enumerated() {
      let found = filter.obstacles(to: FirstPacket(.input, by: "eth0", isUDP: false, port: 6783))
      #expect(found.map(\.isCertain) == expected, "case \(index)")
    }
  }
}
