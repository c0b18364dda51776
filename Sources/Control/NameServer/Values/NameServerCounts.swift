// SPDX-License-Identifier: Apache-2.0

public import DNS

/// Why something got no answer, or not from us.
public enum QueryDropReason: String, Sendable, CaseIterable {
  /// Not a query: an answer, or too short for a header.
  case malformed = "malformed"
  /// Longer than any query that we take.
  case tooLong = "too_long"
  /// The kernel had no room for it, as too much came at once.
  case queueFull = "queue_full"
  /// Too many queries for other servers waited to be looked at.
  case busy = "busy"
  /// A question of our own that came back; it is refused, or it would go round for ever.
  case loop = "loop"
  /// The answer could not be sent.
  case unsent = "unsent"
  /// A connected client had to go as there were too many.
  case crowded = "crowded"
  /// A connected client had to go as it did not take its answers.
  case slow = "slow"

  var cell: Int { QueryCounters.firstDrop + (QueryDropReason.allCases.firstIndex(of: self) ?? 0) }
}

/// How long other servers took to answer.
public struct LatencyHistogram: Sendable, Equatable {
  /// The longest times that the buckets count, but for the last one, which counts all the others.
  public static let bounds: [Duration] = [
    .microseconds(500), .milliseconds(1), .microseconds(2500), .milliseconds(5),
    .milliseconds(10), .milliseconds(25), .milliseconds(50), .milliseconds(100),
    .milliseconds(250), .milliseconds(500), .seconds(1), .milliseconds(2500), .seconds(5),
  ]

  /// Answers in each bucket, not in those before it.
  public internal(set) var buckets = [UInt64](repeating: 0, count: bounds.count + 1)
  /// All times together.
  public internal(set) var sum = Duration.zero

  /// All answers.
  public var count: UInt64 { buckets.reduce(0, +) }
}

/// What a server counted since its start.
public struct NameServerCounts: Sendable, Equatable {
  /// What answered queries have in common.
  public struct Kind: Hashable, Sendable {
    /// What was asked for; nil for rare types.
    public var type: RecordType?
    /// How it went; nil for rare codes.
    public var result: ResponseCode?
    /// How the client asked.
    public var transport: DNSTransport

    /// Names a kind.
    public init(_ type: RecordType?, _ result: ResponseCode?, over transport: DNSTransport) {
      self.type = type
      self.result = result
      self.transport = transport
    }
  }

  /// What became of the queries for other servers.
  public struct Forwarding: Sendable, Equatable {
    /// Queries that were taken.
    public internal(set) var asked: UInt64 = 0
    /// Those that no server answered.
    public internal(set) var unanswered: UInt64 = 0
    /// Those that were refused because too many were open, or no server is known.
    public internal(set) var refused: UInt64 = 0
    /// Messages that answer no open query: late ones, and those of somebody who lies.
    public internal(set) var unrelated: UInt64 = 0
    /// Answers of servers that could not help, or that could not be read.
    public internal(set) var failures: UInt64 = 0
    /// Queries that were asked again by TCP, as the answer was too long for UDP.
    public internal(set) var repeated: UInt64 = 0
  }

  /// Answered queries, without kinds that did not occur.
  public internal(set) var queries: [Kind: UInt64] = [:]
  /// What got no answer.
  public internal(set) var drops: [QueryDropReason: UInt64] = [:]
  /// What became of the queries for other servers.
  public internal(set) var forwarding = Forwarding()
  /// How long other servers took.
  public internal(set) var latency = LatencyHistogram()
}
