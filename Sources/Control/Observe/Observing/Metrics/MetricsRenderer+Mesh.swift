// SPDX-License-Identifier: Apache-2.0

import DNSAPI
import IPAMAPI
import Inet
import Mesh
import MeshAPI

extension MetricsRenderer {
  /// The connection states that Weave Net exports, in the same order.
  private static let connectionStates: [ConnectionReport.State] = [
    .pending, .waiting, .connecting, .failed, .retrying, .suspended, .established,
  ]

  mutating func write(_ mesh: MeshSummaryReport, _ connections: [ConnectionReport]) {
    gauge(
      "weave_connections", "Peer connections, by state, overlay and encryption.",
      Self.connectionStates.flatMap { Self.samples(of: $0, connections) })
    counter(
      "weave_connection_terminations_total", "Terminated peer connections.",
      [Sample(mesh.terminations)])
    gauge("weft_peers", "Known peers, including this host.", [Sample(UInt64(mesh.peers))])
    counter(
      "weft_sessions_refused_total", "Sessions that failed during the handshake, by reason.",
      mesh.refusals.sorted { $0.key < $1.key }.map { Sample($0.value, [("reason", $0.key)]) })
    counter(
      "weft_relayed_bytes_total", "Bytes of frames relayed between other hosts.",
      [Sample(mesh.relayedBytes ?? 0)])
    let limited: [LimitedHostReport] = mesh.membership?.limited ?? []
    gauge(
      "weft_limited_hosts", "Limited hosts that have joined.",
      [Sample(UInt64(limited.count { $0.name != nil }))])
    counter(
      "weft_limited_messages_refused_total",
      "Messages that limited hosts were not allowed to send.",
      [Sample(mesh.membership?.refusedMessages ?? 0)])
    gauge(
      "weft_ephemeral_hosts", "Ephemeral hosts that have joined and are not retired.",
      [Sample(UInt64(mesh.membership?.ephemeral ?? 0))])
    let expiries: [String: UInt64] = mesh.membership?.invitationSecondsLeft ?? [:]
    gauge(
      "weft_invitation_remaining_seconds", "Time until an open reusable invitation expires.",
      expiries.sorted { $0.key < $1.key }.map { Sample($0.value, [("id", $0.key)]) })
    let kinds = Dictionary(grouping: mesh.paths ?? [], by: \.path.kind.rawValue)
    gauge(
      "weft_peer_paths", "Other hosts, by how frames reach them.",
      kinds.sorted { $0.key < $1.key }.map { Sample(UInt64($1.count), [("path", $0)]) })
  }

  /// Writes the series that each peer has, for at most `countMax` peers.
  mutating func writePeers(
    _ all: [PeerPathReport], _ connections: [ConnectionReport], countMax: Int?
  ) {
    let ranked: [PeerPathReport] =
      all.filter { $0.path.kind != .direct } + all.filter { $0.path.kind == .direct }
    let omitted = Set<PeerName?>(ranked.dropFirst(countMax ?? ranked.count).map(\.peer.name))
    writePaths(all.filter { !omitted.contains($0.peer.name) })
    writeSecurity(of: connections.filter { !omitted.contains($0.peer?.name) })
  }

  private mutating func writePaths(_ paths: [PeerPathReport]) {
    gauge(
      "weft_peer_path_info", "How frames reach the peer.",
      paths.map {
        Sample(1 as UInt64, [("peer", "\($0.peer.name)"), ("path", $0.path.kind.rawValue)])
      })
    gauge(
      "weft_peer_path_round_trip_seconds", "Round-trip time of the path to the peer.",
      paths.compactMap { one in
        one.path.roundTripMilliseconds.map { Sample($0 / 1000, [("peer", "\(one.peer.name)")]) }
      })
    gauge(
      "weft_peer_path_loss_ratio", "Share of recent pings on the path that got no answer.",
      paths.compactMap { one in
        one.path.lossPercent.map { Sample($0 / 100, [("peer", "\(one.peer.name)")]) }
      })
  }

  mutating func write(_ counts: MeshReport.Counts) {
    counter(
      "weft_gossip_messages_total", "Gossip messages, counted once per neighbour.",
      [
        Sample(counts.gossipReceived, [("direction", "received")]),
        Sample(counts.gossipSent, [("direction", "sent")]),
      ])
    counter(
      "weft_tcp_fallback_bytes_total", "Bytes of datagrams carried over TCP, by outcome.",
      [
        Sample(counts.frameStreams.sentBytes, [("what", "sent")]),
        Sample(counts.frameStreams.receivedBytes, [("what", "received")]),
        Sample(counts.frameStreams.droppedBytes, [("what", "dropped")]),
        Sample(counts.frameStreams.congestionDroppedBytes, [("what", "congestion")]),
      ])
  }

  /// Returns at least one sample for the state, so that graphs have no gaps.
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

  private mutating func writeSecurity(of connections: [ConnectionReport]) {
    let secured = connections.compactMap(EncryptedPeerConnection.init)
    gauge(
      "weft_connection_cipher_info", "Cipher used for traffic to and from the peer.",
      secured.map { Sample(1 as UInt64, $0.labels([("suite", $0.security.suite)])) })
    gauge(
      "weft_connection_key_age_seconds", "Age of the current encryption key.",
      secured.map { Sample(UInt64(clamping: $0.security.keyAgeSeconds), $0.labels()) })
    counter(
      "weft_connection_sealed_packets_total", "Packets encrypted for the peer.",
      secured.map { Sample($0.security.sealed, $0.labels()) })
    counter(
      "weft_connection_opened_packets_total", "Packets decrypted from the peer.",
      secured.map { Sample($0.security.opened, $0.labels()) })
    counter(
      "weft_connection_refused_packets_total", "Encrypted packets rejected, by reason.",
      secured.flatMap { one in
        let refused = one.security.refused
        return [
          Sample(refused.notAuthentic, one.labels([("reason", "not_authentic")])),
          Sample(refused.replayed, one.labels([("reason", "replayed")])),
        ]
      })
  }
}

/// A peer connection with an encrypted data path.
private struct EncryptedPeerConnection {
  let peer: PeerName
  let security: EncryptionReport

  init?(_ connection: ConnectionReport) {
    guard let peer = connection.peer?.name, let security = connection.security else { return nil }
    self.peer = peer
    self.security = security
  }

  /// Returns `others` plus the `peer` and `protocol` labels.
  func labels(
    _ others: [(name: String, value: String)] = []
  ) -> [(name: String, value: String)] {
    [("peer", "\(peer)")] + others + [("protocol", security.packets.rawValue)]
  }
}

extension MetricsRenderer {
  mutating func write(_ allocation: AllocationReport) {
    gauge(
      "weft_addresses_range", "Allocatable addresses in the cluster.",
      [Sample(allocation.rangeCount)])
    gauge(
      "weft_addresses_active", "Addresses allocated on this host.",
      [Sample(UInt64(clamping: allocation.activeCount))])
    gauge(
      "weft_addresses_free", "Free addresses owned by this host.",
      [Sample(allocation.freeCount)])
    gauge(
      "weft_addresses_unreachable", "Addresses owned by unreachable hosts.",
      [Sample(allocation.unreachableCount)])
    gauge(
      "weft_addresses_ring_parts", "Number of ranges in the IPAM ring.",
      [Sample(UInt64(allocation.parts.count))])
    let claims = allocation.waiting.count(where: \.isClaim)
    gauge(
      "weft_addresses_waiting", "Pending address claims and allocations.",
      [
        Sample(UInt64(claims), [("for", "one")]),
        Sample(UInt64(allocation.waiting.count - claims), [("for", "any")]),
      ])
    gauge(
      "weave_ips", "Addresses allocated on this host.",
      [Sample(UInt64(clamping: allocation.activeCount), [("state", "local-used")])])
    gauge("weave_max_ips", "Size of the allocation range.", [Sample(allocation.rangeCount)])
    gauge(
      "weave_ipam_unreachable_count", "Unreachable hosts that own addresses.",
      [Sample(UInt64(allocation.shares.count { !$0.isReachable }))])
    gauge(
      "weave_ipam_unreachable_percentage", "Share of the range owned by unreachable hosts.",
      [Sample(100 * Double(allocation.unreachableCount) / Double(allocation.rangeCount))])
    gauge(
      "weave_ipam_pending_allocates", "Pending allocations.",
      [Sample(UInt64(allocation.waiting.count - claims))])
    gauge(
      "weave_ipam_pending_claims", "Pending claims of a specific address.",
      [Sample(UInt64(claims))])
  }
}

extension MetricsRenderer {
  mutating func write(_ names: DNSStatusReport) {
    gauge(
      "weft_names", "DNS records, local and remote.",
      [
        Sample(UInt64(clamping: names.ownCount), [("where", "here")]),
        Sample(UInt64(clamping: names.count - names.ownCount), [("where", "elsewhere")]),
      ])
    gauge(
      "weave_dns_entries", "DNS records of local containers.",
      [Sample(UInt64(clamping: names.ownCount))])
    counter(
      "weft_dns_queries_total", "DNS queries answered.",
      names.queries.answered.map {
        Sample($0.count, [("type", $0.type), ("result", $0.result), ("transport", $0.transport)])
      })
    counter(
      "weft_dns_drops_total", "DNS queries left unanswered, by reason.",
      names.queries.dropped.map { Sample($0.count, [("reason", $0.reason)]) })
    let upstream = names.queries.upstream
    let counts: [(name: String, count: UInt64)] = [
      ("asked", upstream.asked), ("unanswered", upstream.unanswered),
      ("refused", upstream.refused), ("unrelated", upstream.unrelated),
      ("failures", upstream.failures), ("repeated", upstream.repeated),
    ]
    counter(
      "weft_dns_upstream_total", "DNS queries forwarded upstream, by outcome.",
      counts.map { Sample($0.count, [("what", $0.name)]) })
    if !upstream.latency.isEmpty {
      histogram(
        "weft_dns_upstream_seconds", "Response time of upstream DNS servers.", upstream.latency,
        sum: upstream.latencySum)
    }
  }
}
