// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inet
import Testing

@testable import HostNetwork

extension KernelTests {
  @Suite struct TableChangeTests {
    private static func address(_ number: Int) -> IPv4Address {
      IPv4Address(bits: 0x0A20_0000 + UInt32(number))
    }

    /// Rules in which each feature comes and goes with the turn.
    private static func rules(turn: Int, count: Int) -> FirewallRules {
      var rules = FirewallRules()
      rules.exposures = [.init(IPv4Prefix(address(1), clamping: 12), masquerades: true)]
      rules.localPods = (0..<turn % 3).map { address(turn + $0) }
      if turn % 4 > 0 {
        rules.servers = FirewallRules.Servers()
        rules.servers?.all = [address(2), address(turn)]
      }
      rules.entrances = (turn..<turn + count).map { number in
        let transport: Entrance.Transport = [.tcp, .udp, .sctp][number % 3]
        let place: IPv4Address? = number % 4 == 0 ? nil : address(5000 + number)
        var one = Entrance(.init(place, port: UInt16(1000 + number), transport))
        let kind = number + turn
        for target in 0..<kind % 3 { one.targets[.init(address(9 + target), port: 80)] = 1 }
        (one.isOfKubernetes, one.isSilent) = (number % 7 > 0, kind % 2 == 0)
        if kind % 4 == 1 { one.localTargets = kind % 8 == 1 ? [:] : one.targets }
        if kind % 5 == 1 { one.affinity = .init(group: one.key, seconds: 60) }
        if kind % 11 == 1 { one.sources = [8, 16].map { IPv4Prefix(address(0), clamping: $0) } }
        return one
      }
      return rules
    }

    private func apply(_ change: TableChange, in host: TestNamespace) throws {
      try host.run { () throws(HostNetworkError) in
        for commands in change.transactions { try Netfilter.run(commands) }
      }
    }

    /// Its chains and sets, each as nft(8) lists it.
    private func listing(_ host: TestNamespace) throws -> Set<[String]> {
      let parts = try host.execute("nft list table ip weft").components(separatedBy: "\n\t}\n")
      return Set(
        parts.map { part in
          let words = part.replacing("table ip weft {", with: "")
            .split { $0.isWhitespace || $0 == "," }.map(String.init)
          return words.first == "chain" ? words : words.sorted()
        })
    }

    @Test func changedTableIsLikeOneThatIsWrittenAnew() throws {
      try withNamespaces { made in
        let (changed, fresh) = (made[0], made[1])
        var old = Self.rules(turn: 0, count: 0)
        try apply(TableChange(replacingBy: old), in: changed)
        for turn in 1...8 {
          let new = Self.rules(turn: turn, count: turn == 8 ? 0 : 24)
          let found = try changed.run { () throws(HostNetworkError) in try TableSurvey() }
          #expect(found.entryCount == old.entryCount)
          let change = turn % 3 == 0 ? TableChange(from: found, to: new) : .init(from: old, to: new)
          try apply(change, in: changed)
          try apply(TableChange(replacingBy: new), in: fresh)
          #expect(try listing(changed).symmetricDifference(listing(fresh)) == [], "\(turn)")
          old = new
        }
      }
    }

    @Test func changeNamesOneEntranceAndClientsOutlastANewDaemon() throws {
      try withNamespaces(1) { made in
        let (host, old) = (made[0], Self.rules(turn: 1, count: 1000))
        let first = TableChange(from: Self.rules(turn: 1, count: 0), to: old)
        #expect(first.transactions.count > 1)
        try apply(TableChange(replacingBy: Self.rules(turn: 1, count: 0)), in: host)
        try apply(first, in: host)
        let set = try #require(old.entrances.flatMap(\.clientSets).first)
        try host.execute("nft add element ip weft \(set) '{ 192.0.2.9 }'")
        var new = old
        new.entrances[2].targets[.init(Self.address(99), port: 80)] = 1
        let change = TableChange(from: old, to: new)
        #expect(change.transactions.joined().split(separator: "\n").count < 12)
        try apply(change, in: host)
        let found = try host.run { () throws(HostNetworkError) in try TableSurvey() }
        try apply(TableChange(from: found, to: new), in: host)
        #expect(try host.execute("nft list set ip weft \(set)").contains("192.0.2.9"))
      }
    }
  }
}
