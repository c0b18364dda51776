// SPDX-License-Identifier: Apache-2.0

import Flows
import Inet
import Testing

@Suite struct FlowMergerTests {
  private let clientHost = PeerName(bits: 1)
  private let serverHost = PeerName(bits: 2)

  private func record(
    on host: PeerName, id: String = "a", _ change: (inout FlowReport) -> Void = { _ in }
  ) -> FlowReport {
    var flow = FlowReport(
      "tcp", from: .init(address: IPv4Address(bits: 1)), to: .init(address: IPv4Address(bits: 2)),
      port: 80)
    (flow.client.local, flow.server.local) = (host == clientHost, host == serverHost)
    (flow.id, flow.ended) = ("\(id)\(host.bits)", false)
    change(&flow)
    return flow
  }

  @Test(arguments: 0...3) func aConnectionIsNewsOnceAndEndsOnce(lag: Int) {
    var (merger, updates) = (FlowMerger(), [FlowMerger.Update]())
    for hasEnded in [false, true] {
      merger.add(record(on: serverHost) { $0.ended = hasEnded }, from: serverHost)
      for _ in 0..<lag { updates += merger.takeUpdates() }
      merger.add(record(on: clientHost) { $0.ended = hasEnded }, from: clientHost)
      for _ in 0..<3 { updates += merger.takeUpdates() }
    }
    #expect(updates.map(\.isNews) == [true, false])
    #expect(updates.map(\.flow.ended) == [false, true])
    #expect(Set(updates.map(\.flow.id)).count == 1)
  }

  @Test func theServersRefusalGetsTheClientsService() {
    let service = FlowReport.Service(name: "db", at: SocketAddress(IPv4Address(bits: 9), port: 1))
    var merger = FlowMerger()
    merger.add(record(on: clientHost) { $0.service = service }, from: clientHost)
    #expect(merger.takeUpdates().isEmpty)
    merger.add(record(on: serverHost) { $0.verdict = .refused }, from: serverHost)
    let flows = merger.takeUpdates().map(\.flow)
    #expect(flows.map(\.verdict) == [.refused] && flows.map(\.service) == [service])
  }

  @Test func connectionsWithTheSameTupleStayApart() {
    var merger = FlowMerger()
    for host in [clientHost, serverHost] {
      for id in ["a", "b", "c"] { merger.add(record(on: host, id: id), from: host) }
    }
    #expect(merger.takeUpdates(isLast: true).count == 3)
  }

  @Test func aSummaryCountsEachOutcomeOnce() {
    let rows = FlowMerger.summary(of: [
      [
        record(on: clientHost) { $0.connections = 8 },
        record(on: clientHost) {
          ($0.connections, $0.state, $0.refusedElsewhere) = (3, .unanswered, true)
        },
        record(on: clientHost) {
          ($0.connections, $0.state, $0.verdict) = (2, .unanswered, .refused)
        },
      ],
      [
        record(on: serverHost) { $0.connections = 9 },
        record(on: serverHost) {
          ($0.connections, $0.state, $0.verdict) = (3, .unanswered, .refused)
        },
      ],
    ])
    #expect(rows.map(\.connections) == [9, 3, 2])
    #expect(rows.map(\.verdict) == [.forwarded, .refused, .refused])
    #expect(rows[0].client.local && rows[0].server.local)
  }
}
