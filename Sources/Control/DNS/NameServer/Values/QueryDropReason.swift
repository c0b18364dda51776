// SPDX-License-Identifier: Apache-2.0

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
