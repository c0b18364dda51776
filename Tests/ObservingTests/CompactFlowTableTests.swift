// SPDX-License-Identifier: Apache-2.0

import Flows
import Inet
import Testing

@testable import Observing

struct CompactFlowTableTests {
  private func flow(from client: UInt32, port: UInt16, _ verdict: FlowReport.Verdict) -> FlowReport
  {
    var source = FlowReport.Endpoint(address: IPv4Address(bits: client))
    source.labels = ["app": "web"]
    var flow = FlowReport("tcp", from: source, to: .init(address: IPv4Address(bits: 9)), port: port)
    (flow.verdict, flow.connections) = (verdict, 2)
    return flow
  }

  @Test func labelsEndpointsAndOutcomesAreListedOnce() {
    var summary = FlowQueryResponse()
    summary.flows = [flow(from: 1, port: 80, .forwarded), flow(from: 2, port: 80, .forwarded)]
    let table = CompactFlowTable(summary)
    #expect(table.labels == [["app", "web"]])
    #expect(table.endpoints.map(\.labels) == [[0], [], [0]])
    #expect(table.rows.map { [$0.client, $0.server, $0.outcome] } == [[0, 1, 0], [2, 1, 0]])
  }

  @Test func aFullTableKeepsARareRefusalAndCountsWhatItOmits() {
    var summary = FlowQueryResponse()
    summary.flows = (1...50).map { flow(from: 1, port: $0, .refused) }
    summary.flows += (1...50).map { flow(from: 2, port: $0, .forwarded) }
    summary.flows.append(flow(from: 2, port: 5432, .refused))
    summary.lost = 5
    let table = CompactFlowTable(summary, rowCountMax: 11)
    #expect(table.rows.count == 11)
    #expect(table.outcomes.contains { $0.port == 5432 })
    #expect(table.missing == 185)
  }
}
