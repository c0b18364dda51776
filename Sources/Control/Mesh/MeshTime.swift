// SPDX-License-Identifier: Apache-2.0

/// A moment of a clock that never goes back.
public struct MeshInstant: Hashable, Comparable, Sendable, BitwiseCopyable {
  /// Nanoseconds since some moment before the start.
  public let nanoseconds: UInt64

  /// Wraps a clock's reading.
  public init(nanoseconds: UInt64) { self.nanoseconds = nanoseconds }

  /// The moment `duration` later; a negative one leads back, at most to the clock's zero.
  public func advanced(by duration: Duration) -> MeshInstant {
    let sum = Int64(clamping: nanoseconds).addingReportingOverflow(duration.nanoseconds)
    return MeshInstant(nanoseconds: UInt64(clamping: sum.overflow ? .max : sum.partialValue))
  }

  /// How much later `other` is; negative if it is earlier.
  public func duration(to other: MeshInstant) -> Duration {
    .nanoseconds(Int64(clamping: other.nanoseconds) - Int64(clamping: nanoseconds))
  }

  /// Orders by time.
  public static func < (left: MeshInstant, right: MeshInstant) -> Bool {
    left.nanoseconds < right.nanoseconds
  }
}

extension Duration {
  /// Whole nanoseconds, some 292 years at most.
  package var nanoseconds: Int64 {
    let (seconds, attoseconds) = components
    let whole = seconds.multipliedReportingOverflow(by: 1_000_000_000)
    let sum = whole.partialValue.addingReportingOverflow(attoseconds / 1_000_000_000)
    return whole.overflow || sum.overflow ? (seconds < 0 ? .min : .max) : sum.partialValue
  }
}

/// How long things take in a mesh.
enum MeshTiming {
  /// Until a stranger must have sent the protocol's header.
  static let header = Duration.seconds(10)
  /// Until a stranger must have presented itself: bytes that trickle do not extend it.
  static let handshake = Duration.seconds(20)
  /// Between heartbeats of a TCP session.
  static let heartbeat = Duration.seconds(30)
  /// The same with the feature `quiet` while no frames pass: TCP is seen to work, or not.
  static let heartbeatPending: Duration = .seconds(2)
  /// Without any message a connection is dead.
  static let silence = Duration.seconds(60)
  /// From when on a word of a peer shows that it lives although another one has its name.
  static let contestProof = Duration.seconds(1)
  /// Without a word for so long such a peer is gone: one heartbeat of Weave's may be lost.
  static let nameConflict = Duration.seconds(21)
  /// The same with another Weft peer; its overlays have failed by then.
  static let contestLively = Duration.seconds(9)
  /// The same with one that is behind others: it has to answer.
  static let contestDistant = Duration.milliseconds(500)
  /// Between two sendings of everything that is known.
  static let gossip = Duration.seconds(30)
  /// Changes of the topology that are told together.
  static let announcement = Duration.seconds(1)
  /// News of others that are passed on together; Weave's wait for its routes, up to twice as long.
  static let news = Duration.milliseconds(50)
  /// Until another neighbour is asked for what one was asked for.
  static let answer: Duration = .seconds(2)
  /// From an update to the search for peers that are gone.
  static let collection = Duration.seconds(1)
  /// Between two keys of one direction, at least.
  static let rekeyIntervalMin = Duration.seconds(1)
  /// Between two calculations of all routes.
  static let routes = Duration.milliseconds(100)
  /// The same where they take long.
  static let routesMax = Duration.seconds(10)
}

extension Optional<MeshInstant> {
  /// Whether the moment has come.
  func isDue(_ now: MeshInstant) -> Bool { map { $0 <= now } ?? false }

  /// The earlier of two moments, of which nil is never.
  func earlier(_ other: MeshInstant?) -> MeshInstant? {
    guard let own = self, let other else { return self ?? other }
    return Swift.min(own, other)
  }
}
