// SPDX-License-Identifier: Apache-2.0

/// One attempt of two hosts to open their NATs to each other.
///
/// A datagram that reaches a Linux router before the host behind the router has sent one occupies
/// the host's port, and the router then maps the host to another. Both ends therefore raise the TTL
/// of their probes in lockstep, so that each opens its own NAT before a probe reaches the other.
struct PunchRound: Sendable {
  enum Role: UInt8, Sendable {
    /// Probes the peer's candidates.
    case plain
    /// Probes one address from many local ports, each of which gets a mapping.
    case searcher
    /// Opens its NAT to many ports of the searcher's address.
    case listener

    var counterpart: Role { self == .plain ? .plain : self == .searcher ? .listener : .searcher }
  }

  struct Batch: Sendable {
    let routes: ArraySlice<PathRoute>
    let isFirstStep: Bool
    /// The IP TTL of the probes; nil for the default.
    let timeToLive: UInt8?
  }

  private static let timesToLive: [UInt8] = [2, 3, 4, 6]
  private static let batchCount: Int = 64
  private static let batchPause: Duration = .milliseconds(8)
  /// The time for a worker to send a step's probes, before the peer hears of the step.
  private static let settling: Duration = .milliseconds(30)
  private static let answerPause: Duration = .milliseconds(200)
  private static let repeatPause: Duration = .milliseconds(500)
  private static let repeatCountMax: Int = 6

  var role: Role
  /// In a port search, the searcher's first local port, or the one the listener heard from; else 0.
  var port: UInt16 = 0
  /// Whether the peer needs an offer with this round's progress.
  var isOfferDue: Bool = true
  private(set) var completedSteps: UInt8 = 0
  /// When to call `advance`; nil once the round is over.
  private(set) var deadline: MeshInstant?
  /// The routes to probe; nil until the peer has joined the round.
  private(set) var routes: [PathRoute]?

  private var peerCompletedSteps: UInt8 = 0
  /// The probes sent in the current step; nil while waiting for the peer.
  private var sentCount: Int?
  private var offerRepeatCount: Int = 0

  init(_ role: Role, now: MeshInstant) {
    self.role = role
    deadline = now.advanced(by: Self.repeatPause)
  }

  /// The number of steps: one for each low TTL, then some to repeat probes and await answers.
  private var stepCount: Int { Self.timesToLive.count + (role == .plain ? 2 : 3) }

  private var mayBeginStep: Bool {
    routes != nil && peerCompletedSteps >= min(completedSteps, UInt8(Self.timesToLive.count))
  }

  mutating func setRoutes(_ routes: [PathRoute]) { self.routes = routes }

  mutating func recordRemoteSteps(_ count: UInt8, now: MeshInstant) {
    peerCompletedSteps = max(peerCompletedSteps, count)
    if sentCount == nil, deadline != nil, mayBeginStep { (sentCount, deadline) = (0, now) }
  }

  /// Returns the probes to send now.
  mutating func advance(now: MeshInstant) -> Batch? {
    guard deadline.isDue(now) else { return nil }
    guard let sent: Int = sentCount, let routes else {
      offerRepeatCount += 1
      isOfferDue = offerRepeatCount <= Self.repeatCountMax
      deadline = isOfferDue ? now.advanced(by: Self.repeatPause) : nil
      return nil
    }
    guard sent == 0 || sent < routes.count else {
      completeStep(now: now)
      return advance(now: now)
    }
    let step = Int(completedSteps)
    let timeToLive: UInt8? = Self.timesToLive.dropFirst(step).first
    let isSilent: Bool =
      role == .listener ? timeToLive == nil : role == .searcher && step > Self.timesToLive.count
    let isLast: Bool = isSilent || sent + Self.batchCount >= routes.count
    sentCount = isLast ? .max : sent + Self.batchCount
    deadline = now.advanced(
      by: !isLast ? Self.batchPause : timeToLive == nil ? Self.answerPause : Self.settling)
    guard !isSilent else { return nil }
    return Batch(
      routes: routes.dropFirst(sent).prefix(Self.batchCount), isFirstStep: step == 0,
      timeToLive: timeToLive)
  }

  private mutating func completeStep(now: MeshInstant) {
    completedSteps += 1
    if completedSteps <= Self.timesToLive.count { isOfferDue = true }
    sentCount = nil
    deadline = completedSteps < stepCount ? now.advanced(by: Self.repeatPause) : nil
    recordRemoteSteps(peerCompletedSteps, now: now)
  }
}
