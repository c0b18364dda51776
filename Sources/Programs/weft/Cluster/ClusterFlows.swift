// SPDX-License-Identifier: Apache-2.0

import APICore
import Flows
import Glibc
import Queries

/// The recorded flows of several hosts, with each connection once.
struct ClusterFlows {
  private let answer: ClusterAnswer<FlowQueryResponse>
  /// Whether every queried host answered.
  let isComplete: Bool

  /// Starts recording, fetches the flows and names the missing hosts. `hosts` is nil for all hosts.
  init(
    _ request: APIRequest<FormParameters, FlowQueryResponse>, _ query: FormParameters,
    hosts: [String]?, daemon: DaemonSocketOptions
  ) throws {
    let start: ClusterAnswer<FlowQueryResponse> = try daemon.ask(
      API.startRecording, (), hosts: hosts)
    start.warnOfMissingHosts()
    let fresh: [String] = start.hosts.filter { $0.response?.recordingSeconds == 0 }.map(\.title)
    if let first: String = fresh.first {
      let names: String = fresh.count == 1 ? first : "\(fresh.count) hosts"
      StandardError.write(
        "weft: flow recording has just started on \(names); earlier connections are not shown")
      sleep(2)
    }
    answer = try daemon.ask(request, query, hosts: start.respondents)
    answer.warnOfMissingHosts()
    isComplete = start.isComplete && answer.isComplete
    FlowsCommand.warn(
      missing: answer.hosts.compactMap(\.response).reduce(0) { $0 &+ $1.lost &+ $1.missed })
    for host in answer.hosts {
      if let page = host.response { FlowsCommand.warn(of: page, from: host.title) }
    }
  }

  /// The result of `API.summarizeFlows`, by descending connection count.
  var summary: [FlowReport] { FlowMerger.summary(of: answer.hosts.compactMap(\.response?.flows)) }

  /// The result of `API.listFlows`, oldest first.
  var connections: [FlowReport] {
    var merger = FlowMerger()
    for host in answer.hosts {
      for flow in host.response?.flows ?? [] { merger.add(flow, from: host.name) }
    }
    return merger.takeUpdates(isLast: true).map(\.flow)
  }
}
