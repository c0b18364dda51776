// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import DNSAPI
internal import Synchronization

/// Lock-free DNS counters with a single writer and any number of readers.
final class QueryCounters: Sendable {
  private static let types: [RecordType?] = [
    .a, .aaaa, .ptr, .any, .soa, .ns, .cname, .mx, .txt, .srv, RecordType(rawValue: 65), nil,
  ]
  private static let codes: [ResponseCode?] = [
    .noError, .formatError, .serverFailure, .nameError, .notImplemented, .refused, .badVersion, nil,
  ]

  /// The inclusive upper bounds of all latency buckets except the overflow bucket.
  private static let bounds: [Duration] = [
    .microseconds(500), .milliseconds(1), .microseconds(2500), .milliseconds(5),
    .milliseconds(10), .milliseconds(25), .milliseconds(50), .milliseconds(100),
    .milliseconds(250), .milliseconds(500), .seconds(1), .milliseconds(2500), .seconds(5),
  ]

  /// The index of the first drop counter, after 12 types × 8 RCODEs × 2 transports.
  static let firstDrop = 192
  private static let firstForwarding = 208
  private static let retries = 215
  private static let firstBucket = 216
  /// The index of the latency sum, which is in microseconds.
  private static let latencySum = 240

  private let counters: [256 of Atomic<UInt64>] = InlineArray { _ in Atomic(0) }

  /// Increments a counter. Only the writer thread may call this.
  private func add(_ count: UInt64, to cell: Int) {
    counters[cell].store(counters[cell].load(ordering: .relaxed) &+ count, ordering: .relaxed)
  }

  private func value(_ cell: Int) -> UInt64 { counters[cell].load(ordering: .relaxed) }

  func count(_ type: RecordType, _ code: ResponseCode, over transport: DNSTransport) {
    let kind = QueryCounters.index(of: type) * 8 + QueryCounters.index(of: code)
    add(1, to: kind * 2 + (transport == .tcp ? 1 : 0))
  }

  func count(_ drop: QueryDropReason, _ count: Int = 1) {
    if count > 0 { add(UInt64(count), to: drop.cell) }
  }

  func count(latency: Duration) {
    let bucket = Self.bounds.firstIndex { latency <= $0 }
    add(1, to: QueryCounters.firstBucket + (bucket ?? Self.bounds.count))
    add(UInt64(max(0, latency / .microseconds(1))), to: QueryCounters.latencySum)
  }

  /// Counts a query that is repeated over TCP after a truncated response.
  func countRetry() { add(1, to: Self.retries) }

  func set(_ counts: UpstreamCounts) {
    for (index, paths) in Self.forwardingPaths.enumerated() {
      counters[Self.firstForwarding + index].store(counts[keyPath: paths.0], ordering: .relaxed)
    }
  }

  /// Returns the index in `types` without a search.
  private static func index(of type: RecordType) -> Int {
    switch type.rawValue {
    case 1: 0
    case 28: 1
    case 12: 2
    case 255: 3
    case 6: 4
    case 2: 5
    case 5: 6
    case 15: 7
    case 16: 8
    case 33: 9
    case 65: 10
    default: 11
    }
  }

  private static func index(of code: ResponseCode) -> Int {
    switch code.rawValue {
    case 0...5: Int(code.rawValue)
    case 16: 6
    default: 7
    }
  }

  private static var forwardingPaths:
    [(KeyPath<UpstreamCounts, UInt64>, WritableKeyPath<DNSQueryReport.Upstream, UInt64>)]
  {
    [
      (\.asked, \.asked), (\.unanswered, \.unanswered), (\.refused, \.refused),
      (\.unrelated, \.unrelated), (\.failures, \.failures),
    ]
  }

  /// Sums the counters of several threads. `overflowCount` is the kernel's drop count.
  static func report(_ threads: [QueryCounters], overflowCount: UInt64) -> DNSQueryReport {
    func total(_ cell: Int) -> UInt64 { threads.reduce(0) { $0 + $1.value(cell) } }
    var report = DNSQueryReport()
    for cell in 0..<firstDrop where total(cell) > 0 {
      let transport: DNSTransport = cell % 2 == 1 ? .tcp : .udp
      report.answered.append(
        DNSQueryReport.AnswerCount(
          type: types[cell / 16]?.description ?? "other",
          result: codes[cell / 2 % 8]?.description ?? "other", transport: transport.rawValue,
          count: total(cell)))
    }
    report.answered.sort { ($0.type, $0.result, $0.transport) < ($1.type, $1.result, $1.transport) }
    report.dropped = QueryDropReason.allCases.compactMap { drop in
      let count: UInt64 = total(drop.cell) + (drop == .queueFull ? overflowCount : 0)
      return count == 0 ? nil : DNSQueryReport.Drop(reason: drop.rawValue, count: count)
    }
    for (index, paths) in forwardingPaths.enumerated() {
      report.upstream[keyPath: paths.1] = total(firstForwarding + index)
    }
    report.upstream.repeated = total(retries)
    var count: UInt64 = 0
    for index in 0...bounds.count {
      count += total(firstBucket + index)
      let seconds: Double? = index < bounds.count ? bounds[index] / .seconds(1) : nil
      report.upstream.latency.append(DNSQueryReport.LatencyBucket(seconds: seconds, count: count))
    }
    report.upstream.latencySum = Duration.microseconds(total(latencySum)) / .seconds(1)
    return report
  }
}
