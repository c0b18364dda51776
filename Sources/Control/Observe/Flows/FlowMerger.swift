// SPDX-License-Identifier: Apache-2.0

package import Inet

/// Combines the flow records of several hosts, so that each connection appears once.
///
/// Both ends record a connection. Only the client's host knows the service, and only the server's
/// host sees an ingress refusal, so a record waits one round for its counterpart.
package struct FlowMerger {
  /// A merged record.
  package struct Update {
    package let flow: FlowReport
    /// False if the connection was reported before with the same outcome.
    package let isNews: Bool
  }

  private struct Connection {
    /// The latest record of each host, in order of first arrival.
    var records: [(host: PeerName, flow: FlowReport)] = []
    /// The merged record that was last returned; nil before the first.
    var reported: FlowReport?
    /// The number of `takeUpdates` calls before the first record arrived.
    var firstRound: Int
    /// The number of `takeUpdates` calls before the latest record arrived.
    var lastRound: Int = 0

    var hasEnded: Bool { records.allSatisfy { $0.flow.ended == true } }
  }

  /// The maximum number of remembered tuples, and of connections with one tuple.
  static let countMax: (tuples: Int, perTuple: Int) = (32_768, 256)

  private var connections: [FlowTuple: [Connection]] = [:]
  private var changed: Set<FlowTuple> = []
  /// The number of `takeUpdates` calls so far.
  private var round: Int = 0

  package init() {}

  package mutating func add(_ flow: FlowReport, from host: PeerName) {
    let tuple = FlowTuple(flow)
    var known: [Connection] = connections.removeValue(forKey: tuple) ?? []
    // Tuples recur, for example with ping, so each host's connections are paired in order.
    let index: Int =
      known.lastIndex { $0.records.contains { $0.host == host && $0.flow.id == flow.id } }
      ?? known.firstIndex { !$0.records.contains { $0.host == host } && canPair($0) }
      ?? known.count
    if index == known.count { known.append(Connection(firstRound: round)) }
    if let own: Int = known[index].records.firstIndex(where: { $0.host == host }) {
      known[index].records[own].flow = flow
    } else {
      known[index].records.append((host, flow))
    }
    known[index].lastRound = round
    connections[tuple] = known
    changed.insert(tuple)
  }

  /// A connection that its client's host has stopped never reaches another host.
  private func canPair(_ connection: Connection) -> Bool {
    !connection.records.contains { $0.flow.client.local && $0.flow.verdict == .refused }
  }

  /// Ends a round and returns the changed connections, oldest first. With `isLast`, no record waits
  /// for its counterpart.
  package mutating func takeUpdates(isLast: Bool = false) -> [Update] {
    var (updates, held): ([Update], Set<FlowTuple>) = ([], [])
    for tuple in changed {
      var known: [Connection] = connections[tuple] ?? []
      for index in known.indices where known[index].lastRound >= round - 1 {
        if !isLast, known[index].records.count == 1, known[index].firstRound == round {
          held.insert(tuple)
        } else if let update: Update = Self.update(&known[index]) {
          updates.append(update)
        }
      }
      let excess: Int = max(0, known.count - Self.countMax.perTuple)
      connections[tuple] = known[..<excess].filter { $0.reported == nil } + known[excess...]
    }
    (changed, round) = (held, round + 1)
    if connections.count > Self.countMax.tuples { evict() }
    return updates.sorted { $0.flow.time < $1.flow.time }
  }

  private static func update(_ connection: inout Connection) -> Update? {
    let flows: [FlowReport] = connection.records.map(\.flow)
    guard var flow: FlowReport = flows.max(by: { $0.rank < $1.rank }) else { return nil }
    for other in flows { flow.complete(from: other) }
    flow.id = flows.first?.id
    var isNews: Bool = true
    if let last: FlowReport = connection.reported {
      isNews =
        last.verdict != flow.verdict || last.state == .unanswered && flow.state != .unanswered
      guard isNews || last.ended != true && flow.ended == true else { return nil }
    }
    connection.reported = flow
    return Update(flow: flow, isNews: isNews)
  }

  /// Frees a quarter of the capacity: ended connections first, then the oldest.
  private mutating func evict() {
    let ranked: [(tuple: FlowTuple, rank: Int)] = connections.map { tuple, known in
      (tuple, (known.last?.lastRound ?? 0) + (known.allSatisfy(\.hasEnded) ? 0 : round))
    }
    for (tuple, _) in ranked.sorted(by: { $0.rank < $1.rank }).dropLast(
      Self.countMax.tuples * 3 / 4)
    where !changed.contains(tuple) {
      connections[tuple] = nil
    }
  }
}

extension FlowMerger {
  private struct SummaryKey: Hashable {
    let tuple: FlowTuple
    let state: FlowReport.State
    let isRefusedAtServer: Bool
  }

  /// Merges one summary per host. Each group of rows is taken from the host that knows most.
  package static func summary(of summaries: [[FlowReport]]) -> [FlowReport] {
    var groups: [SummaryKey: [[FlowReport]]] = [:]
    for rows in summaries {
      let own: [SummaryKey: [FlowReport]] = Dictionary(grouping: rows) { row in
        SummaryKey(
          tuple: FlowTuple(row), state: row.state,
          isRefusedAtServer: row.state == .unanswered
            && (row.refusedElsewhere == true || row.verdict == .refused && !row.client.local))
      }
      for (key, rows) in own { groups[key, default: []].append(rows) }
    }
    func rank(_ rows: [FlowReport]) -> (Int, Int, UInt64) {
      (
        rows.map(\.rank.verdict).max() ?? 0, rows.count { $0.service != nil },
        rows.reduce(0) { $0 &+ ($1.connections ?? 0) }
      )
    }
    var merged: [FlowReport] = []
    for views in groups.values {
      let ranked: [[FlowReport]] = views.sorted { rank($0) > rank($1) }
      for var row in ranked[0] {
        for other in ranked.dropFirst().joined() { row.complete(from: other) }
        merged.append(row)
      }
    }
    return merged.sorted { ($0.connections ?? 0, $0.time) > ($1.connections ?? 0, $1.time) }
  }
}

/// The fields that identify a connection on both of its hosts.
private struct FlowTuple: Hashable {
  let transport: String
  let clientAndServer: [SocketAddress]
  /// The client's and the server's IPv6 address; nil elements for IPv4.
  let ipv6: [IPv6Address?]

  init(_ flow: FlowReport) {
    (transport, ipv6) = (flow.transport, [flow.client.ipv6, flow.server.ipv6])
    clientAndServer = [
      SocketAddress(flow.client.address, port: flow.clientPort ?? 0),
      SocketAddress(flow.server.address, port: flow.serverPort ?? 0),
    ]
  }
}

extension FlowReport {
  /// Prefers the record of the host that stopped the connection, then that of the client's host.
  fileprivate var rank: (verdict: Int, side: Int) {
    (verdict == .refused || verdict == .dropped ? 1 : 0, client.local ? 1 : 0)
  }

  /// Adds what only the other host knows. An endpoint is then `local` if its host has reported.
  fileprivate mutating func complete(from other: FlowReport) {
    service = service ?? other.service
    for end in [\FlowReport.client, \.server] {
      let (own, theirs): (Endpoint, Endpoint) = (self[keyPath: end], other[keyPath: end])
      if theirs.local, !own.local, own.name ?? theirs.name == theirs.name {
        self[keyPath: end] = theirs
      }
    }
  }
}
