// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Forwarding
internal import Inet
internal import Logging
internal import Mesh
internal import Routing

/// Counts the frames denied by policy rules and logs rate-limited samples.
struct PolicyDenialLog {
  /// Denied frames per rule name, for existing rules.
  private(set) var totals: [String: UInt64] = [:]
  /// The time and client of each line logged within the last `pauseSeconds`, by rule name.
  private var recent: [String: (second: UInt64, client: IPv4Address)] = [:]

  private static let pauseSeconds: UInt64 = 10
  /// The maximum number of lines per `pauseSeconds`.
  private static let lineCountMax: Int = 20
  /// The per-client limit, so that one scanning client cannot hide the others.
  private static let clientLineCountMax: Int = 5
  private static let protocols: [UInt8: String] = [
    1: "icmp", 6: "tcp", 17: "udp", 58: "icmpv6", 132: "sctp",
  ]

  mutating func collect(from tracker: FilterController, at now: MeshInstant, _ logger: Logger) {
    guard tracker.isActive else { return }
    let names = Set(tracker.ruleNames.values)
    totals = totals.filter { names.contains($0.key) }
    recent = recent.filter { now.seconds < $0.value.second + Self.pauseSeconds }
    for refusal in tracker.takeDenials() {
      totals[refusal.rule, default: 0] += refusal.count
      guard recent[refusal.rule] == nil, recent.count < Self.lineCountMax else { continue }
      let key = refusal.sample
      let own: Int = recent.values.count { $0.client == key.local.address }
      guard own < Self.clientLineCountMax else { continue }
      recent[refusal.rule] = (now.seconds, key.local.address)
      let hasPorts = [6, 17, 132].contains(key.protocolNumber)
      var (from, to): (String, String) = ("\(key.local.address)", "\(key.remote.address)")
      if let (client, server) = refusal.ipv6 {
        from = client?.description ?? "outside"
        to = server.map { hasPorts ? "[\($0)]" : "\($0)" } ?? "outside"
      }
      logger.notice(
        "connection refused",
        metadata: [
          "rule": "\(refusal.rule)", "from": "\(from)",
          "to": hasPorts ? "\(to):\(key.remote.port)" : "\(to)",
          "protocol": "\(Self.protocols[key.protocolNumber] ?? String(key.protocolNumber))",
        ])
    }
  }
}
