// SPDX-License-Identifier: Apache-2.0

internal import ControlEvents
internal import Forwarding
internal import Inet
internal import Logging
internal import Mesh
internal import Routing

/// Adds up the frames that rules refuse, and writes samples of them to the log.
struct PolicyDenialLog {
  /// Frames by the rule's name, for as long as there is such a rule.
  private(set) var totals: [String: UInt64] = [:]
  /// Each line that is less than `pauseSeconds` old, by its rule.
  private var recent: [String: (second: UInt64, client: IPv4Address)] = [:]

  private static let pauseSeconds: UInt64 = 10
  /// Lines within that time at most.
  private static let lineCountMax: Int = 20
  /// Those of them about one client, so that one that tries everybody hides nobody else.
  private static let clientLineCountMax: Int = 5
  private static let protocols: [UInt8: String] = [
    1: "icmp", 6: "tcp", 17: "udp", 58: "icmpv6", 132: "sctp",
  ]

  mutating func collect(from tracker: ConnectionTracker, at now: MeshInstant, _ logger: Logger) {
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
