// SPDX-License-Identifier: Apache-2.0

import Inet
import Mesh
import Reports

extension MetricsText {
  /// States of a connection in Weave's words, in its order.
  private static let connectionStates: [ConnectionReport.State] = [
    .pending, .waiting, .connecting, .failed, .retrying, .suspended, .established,
  ]

  /// The mesh as a whole.
  mutating func write(_ mesh: MeshSummaryReport, _ connections: [ConnectionReport]) {
    gauge(
      "weave_connections", "Connections with other peers, by state, overlay and encryption.",
      Self.connectionStates.flatMap { Self.samples(of: $0, connections) })
    counter(
      "weave_connection_terminations_total", "Connections that ended.",
      [Sample(mesh.terminations)])
    gauge("weft_peers", "Peers that are known, this one too.", [Sample(UInt64(mesh.peers))])
    counter(
      "weft_sessions_refused_total", "Sessions that ended before they were connections, by why.",
      mesh.refusals.sorted { $0.key < $1.key }.map { Sample($0.value, [("reason", $0.key)]) })
  }

  /// What peers told each other.
  mutating func write(_ counts: MeshReport.Counts) {
    counter(
      "weft_gossip_messages_total", "Messages of gossip, once for each neighbour.",
      [
        Sample(counts.gossipReceived, [("direction", "received")]),
        Sample(counts.gossipSent, [("direction", "sent")]),
      ])
  }

  /// At least one for each state, so that a graph has no gaps.
  private static func samples(
    of state: ConnectionReport.State, _ connections: [ConnectionReport]
  ) -> [Sample] {
    let inState = connections.filter { $0.state == state }
    let groups = Dictionary(grouping: inState) { connection in
      [connection.overlay ?? "", connection.encrypted == true ? "yes" : ""]
    }
    return (groups.isEmpty ? [["", ""]: []] : groups).sorted {
      $0.key.lexicographicallyPrecedes($1.key)
    }.map { group, members in
      Sample(
        UInt64(members.count),
        [("state", state.rawValue), ("type", group[0]), ("encryption", group[1])])
    }
  }

  /// What is encrypted, by peer.
  mutating func writeSecurity(of connections: [ConnectionReport]) {
    let secured = connections.compactMap(Secured.init)
    gauge(
      "weft_connection_cipher_info", "How frames to and from the peer are encrypted.",
      secured.map { Sample(1 as UInt64, $0.labels([("suite", $0.security.suite)])) })
    gauge(
      "weft_connection_key_age_seconds", "Age of the key with which frames are sealed.",
      secured.map { Sample(UInt64(clamping: $0.security.keyAgeSeconds), $0.labels()) })
    counter(
      "weft_connection_sealed_packets_total", "Packets that were sealed for the peer.",
      secured.map { Sample($0.security.sealed, $0.labels()) })
    counter(
      "weft_connection_opened_packets_total", "Packets of the peer that were opened.",
      secured.map { Sample($0.security.opened, $0.labels()) })
    counter(
      "weft_connection_refused_packets_total", "Packets that were not opened, by why.",
      secured.flatMap { one in
        let refused = one.security.refused
        return [
          Sample(refused.notAuthentic, one.labels([("reason", "not_authentic")])),
          Sample(refused.replayed, one.labels([("reason", "replayed")])),
        ]
      })
  }
}

/// A connection of which frames are encrypted.
private struct Secured {
  let peer: PeerName
  let security: SecurityReport

  init?(_ connection: ConnectionReport) {
    guard let peer = connection.peer?.name, let security = connection.security else { return nil }
    self.peer = peer
    self.security = security
  }

  /// Whose it is, and what else is said.
  func labels(
    _ others: [(name: String, value: String)] = []
  ) -> [(name: String, value: String)] {
    [("peer", "\(peer)")] + others + [("protocol", security.packets.rawValue)]
  }
}

extension MetricsText {
  /// The addresses of the range, and who waits for one.
  mutating func write(_ allocation: AllocationReport) {
    gauge(
      "weft_addresses_range", "Addresses that all hosts together can give out.",
      [Sample(allocation.rangeCount)])
    gauge(
      "weft_addresses_active", "Addresses of the range that are in use on this host.",
      [Sample(UInt64(clamping: allocation.activeCount))])
    gauge(
      "weft_addresses_free", "Addresses that this host can give out without asking others.",
      [Sample(allocation.freeCount)])
    gauge(
      "weft_addresses_unreachable", "Addresses that belong to hosts that are not there.",
      [Sample(allocation.unreachableCount)])
    gauge(
      "weft_addresses_ring_parts", "Parts into which the range is divided among hosts.",
      [Sample(UInt64(allocation.parts.count))])
    let claims = allocation.waiting.count(where: \.isClaim)
    gauge(
      "weft_addresses_waiting", "Requests that wait, for a certain address or for any.",
      [
        Sample(UInt64(claims), [("for", "one")]),
        Sample(UInt64(allocation.waiting.count - claims), [("for", "any")]),
      ])
    gauge(
      "weave_ips", "Addresses of the range that are in use on this host.",
      [Sample(UInt64(clamping: allocation.activeCount), [("state", "local-used")])])
    gauge("weave_max_ips", "Addresses of the range.", [Sample(allocation.rangeCount)])
    gauge(
      "weave_ipam_unreachable_count", "Hosts that have addresses and are not there.",
      [Sample(UInt64(allocation.shares.count { !$0.isReachable }))])
    gauge(
      "weave_ipam_unreachable_percentage", "Their share of the range.",
      [Sample(100 * Double(allocation.unreachableCount) / Double(allocation.rangeCount))])
    gauge(
      "weave_ipam_pending_allocates", "Requests that wait for any address.",
      [Sample(UInt64(allocation.waiting.count - claims))])
    gauge(
      "weave_ipam_pending_claims", "Requests that wait for a certain address.",
      [Sample(UInt64(claims))])
  }
}

extension MetricsText {
  /// The names of containers, and what became of queries.
  mutating func write(_ names: NamesReport) {
    gauge(
      "weft_names", "Names of containers, by whether they are on this host.",
      [
        Sample(UInt64(clamping: names.ownCount), [("where", "here")]),
        Sample(UInt64(clamping: names.count - names.ownCount), [("where", "elsewhere")]),
      ])
    gauge(
      "weave_dns_entries", "Names of this host's containers.",
      [Sample(UInt64(clamping: names.ownCount))])
    counter(
      "weft_dns_queries_total", "Answered queries for names.",
      names.queries.answered.map {
        Sample($0.count, [("type", $0.type), ("result", $0.result), ("transport", $0.transport)])
      })
    counter(
      "weft_dns_drops_total", "Queries that got no answer, by why.",
      names.queries.dropped.map { Sample($0.count, [("reason", $0.reason)]) })
    let upstream = names.queries.upstream
    let counts: [(name: String, count: UInt64)] = [
      ("asked", upstream.asked), ("unanswered", upstream.unanswered),
      ("refused", upstream.refused), ("unrelated", upstream.unrelated),
      ("failures", upstream.failures), ("repeated", upstream.repeated),
    ]
    counter(
      "weft_dns_upstream_total", "What became of queries for other servers.",
      counts.map { Sample($0.count, [("what", $0.name)]) })
    if !upstream.latency.isEmpty {
      histogram(
        "weft_dns_upstream_seconds", "How long other servers took to answer.", upstream.latency,
        sum: upstream.latencySum)
    }
  }
}
