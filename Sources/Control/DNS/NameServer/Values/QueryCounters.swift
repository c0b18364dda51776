// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import Synchronization

/// Lock-free DNS counters with a single writer and any number of readers.
final class QueryCounters: Sendable {
  private static let types: [RecordType?] = [
    .a, .aaaa, .ptr, .any, .soa, .ns, .cname, .mx, .txt, .srv, RecordType(rawValue: 65), nil,
  ]
  private static let codes: [ResponseCode?] = [
    .noError, .formatError, .serverFailure, .nameError, .notImplemented, .refused, .badVersion, nil,
  ]

  /// The index of the first drop counter, after 12 types × 8 RCODEs × 2 transports.
  static let firstDrop = 192
  private static let firstForwarding = 208
  private static let firstBucket = 216
  /// The index of the latency sum, which is in microseconds.
  private static let latencySum = 240

  private let cells: [256 of Atomic<UInt64>] = InlineArray { _ in Atomic(0) }

  /// Increments a counter. Only the writer thread may call this.
  private func add(_ count: UInt64, to cell: Int) {
    cells[cell].store(cells[cell].load(ordering: .relaxed) &+ count, ordering: .relaxed)
  }

  private func value(_ cell: Int) -> UInt64 { cells[cell].load(ordering: .relaxed) }

  func count(_ type: RecordType, _ code: ResponseCode, over transport: DNSTransport) {
    let kind = QueryCounters.index(of: type) * 8 + QueryCounters.index(of: code)
    add(1, to: kind * 2 + (transport == .tcp ? 1 : 0))
  }

  func count(_ drop: QueryDropReason, _ count: Int = 1) {
    if count > 0 { add(UInt64(count), to: drop.cell) }
  }

  func count(latency: Duration) {
    let bucket = LatencyHistogram.bounds.firstIndex { latency <= $0 }
    add(1, to: QueryCounters.firstBucket + (bucket ?? LatencyHistogram.bounds.count))
    add(UInt64(max(0, latency / .microseconds(1))), to: QueryCounters.latencySum)
  }

  func set(_ forwarding: NameServerCounts.Forwarding) {
    for (index, path) in QueryCounters.forwardingPaths.enumerated() {
      cells[QueryCounters.firstForwarding + index].store(
        forwarding[keyPath: path], ordering: .relaxed)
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

  private static var forwardingPaths: [WritableKeyPath<NameServerCounts.Forwarding, UInt64>] {
    [\.asked, \.unanswered, \.refused, \.unrelated, \.failures, \.repeated]
  }

  /// Adds these counters to a total.
  func add(to counts: inout NameServerCounts) {
    for cell in 0..<QueryCounters.firstDrop {
      let value = value(cell)
      guard value > 0 else { continue }
      let kind = NameServerCounts.Kind(
        QueryCounters.types[cell / 16], QueryCounters.codes[cell / 2 % 8],
        over: cell % 2 == 1 ? .tcp : .udp)
      counts.queries[kind, default: 0] += value
    }
    for drop in QueryDropReason.allCases { counts.drops[drop, default: 0] += value(drop.cell) }
    for (index, path) in QueryCounters.forwardingPaths.enumerated() {
      counts.forwarding[keyPath: path] += value(QueryCounters.firstForwarding + index)
    }
    for index in counts.latency.buckets.indices {
      counts.latency.buckets[index] += value(QueryCounters.firstBucket + index)
    }
    counts.latency.sum += .microseconds(Int64(clamping: value(QueryCounters.latencySum)))
  }
}

extension NameServerCounts {
  /// Sums the counters of several threads.
  init(_ threadCounters: [QueryCounters]) {
    for counters in threadCounters { counters.add(to: &self) }
  }
}
