// SPDX-License-Identifier: Apache-2.0

internal import Gob
internal import Inet

extension IPAMGossipState {
  /// Decodes a peer's state, enforcing `IPAMMessageLimits`.
  init(gob: [UInt8]) throws(AddressError) {
    let state = try GobReader.structure(gob)
    let parts = try GobReader.reading { () throws(GobError) in
      (
        time: try state.int("Now"), nicknames: try state.map("Nicknames") ?? [],
        votes: try state.map("Paxos"), ring: try state.structure("Ring")
      )
    }
    time = Int(parts.time)
    guard parts.nicknames.count <= IPAMMessageLimits.peerCount else {
      throw .malformed("the nicknames of \(parts.nicknames.count) peers")
    }
    for entry in parts.nicknames {
      let (name, nickname) = try GobReader.reading { () throws(GobError) in
        (try entry.key.uint(at: 0), try entry.value.string(at: 0))
      }
      guard nickname.utf8.count <= IPAMMessageLimits.nicknameLength else {
        throw .malformed("a nickname of \(nickname.utf8.count) bytes")
      }
      nicknames[try Self.peer(name)] = nickname
    }
    votes = try parts.votes.map(Self.votes)
    let ring = try parts.ring.map(Self.ring)
    self.ring = ring?.isEmpty == false ? ring : nil
  }

  static func peer(_ number: UInt64) throws(AddressError) -> PeerName {
    let name = PeerName(bits: number)
    guard name.bits == number, name != .unknown else { throw .malformed("the peer name \(number)") }
    return name
  }

  private static func peers(_ values: [GobValue]) throws(AddressError) -> [PeerName] {
    guard values.count <= IPAMMessageLimits.peerCount else {
      throw .malformed("a list of \(values.count) peers")
    }
    var peers: [PeerName] = []
    for value in values {
      peers.append(try peer(GobReader.reading { () throws(GobError) in try value.uint(at: 0) }))
    }
    return peers
  }

  // MARK: The ring

  static func ring(_ gob: GobStructure) throws(AddressError) -> AddressRing {
    let (start, end, entries, seeds) = try GobReader.reading { () throws(GobError) in
      (
        try gob.uint("Start"), try gob.uint("End"), try gob.sequence("Entries"),
        try gob.sequence("Seeds")
      )
    }
    guard let start = UInt32(exactly: start), let end = UInt32(exactly: end), start < end else {
      throw .malformed("a ring from \(start) to \(end)")
    }
    guard entries.count <= IPAMMessageLimits.entryCount else {
      throw .malformed("a ring of \(entries.count) tokens")
    }
    var ring = AddressRing(allocationRange: AddressRange(start, end))
    ring.seeds = try peers(seeds)
    for value in entries {
      let entry = try entry(value)
      guard ring.allocationRange.contains(entry.token),
        entry.token > ring.entries.last?.token ?? 0
          || ring.isEmpty
      else { throw .malformed("the token \(IPv4Address(bits: entry.token)) in the wrong place") }
      ring.entries.append(entry)
    }
    ring.splitWrappingEntry()
    return ring
  }

  private static func entry(_ value: GobValue) throws(AddressError) -> RingEntry {
    let (token, name, version, free) = try GobReader.reading { () throws(GobError) in
      let entry = try value.structure(at: 0)
      return (
        try entry.uint("Token"), try entry.uint("Peer"), try entry.uint("Version"),
        try entry.uint("Free")
      )
    }
    guard let token = UInt32(exactly: token), version <= UInt64(IPAMMessageLimits.version) else {
      throw .malformed("a token \(token) of version \(version)")
    }
    return RingEntry(
      token, try peer(name), version: UInt32(version), free: UInt32(clamping: free))
  }

  // MARK: Votes

  private static func votes(
    _ entries: [GobMapEntry]
  ) throws(AddressError) -> [PaxosNodeID: PaxosVote] {
    guard entries.count <= IPAMMessageLimits.electorCount else {
      throw .malformed("the votes of \(entries.count) peers")
    }
    var votes: [PaxosNodeID: PaxosVote] = [:]
    for entry in entries {
      let (key, value) = try GobReader.reading { () throws(GobError) in
        (try entry.key.structure(at: 0), try entry.value.structure(at: 0))
      }
      votes[try elector(key)] = try vote(value)
    }
    return votes
  }

  private static func elector(_ gob: GobStructure?) throws(AddressError) -> PaxosNodeID {
    guard let gob else { return PaxosProposal.none.proposer }
    let (name, uid) = try GobReader.reading { () throws(GobError) in
      (try gob.uint("Name"), try gob.uint("UID"))
    }
    return PaxosNodeID(name == 0 ? .unknown : try peer(name), uid: uid)
  }

  private static func proposal(_ gob: GobStructure?) throws(AddressError) -> PaxosProposal {
    guard let gob else { return .none }
    let (round, proposer) = try GobReader.reading { () throws(GobError) in
      (try gob.uint("Round"), try gob.structure("Proposer"))
    }
    guard round <= IPAMMessageLimits.round else { throw .malformed("an election's round \(round)") }
    return PaxosProposal(round: round, proposer: try elector(proposer))
  }

  private static func vote(_ gob: GobStructure) throws(AddressError) -> PaxosVote {
    let (promise, accepted, value) = try GobReader.reading { () throws(GobError) in
      (
        try gob.structure("Promise"), try gob.structure("Accepted"),
        try gob.structure("AcceptedVal")
      )
    }
    var vote = PaxosVote()
    vote.promise = try proposal(promise)
    vote.accepted = try proposal(accepted)
    guard let value else { return vote }
    let (names, origin) = try GobReader.reading { () throws(GobError) in
      (try value.sequence("Value"), try value.structure("Origin"))
    }
    vote.value = try peers(names)
    vote.origin = try proposal(origin)
    return vote
  }
}

extension AddressRing {
  /// Adds a token at the start of the allocation range to old rings, whose last entry wraps around.
  mutating func splitWrappingEntry() {
    if let first = entries.first, let last = entries.last, first.token != allocationRange.start {
      entries.insert(
        RingEntry(allocationRange.start, last.peer, version: last.version, free: last.free), at: 0)
    }
    limitFree()
  }
}
