// SPDX-License-Identifier: Apache-2.0

package import Inet
package import Mesh
internal import Synchronization

/// The listening address and resource limits of the mesh's TCP transport.
package struct TransportOptions: Sendable {
  /// The listening address, also the source of outbound sessions. 0.0.0.0 means all IPv4 and IPv6
  /// addresses.
  package var listen = UnderlaySocketAddress(UnderlayAddress.any, port: 6783)
  /// The sustained accept rate: one connection per interval.
  package var acceptInterval = Duration.milliseconds(50)
  /// The number of connections that may be accepted in a burst.
  package var acceptBurst = 20
  /// The maximum number of inbound sessions.
  package var acceptedSessionsMax = 256
  /// The maximum number of outbound sessions, including attempts in progress.
  package var dialedSessionsMax = 256
  package var dialTimeout = Duration.seconds(10)
  /// The number of unconsumed bytes at which reading from a session pauses.
  package var unconsumedLengthMax = 256 << 10
  /// The send queue's high watermark in bytes; the low watermark is a quarter of it.
  ///
  /// Once all queues together exceed a third of `unsentLengthTotalMax`, it drops to each session's
  /// share of that third.
  package var congestedLength = 2 << 20
  /// The send queue size in bytes above which a session is closed.
  package var unsentLengthMax = 16 << 20
  /// The byte limit of all send queues together. Above it, the longest queue's session is closed.
  package var unsentLengthTotalMax = 192 << 20
  /// How long sending may make no progress before the session is closed.
  package var sendStallMax = Duration.seconds(30)
  /// The value of `SO_RCVBUF` and `SO_SNDBUF`, which the kernel doubles.
  package var bufferLength = 256 << 10

  /// The defaults match Weave Net's where it has an equivalent.
  package init() {}
}

/// Counters and gauges of the mesh's TCP transport.
package struct TransportCounts: Sendable, Equatable {
  package var sessionsAccepted = 0
  package var sessionsDialed = 0
  package var dialsFailed = 0
  /// Inbound sessions closed because of the session limit.
  package var sessionsRefused = 0
  /// The number of times that the rate limit paused accepting.
  package var acceptsDelayed = 0
  /// Failed `accept` calls, usually for lack of descriptors.
  package var acceptsFailed = 0
  /// Sessions closed because the peer read too slowly.
  package var sessionsTooSlow = 0
  /// The current number of sessions, including connection attempts.
  package var sessions = 0
  /// Received bytes not yet consumed.
  package var unconsumedLength = 0
  /// Bytes queued for sending across all sessions.
  package var unsentLength = 0
  package var frameStreams = MeshReport.FrameStreamCounts()

  package init() {}
}

/// Thread-safe storage for `TransportCounts`.
final class TransportCountsStorage: Sendable {
  private let counts = Mutex(TransportCounts())

  var now: TransportCounts { counts.withLock { $0 } }

  func count(_ change: (inout TransportCounts) -> Void) {
    counts.withLock { change(&$0) }
  }
}
