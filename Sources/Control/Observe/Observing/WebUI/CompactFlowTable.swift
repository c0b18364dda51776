// SPDX-License-Identifier: Apache-2.0

import Flows

/// A flow summary that has each label, endpoint and outcome once, and refers to them by index.
struct CompactFlowTable: Encodable {
  struct Endpoint: Encodable {
    /// The endpoint without its labels.
    let identity: FlowReport.Endpoint
    /// Indices into `CompactFlowTable.labels`.
    let labels: [Int]
  }

  struct Outcome: Encodable, Hashable {
    let transport: String
    let port: UInt16?
    let service: FlowReport.Service?
    let verdict: FlowReport.Verdict
    let state: FlowReport.State
    let rule: String?
    let refusedElsewhere: Bool?
    let dropReason: String?

    init(_ flow: FlowReport) {
      (transport, port, service) = (flow.transport, flow.serverPort, flow.service)
      (verdict, state, rule) = (flow.verdict, flow.state, flow.rule)
      (refusedElsewhere, dropReason) = (flow.refusedElsewhere, flow.dropReason)
    }
  }

  /// Encoded as `[client, server, outcome, connections, bytes sent, bytes received, time]`.
  struct Row: Encodable {
    /// An index into `endpoints`.
    let client: Int
    /// An index into `endpoints`.
    let server: Int
    /// An index into `outcomes`.
    let outcome: Int
    let flow: FlowReport

    func encode(to encoder: any Encoder) throws {
      var values: any UnkeyedEncodingContainer = encoder.unkeyedContainer()
      try values.encode(contentsOf: [client, server, outcome])
      try values.encode(contentsOf: [flow.connections ?? 1, flow.sent.bytes, flow.received.bytes])
      try values.encode(flow.time)
    }
  }

  /// The distinct labels, each as `[key, value]`.
  let labels: [[String]]
  let endpoints: [Endpoint]
  let outcomes: [Outcome]
  let rows: [Row]
  /// How long flow recording has been on; nil if it is off.
  let recordingSeconds: UInt64?
  /// The number of connections that are in no row.
  let missing: UInt64

  init(_ summary: FlowQueryResponse, rowCountMax: Int = 4096) {
    let flows: [FlowReport] =
      summary.flows.count > rowCountMax ? Self.interleaved(summary.flows) : summary.flows
    var ends = InternTable<FlowReport.Endpoint>()
    var kinds = InternTable<Outcome>()
    var pairs = InternTable<[String]>()
    rows = flows.prefix(rowCountMax).map {
      Row(
        client: ends.index(of: $0.client), server: ends.index(of: $0.server),
        outcome: kinds.index(of: Outcome($0)), flow: $0)
    }
    endpoints = ends.values.map { end in
      var identity: FlowReport.Endpoint = end
      let own: [String: String] = identity.labels.take() ?? [:]
      return Endpoint(identity: identity, labels: own.map { pairs.index(of: [$0.key, $0.value]) })
    }
    (labels, outcomes, recordingSeconds) = (pairs.values, kinds.values, summary.recordingSeconds)
    missing = flows.dropFirst(rowCountMax).reduce(summary.lost &+ summary.missed) {
      $0 &+ ($1.connections ?? 1)
    }
  }

  /// Lets each verdict of each client take turns, so that neither a port scan nor busy connections
  /// displace a rare refusal.
  private static func interleaved(_ flows: [FlowReport]) -> [FlowReport] {
    var counts: [String: [FlowReport.Verdict: Int]] = [:]
    let turns: [Int] = flows.map {
      let turn: Int = counts[$0.client.title]?[$0.verdict] ?? 0
      counts[$0.client.title, default: [:]][$0.verdict] = turn + 1
      return turn
    }
    return flows.indices.sorted { turns[$0] < turns[$1] }.map { flows[$0] }
  }
}

private struct InternTable<Value: Hashable> {
  private(set) var values: [Value] = []
  private var indices: [Value: Int] = [:]

  mutating func index(of value: Value) -> Int {
    if let known: Int = indices[value] { return known }
    indices[value] = values.count
    values.append(value)
    return values.count - 1
  }
}
