// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import CLaboratory
import Inet
import Testing

@testable import pktbench

/// Traffic tester tests that need no port; `Tests/Clients/tester` covers the rest.
@Suite struct TesterTests {
  @Test func aPortsDropsExplainNoMoreThanIsMissing() {
    var tally = tester_tally()
    (tally.frames, tally.damaged, tally.port_drops) = (80, 3, 5)
    let leg = RunFrameCounts.DirectionCounts(sent: 100, unsent: 2, tally)
    #expect([leg.damaged, leg.droppedBySender, leg.droppedByReceiver, leg.lost] == [3, 2, 5, 10])
    tally.port_drops = .max
    let flooded = RunFrameCounts.DirectionCounts(sent: 100, unsent: 2, tally)
    #expect([flooded.droppedByReceiver, flooded.lost] == [15, 0])
  }

  @Test func moreFramesThanWereSentMakeARunVoid() {
    var tally = tester_tally()
    tally.frames = 101
    var account = RunFrameCounts(peer: "b", frames: 100, bytes: 6400, seconds: 1)
    account.forth = .init(sent: 100, unsent: 0, tally)
    account.checkSums()
    #expect(account.text(verb: "sent to").contains("VOID: 101 frames have arrived"))
  }

  @Test(arguments: [
    ("192.0.2.1", "192.0.2.1"), ("::ffff:192.0.2.1", "192.0.2.1"), ("::1", "0:0:0:0:0:0:0:1"),
    ("fe80::A:b%eth0", "fe80:0:0:0:0:0:a:b"), ("2001:db8::", "2001:db8:0:0:0:0:0:0"),
    ("1:2:3:4:5:6:7:8", "1:2:3:4:5:6:7:8"), ("1::2::3", nil), ("1:2", nil), ("", nil), ("::g", nil),
  ])
  func addressesOfSessionsAreRead(text: String, expected: String?) {
    #expect(LoginSession.Address(text[...])?.description == expected)
  }

  @Test func connectionsOfSSHAndOfAncestorsAreSessions() {
    let rest = "00000000:00000000 00:00000000 00000000 0 0"
    let (mapped, six) = ("0000000000000000FFFF0000", "B80D01200000000000000000")
    let table = """
        sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt uid timeout inode
         0: 00000000:0016 00000000:0000 0A \(rest) 11
         1: 010200C0:0016 020200C0:9000 01 \(rest) 12
         2: 010200C0:0050 030200C0:9000 01 \(rest) 13
         3: \(mapped)010200C0:0017 \(mapped)040200C0:9000 01 \(rest) 14
         4: \(six)01000000:0016 \(six)05000000:9000 01 \(rest) 15
      """
    #expect(
      LoginSession.established(in: table, owned: ["14"]).map { "\($0.remote)" }
        == ["192.0.2.2", "192.0.2.4", "2001:db8:0:0:0:0:0:5"])
  }

  @Test(arguments: [
    "", "x --attach", "x --socket s", "x --size 59", "x --size 64 --imix", "x --rate 0",
    "x --rate nan", "x --flows 2M", "x --pcap p --flows 2", "x --to 224.0.0.1",
    "x --to-mac ff:ff:ff:ff:ff:ff", "x --search --one-way", "x --html h", "x --seconds inf",
    "--attach --address 10.32.0.5", "--dpdk nonsense",
  ])
  func whatCannotBeSentIsRefused(line: String) {
    #expect(throws: (any Error).self) {
      try SendCommand.parse(line.split(separator: " ").map { String($0) })
    }
  }

  @Test func numbersMayHaveAPrefixOfSI() throws {
    let command = try SendCommand.parse(["x", "--rate", "1.5M", "--flows", "10k", "--count", "7"])
    #expect([command.rate, command.flows, command.count].map(\.?.value) == [1.5e6, 1e4, 7])
  }
}
