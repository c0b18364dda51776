// SPDX-License-Identifier: Apache-2.0

import DNSAPI
import ForwardingAPI
import FoundationEssentials
import IPAMAPI
import Inet
import Mesh

extension WeaveRouterReport {
  /// The complete response to `GET /report`.
  var weaveReport: OrderedJSON {
    let parts: [(key: String, value: OrderedJSON)] = [
      ("Ready", .boolean(true)), ("Version", .text(Version.text)),
      (
        "VersionCheck",
        .object([
          ("Enabled", .boolean(false)), ("Success", .boolean(false)), ("NewVersion", .text("")),
          ("NextCheckAt", .text("0001-01-01T00:00:00Z")),
        ])
      ), ("Router", json),
    ]
    return .object(
      parts + (allocation.map { [("IPAM", $0.weaveReport)] } ?? [])
        + (names.map { [("DNS", $0.weaveReport)] } ?? []))
  }

  /// The `Router` section of Weave Net's report.
  var json: OrderedJSON {
    .object(
      identity + topology + [
        ("Connections", .listOrNull(mesh.connections.map(connection))),
        ("TerminationCount", .counter(mesh.counts.terminations)),
        ("Targets", .listOrNull(mesh.targets.map { .text($0) })),
        ("OverlayDiagnostics", .object(overlays.map { ($0, .null) })),
        ("TrustedSubnets", .list(mesh.trustedSubnets.map { .text("\($0)") })),
        ("Interface", .text(interface)),
        (
          "CaptureStats",
          .object([
            ("PacketsDropped", .counter(frames.dropped)),
            ("PacketsIfDropped", .counter(frames.kernelDropped)),
            ("PacketsReceived", .counter(frames.received)),
          ])
        ), ("MACs", .listOrNull(macs.map(station))),
      ])
  }

  private var identity: [(key: String, value: OrderedJSON)] {
    [
      ("Protocol", .text("weave")),
      ("ProtocolMinVersion", .integer(WeaveRouterReport.protocolVersion)),
      ("ProtocolMaxVersion", .integer(WeaveRouterReport.protocolVersion)),
      ("Encryption", .boolean(mesh.isEncrypted)), ("PeerDiscovery", .boolean(mesh.hasDiscovery)),
      ("Name", .text("\(name)")), ("NickName", .text(nickname)),
      ("Port", .integer(Int(mesh.port))),
    ]
  }

  private var topology: [(key: String, value: OrderedJSON)] {
    [
      ("Peers", .listOrNull(mesh.peers.map(peer))),
      (
        "UnicastRoutes",
        .listOrNull(
          mesh.unicastRoutes.map { route in
            .object([("Dest", .text("\(route.destination)")), ("Via", .text("\(route.via)"))])
          })
      ),
      (
        "BroadcastRoutes",
        .listOrNull(
          mesh.broadcastRoutes.map { route in
            .object([
              ("Source", .text("\(route.source)")),
              ("Via", .listOrNull(route.via.map { .text("\($0)") })),
            ])
          })
      ),
    ]
  }

  private func peer(_ peer: PeerDescription) -> OrderedJSON {
    let connections = peer.connections.map { connection in
      OrderedJSON.object([
        ("Name", .text("\(connection.peer)")),
        ("NickName", .text(nickname(of: connection.peer))),
        ("Address", .text(connection.address)), ("Outbound", .boolean(connection.isOutbound)),
        ("Established", .boolean(connection.isEstablished)),
      ])
    }
    return .object([
      ("Name", .text("\(peer.name)")), ("NickName", .text(peer.nickname)),
      ("UID", .counter(peer.uid)), ("ShortID", .integer(Int(peer.shortID?.number ?? 0))),
      ("Version", .counter(peer.version)), ("Connections", .listOrNull(connections)),
    ])
  }

  private func connection(_ connection: MeshReport.Connection) -> OrderedJSON {
    let attributes = connection.attributes.sorted { $0.key < $1.key }
    return .object([
      ("Address", .text(connection.address)), ("Outbound", .boolean(connection.isOutbound)),
      ("State", .text(connection.state.rawValue)), ("Info", .text(info(of: connection))),
      (
        "Attrs",
        attributes.isEmpty ? .null : .object(attributes.map { ($0.key, typed($0.value)) })
      ),
    ])
  }

  /// Converts numeric and Boolean strings to the JSON types that Weave Net uses for attributes.
  private func typed(_ text: String) -> OrderedJSON {
    if let number = Int(text) { return .integer(number) }
    return Bool(text).map { .boolean($0) } ?? .text(text)
  }

  private func station(_ entry: MACReport) -> OrderedJSON {
    let owner: PeerName = host(of: entry)
    let lastSeen: Date = now - TimeInterval(entry.ageSeconds)
    return .object([
      ("Mac", .text("\(entry.mac)")), ("Name", .text("\(owner)")),
      ("NickName", .text(nickname(of: owner))),
      ("LastSeen", .text(lastSeen.formatted(.iso8601))),
    ])
  }

  /// The sorted names of the available encapsulations, such as `fastdp` and `sleeve`.
  private var overlays: [String] {
    Set(mesh.connections.compactMap(\.overlay) + OverlaySelector.advertised).sorted()
  }
}

extension AllocationReport {
  /// The `IPAM` section of Weave Net's report.
  var weaveReport: OrderedJSON {
    .object([
      ("Paxos", election), ("Range", .text("\(range)")), ("RangeNumIPs", .counter(rangeCount)),
      ("ActiveIPs", .integer(activeCount)), ("DefaultSubnet", .text("\(defaultSubnet)")),
      ("Entries", .listOrNull(parts.map(\.weaveReport))),
      (
        "PendingClaims",
        .listOrNull(
          waiting.filter(\.isClaim).map { claim in
            .object([("Ident", .text(claim.holder)), ("CIDR", claim.wanted.weaveReport)])
          })
      ),
      (
        "PendingAllocates",
        .listOrNull(
          waiting.filter { !$0.isClaim }.map { .text("\($0.holder) \($0.wanted)") })
      ),
    ])
  }

  /// The Paxos state; null unless the initial consensus is pending.
  private var election: OrderedJSON {
    guard phase == .electing || phase == .priming else { return .null }
    return .object([
      ("Elector", .boolean(phase == .electing)), ("KnownNodes", .integer(consensus?.known ?? 0)),
      ("Quorum", .integer(consensus?.quorum ?? 0)),
    ])
  }
}

extension AllocationReport.OwnedRange {
  fileprivate var weaveReport: OrderedJSON {
    .object([
      ("Token", .text("\(first)")), ("Size", .counter(size)), ("Peer", .text("\(owner.name)")),
      ("Nickname", .text(owner.nickname)), ("IsKnownPeer", .boolean(isReachable)),
      ("Version", .integer(Int(version))),
    ])
  }
}

extension IPv4Prefix {
  fileprivate var weaveReport: OrderedJSON {
    .object([("Addr", .text("\(address)")), ("PrefixLen", .integer(Int(length)))])
  }
}

extension DNSStatusReport {
  /// The DNS listen address for Weave Net clients: the first address, or 0.0.0.0 if there is none.
  var weaveListenAddress: String { (addresses.first ?? resolver)?.description ?? "0.0.0.0" }

  /// The `DNS` section of Weave Net's report.
  var weaveReport: OrderedJSON {
    .object([
      ("Domain", .text(domain)),
      ("Upstream", .listOrNull(allServers.map { .text($0) })),
      ("Address", .text("\(weaveListenAddress):\(port)")), ("TTL", .integer(Int(timeToLive))),
      (
        "Entries",
        .listOrNull(
          (entries ?? []).map { entry in
            .object([
              ("Hostname", .text(entry.hostname)), ("Origin", .text("\(entry.origin.name)")),
              ("ContainerID", .text(entry.container)), ("Address", .text("\(entry.address)")),
              ("Version", .integer(Int(entry.version))),
              ("Tombstone", .integer(Int(entry.removedAt))),
            ])
          })
      ),
    ])
  }
}

/// A DNS record in the JSON format of Weave Net's `GET /name`.
struct WeaveDNSEntry: Encodable {
  let entry: DNSEntryReport

  private enum CodingKeys: String, CodingKey {
    case containerID = "ContainerID"
    case origin = "Origin"
    case address = "Addr"
    case hostname = "Hostname"
    case version = "Version"
    case tombstone = "Tombstone"
  }

  func encode(to encoder: any Encoder) throws {
    var container = encoder.container(keyedBy: CodingKeys.self)
    try container.encode(entry.container, forKey: .containerID)
    try container.encode(entry.origin.name.bits, forKey: .origin)
    try container.encode(entry.address, forKey: .address)
    try container.encode(entry.hostname, forKey: .hostname)
    try container.encode(entry.version, forKey: .version)
    try container.encode(entry.removedAt, forKey: .tombstone)
  }
}
