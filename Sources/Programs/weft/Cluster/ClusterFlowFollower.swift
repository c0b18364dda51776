// SPDX-License-Identifier: Apache-2.0

import APICore
import Flows
import Glibc
import Inet
import Queries

/// Polls several hosts for new flow records.
struct ClusterFlowFollower {
  private static let pauseMicroseconds: UInt32 = 300_000
  /// How often recording is renewed and new or missing hosts are tried.
  private static let renewalInterval: Duration = .seconds(3)

  private let daemon: DaemonSocketOptions
  /// The peer names of the hosts to follow; nil for all, including hosts that join later.
  private let selection: [String]?
  private let query: FormParameters
  /// Each host's latest response, for its cursor and loss count.
  private var positions: [PeerName: FlowQueryResponse] = [:]
  private var unresponsive: Set<PeerName> = []
  /// The hosts whose current warning has been printed.
  private var warned: Set<PeerName> = []
  private var recordingRenewedAt: ContinuousClock.Instant = .now
  private var merger = FlowMerger()

  /// Starts recording. `hosts` is nil for all hosts, including those that join later.
  init(_ query: FormParameters, hosts: [String]?, daemon: DaemonSocketOptions) throws {
    self.daemon = daemon
    self.query = FormParameters(query.pairs + [("wait", "false")])
    let start: ClusterAnswer<FlowQueryResponse> = try daemon.ask(
      API.startRecording, (), hosts: hosts)
    selection = hosts == nil ? nil : start.respondents
    track(start)
    for host in start.hosts { positions[host.name] = host.response }
    guard !positions.isEmpty else { throw HostSelection.incomplete }
  }

  /// Returns the connections that changed in the next round.
  mutating func next() throws -> [FlowMerger.Update] {
    usleep(Self.pauseMicroseconds)
    if .now > recordingRenewedAt + Self.renewalInterval { try renew() }
    let active: [PeerName: FlowQueryResponse] = positions.filter { !unresponsive.contains($0.key) }
    var poll = try ClusterQuery(API.listFlows, query, hosts: active.keys.map { "\($0)" })
    poll.after = Dictionary(uniqueKeysWithValues: active.map { ("\($0.key)", $0.value.next) })
    let answer: ClusterAnswer<FlowQueryResponse> = try daemon.ask(poll)
    track(answer)
    for host in answer.hosts {
      guard var page: FlowQueryResponse = host.response else { continue }
      let lostBefore: UInt64 = min(page.lost, positions[host.name]?.lost ?? 0)
      FlowsCommand.warn(missing: page.missed &+ (page.lost - lostBefore))
      if page.warning == nil {
        warned.remove(host.name)
      } else if warned.insert(host.name).inserted {
        FlowsCommand.warn(of: page, from: host.title)
      }
      for flow in page.flows { merger.add(flow, from: host.name) }
      page.flows = []
      // A restarted daemon does not record yet, and numbers its records from the beginning.
      positions[host.name] = page.recordingSeconds == nil ? nil : page
    }
    return merger.takeUpdates()
  }

  private mutating func renew() throws {
    var start = try ClusterQuery(API.startRecording, (), hosts: selection)
    start.skipsSilentHosts = true
    let answer: ClusterAnswer<FlowQueryResponse> = try daemon.ask(start)
    track(answer)
    for host in answer.hosts {
      guard let page = host.response, positions[host.name]?.next ?? .max > page.next else {
        continue
      }
      positions[host.name] = page
    }
    recordingRenewedAt = .now
  }

  /// Reports the hosts that have stopped or resumed answering.
  private mutating func track(_ answer: ClusterAnswer<FlowQueryResponse>) {
    ClusterAnswer(answer.hosts.filter { !unresponsive.contains($0.name) }).warnOfMissingHosts()
    for host in answer.hosts {
      if host.failure != nil {
        unresponsive.insert(host.name)
      } else if unresponsive.remove(host.name) != nil {
        StandardError.write("weft: \(host.title) answers again")
      }
    }
  }
}
