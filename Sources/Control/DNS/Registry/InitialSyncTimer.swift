// SPDX-License-Identifier: Apache-2.0

/// Tells when a host that has just started must have heard the names of the others.
///
/// That is as soon as neighbours have said something and then nothing for half a second, as one of
/// them says all it knows in one go; or after some seconds, whatever comes. Until then a name that
/// is not known may be one that is on its way. Times are those of a clock that never goes back.
public struct InitialSyncTimer: Sendable {
  /// How long it may take altogether.
  public static let limit = Duration.seconds(5)
  /// How long neighbours are quiet afterwards.
  public static let quiet = Duration.milliseconds(500)

  private let end: Duration
  /// When it is over, unless something is heard before; look again then.
  public private(set) var deadline: Duration

  /// Begins; a host without neighbours to wait for has nothing to exchange.
  public init(at now: Duration, hasNeighbours: Bool) {
    end = hasNeighbours ? now + InitialSyncTimer.limit : now
    deadline = end
  }

  /// A neighbour said something on the channel of names.
  public mutating func handle(at now: Duration) {
    guard !isOver(at: now) else { return }
    deadline = min(end, now + InitialSyncTimer.quiet)
  }

  /// Whether names that are not known do not exist.
  public func isOver(at now: Duration) -> Bool { now >= deadline }
}
