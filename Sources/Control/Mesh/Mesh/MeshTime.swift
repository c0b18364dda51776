// SPDX-License-Identifier: Apache-2.0

/// A point in time on a monotonic clock.
public struct MeshInstant: Hashable, Comparable, Sendable, BitwiseCopyable {
  /// Nanoseconds since an arbitrary epoch.
  public let nanoseconds: UInt64

  public init(nanoseconds: UInt64) { self.nanoseconds = nanoseconds }

  /// Adds a duration, saturating at zero and on overflow.
  public func advanced(by duration: Duration) -> MeshInstant {
    let sum = Int64(clamping: nanoseconds).addingReportingOverflow(duration.nanoseconds)
    return MeshInstant(nanoseconds: UInt64(clamping: sum.overflow ? .max : sum.partialValue))
  }

  /// Returns `other` minus this instant.
  public func duration(to other: MeshInstant) -> Duration {
    .nanoseconds(Int64(clamping: other.nanoseconds) - Int64(clamping: nanoseconds))
  }

  public static func < (left: MeshInstant, right: MeshInstant) -> Bool {
    left.nanoseconds < right.nanoseconds
  }
}

extension Duration {
  /// The duration in nanoseconds, saturating at about 292 years.
  package var nanoseconds: Int64 {
    // `components` divides 128 bits. Up to 9 s, 64 bits suffice.
    if let short = Int64(exactly: self.attoseconds) { return short / 1_000_000_000 }
    let (seconds, attoseconds) = components
    let whole = seconds.multipliedReportingOverflow(by: 1_000_000_000)
    let sum = whole.partialValue.addingReportingOverflow(attoseconds / 1_000_000_000)
    return whole.overflow || sum.overflow ? (seconds < 0 ? .min : .max) : sum.partialValue
  }
}

/// The timeouts and intervals of the mesh protocol.
enum MeshTiming {
  /// The timeout for receiving the protocol header.
  static let header = Duration.seconds(10)
  /// The timeout for the whole handshake. Partial data does not extend it.
  static let handshake = Duration.seconds(20)
  /// The TCP heartbeat interval.
  static let heartbeat = Duration.seconds(30)
  /// The TCP heartbeat interval with the `quiet` feature until an overlay is established.
  static let heartbeatPending: Duration = .seconds(2)
  /// The receive timeout of a TCP session.
  static let silence = Duration.seconds(60)
  /// In a peer name conflict, the delay before traffic proves that the existing peer is alive.
  static let nameConflictProofDelay = Duration.seconds(1)
  /// In a peer name conflict, the timeout for the existing peer. It allows for one lost Weave Net
  /// heartbeat.
  static let nameConflict = Duration.seconds(21)
  /// The name conflict timeout for a Weft neighbour, just above its overlay heartbeat timeout.
  static let nameConflictFastTimeout = Duration.seconds(9)
  /// The name conflict timeout for a non-neighbour, which must answer the probe. It allows for
  /// several long hops and TCP retransmissions.
  static let nameConflictRemoteTimeout = Duration.seconds(3)
  /// The name conflict timeout for a non-neighbour that has probably restarted.
  static let nameConflictRestartTimeout = Duration.milliseconds(500)
  /// The interval between periodic gossip rounds.
  static let gossip = Duration.seconds(30)
  /// The batching delay for announcing local topology changes.
  static let announcement = Duration.seconds(1)
  /// The batching delay for relaying topology updates. Weave Net waits up to twice as long.
  static let news = Duration.milliseconds(50)
  /// The timeout before a gossip request is retried with another neighbour.
  static let answer: Duration = .seconds(2)
  /// The delay from a topology update to the garbage collection of unreachable peers.
  static let collection = Duration.seconds(1)
  /// The minimum lifetime of a frame key.
  static let rekeyIntervalMin = Duration.seconds(1)
  /// The minimum interval between route calculations.
  static let routes = Duration.milliseconds(100)
  /// The maximum delay between route calculations in a large topology.
  static let routesMax = Duration.seconds(10)
}

extension Optional<MeshInstant> {
  func isDue(_ now: MeshInstant) -> Bool { map { $0 <= now } ?? false }

  /// Returns the earlier deadline, treating nil as never.
  package func earlier(_ other: MeshInstant?) -> MeshInstant? {
    guard let own = self, let other else { return self ?? other }
    return Swift.min(own, other)
  }
}
