// SPDX-License-Identifier: Apache-2.0

import Reports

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
