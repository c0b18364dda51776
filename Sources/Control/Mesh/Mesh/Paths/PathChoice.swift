// SPDX-License-Identifier: Apache-2.0

public import Inet

/// One way to reach a peer.
public enum PathKind: Sendable, Hashable {
  case udp(PathRoute)
  /// The frame stream of the session.
  case tcp
  /// Through this neighbour.
  case relay(PeerName)
}

/// Why a candidate carries frames, or why it does not.
public enum PathVerdict: String, Sendable {
  case chosen
  case silent
  /// The path's MTU is not known yet, or too small.
  case narrow
  /// The relay, or this host, has to keep sending straight to the peer, which rules out loops.
  case mayLoop = "may_loop"
  /// `mesh.force_tcp` is set, or the peer has moved both directions to TCP.
  case excluded
  case lossy
  case slower
  /// The path was left because of loss, and has not been free of loss for long enough.
  case suspended
  /// The path is better, and takes over if it stays so.
  case pending
  /// Nothing has called for measuring the path, or the current one.
  case unmeasured
  /// The path is not better by enough to move.
  case noGain = "no_gain"
}

/// A row of the table of paths to one peer.
struct PathCandidate: Sendable {
  let kind: PathKind
  /// Nil until the path is measured.
  var quality: PathQuality?
  /// The preference among UDP routes, lowest first.
  var rank: Int = 0
  /// Why the path cannot carry frames; nil if it can.
  var obstacle: PathVerdict?
  /// False while a relay's promise or the end-to-end keys are still missing.
  var isReady: Bool = true
  /// Whether `quality` includes the last few seconds.
  var isFresh: Bool = true
  /// Whether frames are lost although pings pass.
  var isPoliced: Bool = false

  fileprivate var isUDP: Bool { if case .udp = kind { true } else { false } }

  /// UDP before TCP before relays, which spend a third host's bandwidth.
  fileprivate var order: Int { isUDP ? rank : kind == .tcp ? 10 : 20 }

  /// Orders candidates that are all good enough. TCP inside TCP counts double.
  fileprivate var cost: Duration {
    guard let quality else { return .seconds(10) }
    return quality.roundTrip * (kind == .tcp ? 2 : 1) + PathChoice.lossCost * quality.loss
      + .milliseconds(isUDP ? rank : kind == .tcp ? 20 : 5)
  }
}

/// The path that frames to one peer take, and the history that keeps the choice stable
/// (docs/internals/paths.md).
struct PathChoice: Sendable {
  /// In what a candidate beats the current path.
  enum Advantage: Sendable { case loss, policing, roundTrip, rank }

  /// The round-trip time that is worth as much as the loss of all pings.
  fileprivate static let lossCost: Duration = .seconds(2)
  /// The loss from which a path is suspect.
  private static let lossTolerance: Double = 0.015
  /// The pings that show a path to be free of loss.
  private static let probationCount: Double = 60
  private static let suspensions: ClosedRange<Duration> = .seconds(30) ... .seconds(1800)

  /// Nil if no candidate can carry frames.
  private(set) var kind: PathKind?
  /// Nil if the former path has failed.
  private(set) var advantage: Advantage?
  /// A better candidate, and since when it has been better.
  private(set) var challenger: (kind: PathKind, since: MeshInstant)?
  /// Whether the choice depends on a precise measurement of loss.
  private(set) var needsSamples: Bool = false
  /// The paths that were left because of loss. Each suspension is longer than the one before.
  private var suspended: [PathKind: (until: MeshInstant, length: Duration, isPoliced: Bool)] = [:]

  var relay: PeerName? { if case .relay(let name) = kind { name } else { nil } }
  var route: PathRoute? { if case .udp(let route) = kind { route } else { nil } }
  var challengingRelay: PeerName? {
    if case .relay(let name) = challenger?.kind { name } else { nil }
  }

  /// Returns the choice that follows this one. Among equal candidates the first wins.
  ///
  /// A policer drops nothing on an unused path, so its suspension lasts while traffic `isBulk`.
  func next(among candidates: [PathCandidate], isBulk: Bool, now: MeshInstant) -> PathChoice {
    var next: PathChoice = self
    next.suspended = suspended.filter { $1.until.duration(to: now) < Self.suspensions.upperBound }
    for (kind, one) in next.suspended where isBulk && one.isPoliced && now < one.until {
      next.suspended[kind]?.until = max(one.until, now.advanced(by: Self.suspensions.lowerBound))
    }
    (next.challenger, next.needsSamples) = (nil, false)
    let usable: [PathCandidate] = candidates.filter { $0.obstacle == nil }
    guard let current = usable.first(where: { $0.kind == kind && $0.isReady }) else {
      // TCP is opened only if no UDP route is left, or once TCP has proved better.
      func key(_ one: PathCandidate) -> (Int, Int, Duration) {
        (isSuspended(one, now: now) || one.kind == .tcp ? 1 : 0, one.order, one.cost)
      }
      (next.kind, next.advantage) = (usable.filter(\.isReady).min { key($0) < key($1) }?.kind, nil)
      return next
    }
    // The hop to a relay is UDP too, so only TCP is sure to avoid a policer.
    let hasTCP: Bool = usable.contains { $0.kind == .tcp }
    let better: [PathCandidate] = usable.filter { one in
      guard !isSuspended(one, now: now), let advantage = advantage(of: one, over: current) else {
        return false
      }
      return advantage != .policing || !hasTCP || one.kind == .tcp
    }
    let loss: Double = current.quality?.withoutQueue.loss ?? 0
    next.needsSamples =
      (usable.count > 1 && (current.isPoliced || loss >= Self.lossTolerance))
      || better.contains(where: isOnProbation)
    let proven: [PathCandidate] = better.filter { !isOnProbation($0) }
    guard
      let best = proven.first(where: { $0.kind == challenger?.kind && $0.kind != .tcp })
        ?? proven.min(by: { $0.cost < $1.cost }), let advantage = advantage(of: best, over: current)
    else { return next }
    let since: MeshInstant = challenger.flatMap { $0.kind == best.kind ? $0.since : nil } ?? now
    guard best.isReady, best.isFresh || advantage == .rank,
      since.duration(to: now) >= Self.confirmation(of: advantage, for: best.kind)
    else {
      next.challenger = (best.kind, since)
      return next
    }
    if advantage == .loss || advantage == .policing {
      next.suspend(current.kind, isPoliced: advantage == .policing, now: now)
    }
    (next.kind, next.advantage, next.needsSamples) = (best.kind, advantage, false)
    return next
  }

  func verdict(
    on candidate: PathCandidate, among candidates: [PathCandidate], now: MeshInstant
  ) -> PathVerdict {
    if let obstacle: PathVerdict = candidate.obstacle { return obstacle }
    guard let current = candidates.first(where: { $0.kind == kind }) else { return .pending }
    if candidate.kind == kind { return .chosen }
    if isLossier(candidate, than: current) { return .lossy }
    if isSuspended(candidate, now: now) { return .suspended }
    guard advantage(of: candidate, over: current) == nil else {
      return isOnProbation(candidate) ? .suspended : .pending
    }
    guard let own = candidate.quality, let other = current.quality else { return .unmeasured }
    return Self.isCloseBehind(own, other) ? .noGain : .slower
  }

  // MARK: Comparing two paths

  /// The current path's queue is left out, because it would move along with the traffic.
  private func advantage(of candidate: PathCandidate, over current: PathCandidate) -> Advantage? {
    let outranks: Bool = candidate.isUDP && candidate.order < current.order
    guard let own = candidate.quality, let measured = current.quality else {
      return outranks ? .rank : nil
    }
    let other: PathQuality = measured.withoutQueue
    if other.isClearlyLossier(than: own),
      own.roundTrip <= other.roundTrip + Self.lossCost * (other.loss - own.loss)
    {
      return .loss
    }
    guard !isLossier(candidate, than: current) else { return nil }
    if current.isPoliced, !measured.isFull, !candidate.isUDP, own.loss < Self.lossTolerance,
      own.sampleCount >= Self.probationCount
    {
      return .policing
    }
    guard candidate.kind != .tcp else { return nil }
    // The first answers are often late, which must not keep frames on a relay.
    let isNew: Bool = own.sampleCount < 3
    // A preferred path may never have been measured without a queue that both share, unless it has
    // already lost by its round trip.
    let isClose: Bool =
      self.advantage == .roundTrip
      ? Self.isCloseBehind(own.withoutQueue, other) : Self.isCloseBehind(own, measured)
    if outranks, current.kind == .tcp || (isNew && !current.isUDP) || isClose { return .rank }
    return !isNew && own.roundTrip * 1.3 + .milliseconds(5) < other.roundTrip ? .roundTrip : nil
  }

  /// Half the margin by which a path must be faster. The other half is the hysteresis.
  private static func isCloseBehind(_ own: PathQuality, _ other: PathQuality) -> Bool {
    own.roundTrip < other.roundTrip * 1.15 + .microseconds(2500)
  }

  private func isLossier(_ candidate: PathCandidate, than current: PathCandidate) -> Bool {
    guard let own = candidate.quality, let other = current.quality else { return false }
    return own.isClearlyLossier(than: other)
      || (suspended[candidate.kind] != nil && own.loss > other.loss + Self.lossTolerance)
  }

  /// How long an advantage must last. A new queue reaches a relay's report up to 4 s late, and TCP
  /// waits for the relays' reports.
  private static func confirmation(of advantage: Advantage, for kind: PathKind) -> Duration {
    switch advantage {
    case .rank: .zero
    case .loss, .policing: .seconds(kind == .tcp ? 3 : 1)
    case .roundTrip: .seconds(5)
    }
  }

  // MARK: Suspensions

  private func isSuspended(_ candidate: PathCandidate, now: MeshInstant) -> Bool {
    suspended[candidate.kind].map { now < $0.until } ?? false
  }

  private func isOnProbation(_ candidate: PathCandidate) -> Bool {
    suspended[candidate.kind] != nil && candidate.quality?.sampleCount ?? 0 < Self.probationCount
  }

  private mutating func suspend(_ kind: PathKind, isPoliced: Bool, now: MeshInstant) {
    let length: Duration =
      suspended[kind].map { min($0.length * 4, Self.suspensions.upperBound) }
      ?? Self.suspensions.lowerBound
    suspended[kind] = (now.advanced(by: length), length, isPoliced)
  }
}
