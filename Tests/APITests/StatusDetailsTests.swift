// SPDX-License-Identifier: Apache-2.0

import APICore
import Forwarding
import ForwardingAPI
import Foundation
import Inet
import MeshAPI
import StatusAPI
import Testing

/// `weft status --verbose` on a terminal.
@Suite struct StatusDetailsTests {
  private func drops(_ counts: [DropReason: UInt64]) -> [DropReport] {
    DropReason.allCases.map {
      DropReport(reason: $0.identifier, sentence: $0.sentence, frames: counts[$0] ?? 0)
    }
  }

  private func peer(_ number: UInt64, _ kind: PathReport.Kind) -> PeerPathReport {
    PeerPathReport(
      peer: PeerReference(name: PeerName(bits: number), nickname: "host\(number)"),
      path: PathReport(kind: kind, mtu: 1414))
  }

  private var healthy: StatusReport {
    var status = Samples.status
    var neighbour = peer(2, .direct)
    neighbour.address = "192.0.2.2:6783"
    neighbour.receivedBytes = 3 << 20
    neighbour.sentBytes = 1536
    status.mesh = MeshSummaryReport(
      peer: peer(1, .direct).peer, port: 6783, encrypted: true, discovery: true, peers: 2,
      connections: ["established": 1], terminations: 0, refusals: [:])
    status.mesh?.paths = [neighbour]
    status.problems = []
    status.losses = ResourceLossReport()
    status.macs.refused = 0
    status.drops = drops([.nobodyToFloodTo: 6, .linkLocal: 2])
    return status
  }

  private func squeezed(_ status: StatusReport) -> String {
    TextReport.details(status).replacing(/[ ]+/, with: " ")
  }

  @Test func aHealthyHostShowsItsPeersAndNothingAlarming() {
    let text = squeezed(healthy)
    #expect(
      text.contains(
        "Peers\n HOST ADDRESS RECEIVED SENT PATH\n"
          + " host2 192.0.2.2:6783 3.0 MiB 1.5 KiB direct, MTU 1414\n"), "\(text)")
    for word in ["BREATH", "punt", "Balanced", "Lost", "Drops", "dropped", "refused", "bug"] {
      #expect(!text.contains(word), "\(word) in \(text)")
    }
    #expect(TextReport.text(healthy).contains("nobodyToFloodTo"), "a pipe gets all counters")
  }

  @Test func peersWithoutCountersAreExplainedAndTheWorstComeFirst() {
    var status = healthy
    status.mesh?.paths? += [peer(3, .direct), peer(4, .unreachable)]
    let text = squeezed(status)
    #expect(text.contains("PATH\n host4 - - - no path"), "\(text)")
    #expect(text.contains("host3 - - - direct, MTU 1414\n Bytes are counted only for encrypted"))
  }

  @Test func faultsAppearOnceTheyHaveOccurred() {
    var status = healthy
    status.drops = drops([.transmitRingFull: 5, .policyRefused: 7, .keyMissing: 2])
    status.drops.append(DropReport(reason: "ofALaterVersion", sentence: "its words", frames: 9))
    status.losses.attachments = 3
    status.frames = FrameAccountingReport(received: 1)
    let text = squeezed(status)
    for part in [
      "Drops\n FRAMES REASON WHY\n 5 transmitRingFull the receiver", "9 ofALaterVersion its words",
      "Refused by your rules\n FRAMES REASON WHY\n 7 policyRefused",
      "keeps growing\n FRAMES REASON WHY\n 2 keyMissing", "vanished without a detach: 3",
      "weft bugreport",
    ] {
      #expect(text.contains(part), "\(part) in \(text)")
    }
  }

  @Test func theTablesOfReasonsNameOnlyReasonsThatExist() {
    let named = DropClass.reasons.values.joined() + Array(DropReport.plainSentences.keys)
    #expect(Set(named).subtracting(DropReason.allCases.map(\.identifier)) == [])
  }
}
