// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import NameServer
internal import Reports

extension QueryReport {
  /// What a server counted.
  init(_ counts: NameServerCounts) {
    self.init()
    answered = counts.queries.map { kind, count in
      Kind(
        type: kind.type?.description ?? "other", result: kind.result?.description ?? "other",
        transport: kind.transport.rawValue, count: count)
    }.sorted { ($0.type, $0.result, $0.transport) < ($1.type, $1.result, $1.transport) }
    dropped = NameServerDrop.allCases.compactMap { drop in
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
      return Step(seconds: seconds, count: count)
    }
    upstream.latencySum = counts.latency.sum / .seconds(1)
  }
}
