// SPDX-License-Identifier: Apache-2.0

import Inet

/// How one channel's state is compared with the neighbours' and completed from them.
///
/// It pulls from one neighbour at a time, and compares again before the next. So a host that joins
/// is sent the state once, however many neighbours it has. All that it keeps is bounded by their
/// number, and waits for the owner's digest of the moment (`take`).
struct DigestExchange: Sendable {
  /// What is to be done.
  enum Action: Sendable, Equatable {
    /// Send this to a neighbour.
    case send(DigestMessage, to: PeerName)
    /// Have the owner tell a neighbour the items of these buckets.
    case sendGossip(Set<UInt8>, to: PeerName)
  }

  private struct Pull: Sendable {
    let neighbour: PeerName
    let until: MeshInstant
    /// Whether the owner has heard something new in the answer.
    var hasUpdates: Bool = false
    /// The neighbour's total when it was over; nil: it is not.
    var after: UInt64?
  }

  let channel: GossipChannel
  /// Neighbours that are to hear our total, and whether we want theirs if it differs.
  private var recipients: [PeerName: Bool] = [:]
  /// Totals that were heard and not dealt with, the first one first.
  private var totals: [(neighbour: PeerName, total: UInt64, wantsAnswer: Bool)] = []
  /// Neighbours that pull, with their digests.
  private var requests: [PeerName: GossipDigest] = [:]
  /// Those of them whom the owner is answering.
  private var served: [PeerName] = []
  private var pull: Pull?
  /// Pulls in a row that were not answered in time.
  private var lateCount: Int = 0
  private var isDigestNeeded: Bool = false
  private var isOwnerAsked: Bool = false

  init(_ channel: GossipChannel) { self.channel = channel }

  /// When `advance` is due; nil: never.
  var deadline: MeshInstant? { pull.flatMap { $0.after == nil ? $0.until : nil } }

  /// Whether the owner is to be asked for its digest now.
  ///
  /// It is asked once at a time, so that its answer comes after all that it was told before.
  mutating func takeQuestion() -> Bool {
    guard isDigestNeeded, !isOwnerAsked else { return false }
    (isDigestNeeded, isOwnerAsked) = (false, true)
    return true
  }

  // MARK: Inputs

  /// Has a neighbour hear our total.
  mutating func offer(to neighbour: PeerName, wantsAnswer: Bool) {
    recipients[neighbour] = wantsAnswer || recipients[neighbour] == true
    isDigestNeeded = true
  }

  /// A neighbour has said its total.
  mutating func handle(total: UInt64, wantsAnswer: Bool, from neighbour: PeerName) {
    if let index = totals.firstIndex(where: { $0.neighbour == neighbour }) {
      totals[index] = (neighbour, total, wantsAnswer || totals[index].wantsAnswer)
    } else {
      totals.append((neighbour, total, wantsAnswer))
    }
    if wantsAnswer || pull == nil { isDigestNeeded = true }
  }

  /// A neighbour pulls.
  mutating func handle(pull digest: GossipDigest, from neighbour: PeerName) {
    requests[neighbour] = digest
    isDigestNeeded = true
  }

  /// A neighbour has answered our pull.
  mutating func handle(pulled total: UInt64, from neighbour: PeerName) {
    guard pull?.neighbour == neighbour else { return }
    pull?.after = total
    lateCount = 0
    isDigestNeeded = true
  }

  /// The owner has heard something new from a neighbour.
  mutating func recordUpdate(from neighbour: PeerName) {
    if pull?.neighbour == neighbour { pull?.hasUpdates = true }
  }

  /// Somebody is a neighbour no more.
  mutating func leave(_ neighbour: PeerName) {
    (recipients[neighbour], requests[neighbour]) = (nil, nil)
    totals.removeAll { $0.neighbour == neighbour }
    served.removeAll { $0 == neighbour }
    if pull?.neighbour == neighbour { (pull, isDigestNeeded) = (nil, true) }
  }

  /// Goes on to the next neighbour if one takes too long.
  ///
  /// That one gets twice the time: on a slow link the first answer is still arriving, and each
  /// further one shares the link with it.
  mutating func advance(now: MeshInstant) {
    if deadline.isDue(now) {
      (pull, isDigestNeeded, lateCount) = (nil, true, min(lateCount + 1, 4))
    }
  }

  /// Takes the owner's digest.
  mutating func take(_ own: GossipDigest, now: MeshInstant) -> [Action] {
    isOwnerAsked = false
    var steps: [Action] = answer(own)
    if let over = pull, let after = over.after {
      pull = nil
      // An answer has only so much; as long as it has news there may be more.
      if over.hasUpdates, !totals.contains(where: { $0.neighbour == over.neighbour }) {
        totals.append((over.neighbour, after, false))
      }
    }
    totals.removeAll { $0.total == own.total }
    for index in totals.indices where totals[index].wantsAnswer {
      totals[index].wantsAnswer = false
      recipients[totals[index].neighbour] = recipients[totals[index].neighbour] ?? false
    }
    // A host that is behind catches up first, or all its neighbours would pull what is outdated.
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

  /// Ends the pulls that the owner has answered by now, and has it answer the others.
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
