// SPDX-License-Identifier: Apache-2.0

public import Inet

/// One run of a peer, as a voter: after a restart it is another one unless its vote was saved.
public struct PaxosNodeID: Hashable, Comparable, Sendable, Codable {
  /// The peer.
  public var name: PeerName
  /// Drawn at its start.
  public var uid: UInt64

  /// Names a run.
  public init(_ name: PeerName, uid: UInt64) {
    self.name = name
    self.uid = uid
  }

  /// Orders by name, then by run.
  public static func < (left: PaxosNodeID, right: PaxosNodeID) -> Bool {
    (left.name, left.uid) < (right.name, right.uid)
  }
}

/// An attempt to agree; of two the higher one wins.
///
/// Round 0 is no attempt.
public struct PaxosProposal: Hashable, Comparable, Sendable, Codable {
  /// Counts attempts.
  public var round: UInt64
  /// Who made it.
  public var proposer: PaxosNodeID

  static let none = PaxosProposal(round: 0, proposer: PaxosNodeID(.unknown, uid: 0))

  /// Orders by round, then by proposer.
  public static func < (left: PaxosProposal, right: PaxosProposal) -> Bool {
    (left.round, left.proposer) < (right.round, right.proposer)
  }
}

/// What an elector has promised and accepted.
public struct PaxosVote: Hashable, Sendable, Codable {
  /// It accepts nothing below this.
  public var promise = PaxosProposal.none
  /// The last that it accepted.
  public var accepted = PaxosProposal.none
  /// What it accepted: the peers that the range is to be divided among.
  public var value: [PeerName] = []
  /// The proposal that first had this value.
  public var origin = PaxosProposal.none

  init() {}
}

/// How the first peers agree who divides the range: Paxos, with everybody's vote in the gossip.
struct PaxosElection: Sendable {
  let me: PaxosNodeID
  /// How many votes decide.
  let quorum: Int
  var votes: [PaxosNodeID: PaxosVote] = [:]

  /// Ours; nil before there was anything to promise.
  var vote: PaxosVote? { votes[me] }

  init(me: PaxosNodeID, peerCount: Int) {
    self.me = me
    quorum = max(1, peerCount) / 2 + 1
  }

  /// Makes an attempt above all that are known.
  mutating func propose() {
    let round = votes.values.map(\.promise.round).max() ?? 0
    votes[me, default: PaxosVote()].promise = PaxosProposal(round: round + 1, proposer: me)
  }

  /// Takes what is newer of others' knowledge; true if anything was.
  mutating func merge(_ others: [PaxosNodeID: PaxosVote]) -> Bool {
    var isNew = false
    for (elector, theirs) in others {
      guard var vote = votes[elector] else {
        guard votes.count < IPAMMessageLimits.electorCount else { continue }
        votes[elector] = theirs
        isNew = true
        continue
      }
      if theirs.promise > vote.promise {
        vote.promise = theirs.promise
        isNew = true
      }
      if theirs.accepted > vote.accepted {
        (vote.accepted, vote.value, vote.origin) = (theirs.accepted, theirs.value, theirs.origin)
        isNew = true
      }
      votes[elector] = vote
    }
    return isNew
  }

  /// Votes on what is known; true if our vote is another one now.
  mutating func decide() -> Bool {
    let before = votes[me]
    var mine = before ?? PaxosVote()
    mine.promise = votes.values.map(\.promise).max() ?? .none
    guard mine.promise.round > 0 else { return false }
    votes[me] = mine
    if mine.promise.proposer == me, mine.accepted < mine.promise {
      let promised = votes.values.filter { $0.promise == mine.promise }
      if promised.count >= quorum {
        let earlier = promised.max { $0.accepted < $1.accepted }
        let hasValue = (earlier?.accepted.round ?? 0) > 0
        mine.value = hasValue ? earlier?.value ?? [] : Set(votes.keys.map(\.name)).sorted()
        mine.origin = hasValue ? earlier?.origin ?? mine.promise : mine.promise
        mine.accepted = mine.promise
      }
    }
    let accepted = votes.values.first { $0.accepted == mine.promise }
    if let accepted, mine.accepted < mine.promise {
      (mine.accepted, mine.value, mine.origin) = (
        accepted.accepted, accepted.value, accepted.origin
      )
    }
    votes[me] = mine
    return mine != before
  }

  /// What is agreed; nil as long as nothing is.
  ///
  /// A quorum has to have accepted the same proposal. Weave is content with the same origin, which
  /// two values can have reached; whoever waits for a vote more gets the same ring later.
  var result: [PeerName]? {
    var counts: [PaxosProposal: Int] = [:]
    for vote in votes.values where vote.accepted.round > 0 {
      counts[vote.accepted, default: 0] += 1
      if counts[vote.accepted, default: 0] >= quorum, !vote.value.isEmpty { return vote.value }
    }
    return nil
  }
}
