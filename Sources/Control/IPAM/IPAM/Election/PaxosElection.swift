// SPDX-License-Identifier: Apache-2.0

public import Inet

/// Identifies a Paxos participant. A restarted peer gets a new ID unless its vote was saved.
public struct PaxosNodeID: Hashable, Comparable, Sendable, Codable {
  public var name: PeerName
  /// A random number chosen at daemon start.
  public var uid: UInt64

  public init(_ name: PeerName, uid: UInt64) {
    self.name = name
    self.uid = uid
  }

  public static func < (left: PaxosNodeID, right: PaxosNodeID) -> Bool {
    (left.name, left.uid) < (right.name, right.uid)
  }
}

/// A Paxos proposal number. Round 0 means no proposal.
public struct PaxosProposal: Hashable, Comparable, Sendable, Codable {
  public var round: UInt64
  public var proposer: PaxosNodeID

  static let none = PaxosProposal(round: 0, proposer: PaxosNodeID(.unknown, uid: 0))

  public static func < (left: PaxosProposal, right: PaxosProposal) -> Bool {
    (left.round, left.proposer) < (right.round, right.proposer)
  }
}

/// The state of one Paxos acceptor.
public struct PaxosVote: Hashable, Sendable, Codable {
  /// The highest proposal promised; lower ones are rejected.
  public var promise = PaxosProposal.none
  /// The last proposal accepted.
  public var accepted = PaxosProposal.none
  /// The accepted value: the peers among which the range is divided.
  public var value: [PeerName] = []
  /// The proposal that first had this value.
  public var origin = PaxosProposal.none
}

/// Single-decree Paxos over gossip, which chooses the peers of the initial address ring.
struct PaxosElection: Sendable {
  let me: PaxosNodeID
  let quorum: Int
  var votes: [PaxosNodeID: PaxosVote] = [:]

  /// This host's vote, or nil before the first proposal.
  var vote: PaxosVote? { votes[me] }

  init(me: PaxosNodeID, peerCount: Int) {
    self.me = me
    quorum = max(1, peerCount) / 2 + 1
  }

  /// Starts a proposal with a round above all known ones.
  mutating func propose() {
    let round = votes.values.map(\.promise.round).max() ?? 0
    votes[me, default: PaxosVote()].promise = PaxosProposal(round: round + 1, proposer: me)
  }

  /// Merges received votes and returns whether any was new.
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

  /// Runs one Paxos step and returns whether our vote changed.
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

  /// The chosen peers, or nil without consensus.
  ///
  /// A quorum must have accepted the same proposal. Weave Net requires only the same origin, which
  /// two values can both satisfy; the stricter rule reaches the same ring slightly later.
  var result: [PeerName]? {
    var counts: [PaxosProposal: Int] = [:]
    for vote in votes.values where vote.accepted.round > 0 {
      counts[vote.accepted, default: 0] += 1
      if counts[vote.accepted, default: 0] >= quorum, !vote.value.isEmpty { return vote.value }
    }
    return nil
  }
}
