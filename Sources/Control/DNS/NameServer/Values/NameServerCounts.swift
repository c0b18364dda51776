// SPDX-License-Identifier: Apache-2.0

public import DNS

/// The reason a DNS query or client connection was dropped.
public enum QueryDropReason: String, Sendable, CaseIterable {
  /// The message is a response or is shorter than a header.
  case malformed = "malformed"
  /// The datagram exceeds the maximum query size.
  case tooLong = "too_long"
  /// The socket's receive buffer overflowed.
  case queueFull = "queue_full"
  /// The queue to the upstream forwarder was full.
  case busy = "busy"
  /// One of our own upstream queries looped back and was refused.
  case loop = "loop"
  /// Sending the response failed.
  case unsent = "unsent"
  /// A TCP client was evicted at the connection limit.
  case crowded = "crowded"
  /// A TCP client was closed because it did not read its responses.
  case slow = "slow"

  var cell: Int { QueryCounters.firstDrop + (QueryDropReason.allCases.firstIndex(of: self) ?? 0) }
}

/// The response times of upstream DNS servers.
public struct LatencyHistogram: Sendable, Equatable {
  /// The inclusive upper bounds of all buckets except the overflow bucket.
  public static let bounds: [Duration] = [
    .microseconds(500), .milliseconds(1), .microseconds(2500), .milliseconds(5),
    .milliseconds(10), .milliseconds(25), .milliseconds(50), .milliseconds(100),
    .milliseconds(250), .milliseconds(500), .seconds(1), .milliseconds(2500), .seconds(5),
  ]

  /// The non-cumulative count of each bucket.
  public internal(set) var buckets = [UInt64](repeating: 0, count: bounds.count + 1)
  /// The sum of all observed latencies.
  public internal(set) var sum = Duration.zero

  public var count: UInt64 { buckets.reduce(0, +) }
}

/// DNS server counters since start.
public struct NameServerCounts: Sendable, Equatable {
  /// The labels by which answered queries are counted.
  public struct Kind: Hashable, Sendable {
    /// The query type; nil groups uncommon types.
    public var type: RecordType?
    /// The RCODE; nil groups uncommon codes.
    public var result: ResponseCode?
    public var transport: DNSTransport

    public init(_ type: RecordType?, _ result: ResponseCode?, over transport: DNSTransport) {
      self.type = type
      self.result = result
      self.transport = transport
    }
  }

  /// Counters for queries forwarded upstream.
  public struct Forwarding: Sendable, Equatable {
    public internal(set) var asked: UInt64 = 0
    /// Queries that no server answered.
    public internal(set) var unanswered: UInt64 = 0
    /// Queries rejected for lack of quota or of upstream servers.
    public internal(set) var refused: UInt64 = 0
    /// Late or unsolicited responses.
    public internal(set) var unrelated: UInt64 = 0
    /// Upstream responses that were errors or unparsable.
    public internal(set) var failures: UInt64 = 0
    /// Queries retried over TCP after a truncated response.
    public internal(set) var repeated: UInt64 = 0
  }

  /// Answered queries, omitting zero counts.
  public internal(set) var queries: [Kind: UInt64] = [:]
  public internal(set) var drops: [QueryDropReason: UInt64] = [:]
  public internal(set) var forwarding = Forwarding()
  /// Upstream response times.
  public internal(set) var latency = LatencyHistogram()
}
