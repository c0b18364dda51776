// SPDX-License-Identifier: Apache-2.0

package import Inet
internal import Synchronization

/// Where the mesh listens, and what it may hold.
package struct TransportOptions: Sendable {
  /// The address of the listening socket and of dialled sessions' own ends; 0.0.0.0 means all of
  /// this host's, of both families.
  package var listen = UnderlaySocketAddress(UnderlayAddress.any, port: 6783)
  /// New sessions are let in one for each such time, after a burst.
  package var acceptInterval = Duration.milliseconds(50)
  /// How many new sessions are let in at once after a quiet time.
  package var acceptBurst = 20
  /// How many accepted sessions there may be at once.
  package var acceptedSessionsMax = 256
  /// How many sessions there may be at once that we dialled, those not yet answered among them.
  package var dialedSessionsMax = 256
  /// How long a dialled session may take to be answered.
  package var dialTimeout = Duration.seconds(10)
  /// A session of which more bytes than that are not consumed is not read.
  package var unconsumedLengthMax = 256 << 10
  /// If more bytes than that wait to be sent on a session, the mesh is told that it is congested,
  /// until a quarter of them is left.
  ///
  /// While a third of `unsentLengthTotalMax` waits on all
  /// together, a session's share of that third is enough.
  package var congestedLength = 2 << 20
  /// A session of which more bytes than that wait to be sent is closed.
  package var unsentLengthMax = 16 << 20
  /// If more bytes than that wait on all sessions together, the one with most of them is closed.
  package var unsentLengthTotalMax = 192 << 20
  /// A session on which bytes wait and none are taken for that long is closed.
  package var sendStallMax = Duration.seconds(30)
  /// Room for what the kernel holds of a session, for each direction; it takes twice as much.
  package var bufferLength = 256 << 10

  /// The defaults, which are Weave Net's where that has such a limit.
  package init() {}
}

/// What the transport counted since its start, and what it holds now.
package struct TransportCounts: Sendable, Equatable {
  /// Links that others dialled and that were let in.
  package var sessionsAccepted = 0
  /// Links that we dialled and that were answered.
  package var sessionsDialed = 0
  /// Links that we dialled in vain.
  package var dialsFailed = 0
  /// Links closed at once as there were too many.
  package var sessionsRefused = 0
  /// How often sessions had to wait to be let in, as too many came.
  package var acceptsDelayed = 0
  /// How often the kernel could not let a session in, mostly for want of descriptors.
  package var acceptsFailed = 0
  /// Links closed as the other end took too little of what was sent.
  package var sessionsTooSlow = 0
  /// Links now, those being dialled among them.
  package var sessions = 0
  /// Bytes handed up and not yet consumed.
  package var unconsumedLength = 0
  /// Bytes of sessions that wait to be sent.
  package var unsentLength = 0

  /// Nothing counted.
  package init() {}
}

/// Counts that several threads change.
final class TransportCounter: Sendable {
  private let counts = Mutex(TransportCounts())

  var now: TransportCounts { counts.withLock { $0 } }

  func count(_ change: (inout TransportCounts) -> Void) {
    counts.withLock { change(&$0) }
  }
}
