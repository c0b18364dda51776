// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import DNSAPI
internal import HostNetwork
internal import Inet
internal import Logging
internal import NameServer

/// The DNS server's state and errors, accumulated from its events.
struct DNSServerStatus {
  private var listenFailure: [IPv4Address: String] = [:]
  private var resolverFile: String?
  private var upstreamFailure: String?
  private var start: String?

  /// The sorted listening addresses.
  private(set) var addresses: [IPv4Address] = []
  /// The upstream servers. Empty until the first query is forwarded.
  private(set) var servers: [UpstreamServerAddress] = []

  /// Discards the state of listening addresses that are not in `wanted`.
  mutating func expect(_ wanted: Set<IPv4Address>) {
    addresses.removeAll { !wanted.contains($0) }
    listenFailure = listenFailure.filter {
      wanted.contains($0.key) || $0.key == HostRules.resolverBackend.address
    }
  }

  mutating func recordFailure(_ problem: String) { start = problem }

  mutating func record(_ note: NameServerEvent, _ logger: Logger) {
    switch note {
    case .listening(let local):
      listenFailure[local.address] = nil
      guard local != HostRules.resolverBackend else { return }
      if !addresses.contains(local.address) { addresses.append(local.address) }
      addresses.sort { $0.bits < $1.bits }
    case .listenFailure(let local, _): listenFailure[local.address] = note.description
    case .servers(let servers):
      self.servers = servers
      (resolverFile, upstreamFailure) = (servers.isEmpty ? note.description : nil, nil)
    case .resolverFile: resolverFile = note.description
    case .upstreamFailure: upstreamFailure = note.description
    // The server tracks exhausted quotas itself.
    case .usedUp: break
    }
    logger.log(level: note.isProblem ? .warning : .info, "names", metadata: ["what": "\(note)"])
  }

  var problems: [String] {
    [start].compactMap(\.self) + listenFailure.sorted { $0.key.bits < $1.key.bits }.map(\.value)
      + [resolverFile, upstreamFailure].compactMap(\.self)
  }
}

extension DNSQueryReport {
  init(_ counts: NameServerCounts) {
    self.init()
    answered = counts.queries.map { kind, count in
      AnswerCount(
        type: kind.type?.description ?? "other", result: kind.result?.description ?? "other",
        transport: kind.transport.rawValue, count: count)
    }.sorted { ($0.type, $0.result, $0.transport) < ($1.type, $1.result, $1.transport) }
    dropped = QueryDropReason.allCases.compactMap { drop in
      let count = counts.drops[drop, default: 0]
      return count == 0 ? nil : Drop(reason: drop.rawValue, count: count)
    }
    let forwarding = counts.forwarding
    upstream.asked = forwarding.asked
    upstream.unanswered = forwarding.unanswered
    upstream.refused = forwarding.refused
    upstream.unrelated = forwarding.unrelated
    upstream.failures = forwarding.failures
    upstream.repeated = forwarding.repeated
    var count: UInt64 = 0
    let bounds = LatencyHistogram.bounds.map { Optional($0 / .seconds(1)) } + [nil]
    upstream.latency = zip(bounds, counts.latency.buckets).map { seconds, number in
      count += number
      return LatencyBucket(seconds: seconds, count: count)
    }
    upstream.latencySum = counts.latency.sum / .seconds(1)
  }
}
