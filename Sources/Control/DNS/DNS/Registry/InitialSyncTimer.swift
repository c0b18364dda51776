// SPDX-License-Identifier: Apache-2.0

/// Decides when a newly started host has received its peers' DNS records.
///
/// A neighbour sends its full state in one burst, so the sync ends after a quiet period that
/// follows some gossip, or at a timeout. Until then an unknown name may still be in transit. Times
/// are monotonic.
public struct InitialSyncTimer: Sendable {
  /// The timeout of the initial sync.
  public static let limit = Duration.seconds(5)
  /// The time without gossip that ends the sync.
  public static let quiet = Duration.milliseconds(500)

  /// The monotonic time at which the sync ends even if gossip is still arriving.
  private let latestDeadline: Duration
  /// When the sync ends unless more gossip arrives.
  public private(set) var deadline: Duration

  /// Starts the timer, which expires immediately if there are no neighbours.
  public init(at now: Duration, hasNeighbours: Bool) {
    latestDeadline = hasNeighbours ? now + InitialSyncTimer.limit : now
    deadline = latestDeadline
  }

  /// Records the arrival of DNS gossip, restarting the quiet period.
  public mutating func handle(at now: Duration) {
    guard !isOver(at: now) else { return }
    deadline = min(latestDeadline, now + InitialSyncTimer.quiet)
  }

  /// Whether the sync has ended, so that unknown names can get NXDOMAIN.
  public func isOver(at now: Duration) -> Bool { now >= deadline }
}
