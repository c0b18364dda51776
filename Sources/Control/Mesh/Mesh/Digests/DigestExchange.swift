// SPDX-License-Identifier: Apache-2.0

import Inet

/// Digest-based anti-entropy for one gossip channel.
///
/// It pulls from one neighbour at a time and compares again before the next, so a joining host
/// receives the state only once. Memory is bounded by the number of neighbours. Work is deferred
/// until the channel's owner supplies its current digest to `take`.
struct DigestExchange: Sendable {
  enum Action: Sendable, Equatable {
    case send(DigestMessage, to: PeerName)
    /// Ask the channel's owner to send the items in these buckets to a neighbour.
    case sendGossip(Set<UInt8>, to: PeerName)
  }

  private struct Pull: Sendable {
    let neighbour: PeerName
    /// When the pull times out.
    let until: MeshInstant
    /// Whether the pull has delivered any new items.
    var hasUpdates: Bool = false
    /// The neighbour's digest total at completion; nil while the pull is in progress.
    var after: UInt64?
  }

  let channel: GossipChannel
  /// The neighbours to send our digest total to, and whether each should reply on a mismatch.
  private var recipients: [PeerName: Bool] = [:]
  /// Received digest totals awaiting comparison, oldest first.
  private var totals: [(neighbour: PeerName, total: UInt64, wantsAnswer: Bool)] = []
  /// Pending pull requests, with each neighbour's digest.
  private var requests: [PeerName: GossipDigest] = [:]
  /// The neighbours whose pull the channel's owner is currently serving.
  private var served: [PeerName] = []
  private var pull: Pull?
  /// The number of consecutive pull timeouts.
  private var lateCount: Int = 0
  private var isDigestNeeded: Bool = false
  /// Whether the channel's owner has been asked for the local digest and has yet to supply it.
  private var isDigestRequested: Bool = false

  init(_ channel: GossipChannel) { self.channel = channel }

  /// When the current pull times out, if any.
  var deadline: MeshInstant? { pull.flatMap { $0.after == nil ? $0.until : nil } }

  /// Returns whether to request the digest from the channel's owner. Only one request is
  /// outstanding, so the reply reflects all earlier messages.
  mutating func takeDigestRequest() -> Bool {
    guard isDigestNeeded, !isDigestRequested else { return false }
    (isDigestNeeded, isDigestRequested) = (false, true)
    return true
  }

  // MARK: Inputs

  /// Queues our digest total for sending to a neighbour.
  mutating func offer(to neighbour: PeerName, wantsAnswer: Bool) {
    recipients[neighbour] = wantsAnswer || recipients[neighbour] == true
    isDigestNeeded = true
  }

  /// Handles a neighbour's digest total.
  mutating func handle(total: UInt64, wantsAnswer: Bool, from neighbour: PeerName) {
    if let index = totals.firstIndex(where: { $0.neighbour == neighbour }) {
      totals[index] = (neighbour, total, wantsAnswer || totals[index].wantsAnswer)
    } else {
      totals.append((neighbour, total, wantsAnswer))
    }
    if wantsAnswer || pull == nil { isDigestNeeded = true }
  }

  /// Handles a neighbour's pull request.
  mutating func handle(pull digest: GossipDigest, from neighbour: PeerName) {
    requests[neighbour] = digest
    isDigestNeeded = true
  }

  /// Handles the completion of our pull.
  mutating func handle(pulled total: UInt64, from neighbour: PeerName) {
    guard pull?.neighbour == neighbour else { return }
    pull?.after = total
    lateCount = 0
    isDigestNeeded = true
  }

  /// Records that gossip from a neighbour contained new items.
  mutating func recordUpdate(from neighbour: PeerName) {
    if pull?.neighbour == neighbour { pull?.hasUpdates = true }
  }

  mutating func leave(_ neighbour: PeerName) {
    (recipients[neighbour], requests[neighbour]) = (nil, nil)
    totals.removeAll { $0.neighbour == neighbour }
    served.removeAll { $0 == neighbour }
    if pull?.neighbour == neighbour { (pull, isDigestNeeded) = (nil, true) }
  }

  /// Abandons a timed-out pull and doubles the timeout, because on a slow link the next response
  /// competes with the one still arriving.
  mutating func advance(now: MeshInstant) {
    if deadline.isDue(now) {
      (pull, isDigestNeeded, lateCount) = (nil, true, min(lateCount + 1, 4))
    }
  }

  /// Processes pending work against the current local digest.
  mutating func take(_ own: GossipDigest, now: MeshInstant) -> [Action] {
    isDigestRequested = false
    var steps: [Action] = answer(own)
    if let over = pull, let after = over.after {
      pull = nil
      // Responses are limited in size, so keep pulling while they bring new items.
      if over.hasUpdates, !totals.contains(where: { $0.neighbour == over.neighbour }) {
        totals.append((over.neighbour, after, false))
      }
    }
    totals.removeAll { $0.total == own.total }
    for index in totals.indices where totals[index].wantsAnswer {
      totals[index].wantsAnswer = false
      recipients[totals[index].neighbour] = recipients[totals[index].neighbour] ?? false
    }
    // Catch up before advertising, or all neighbours would pull outdated state.
    guard pull == nil else { return steps }
    for (neighbour, wantsAnswer) in recipients.sorted(by: { $0.key < $1.key }) {
      steps.append(.send(.total(channel, own.total, wantsAnswer: wantsAnswer), to: neighbour))
    }
    recipients = [:]
    guard !totals.isEmpty else { return steps }
    let next: PeerName = totals.removeFirst().neighbour
    let until: MeshInstant = now.advanced(by: MeshTiming.answer * (1 << lateCount))
    pull = Pull(neighbour: next, until: until)
    return steps + [.send(.pull(channel, own), to: next)]
  }

  /// Completes the pulls already served and starts serving new ones.
  private mutating func answer(_ own: GossipDigest) -> [Action] {
    var steps: [Action] = served.map { .send(.pulled(channel, own.total), to: $0) }
    served = []
    for (neighbour, theirs) in requests.sorted(by: { $0.key < $1.key }) {
      let buckets: Set<UInt8> = own.buckets(differingFrom: theirs)
      if buckets.isEmpty {
        steps.append(.send(.pulled(channel, own.total), to: neighbour))
      } else {
        steps.append(.sendGossip(buckets, to: neighbour))
        served.append(neighbour)
        isDigestNeeded = true
      }
    }
    requests = [:]
    return steps
  }
}
