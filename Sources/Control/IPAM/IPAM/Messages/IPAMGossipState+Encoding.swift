// SPDX-License-Identifier: Apache-2.0

internal import Gob
internal import Inet

extension IPAMGossipState {
  /// Encodes the state as Weave Net does, with `name` as the sender.
  func gob(from name: PeerName) -> [UInt8] {
    let names: [GobMapEntry] = nicknames.sorted { $0.key < $1.key }.map {
      GobMapEntry(.uint($0.key.bits), .string($0.value))
    }
    var state = GobStructure(["Now": .int(Int64(time)), "Nicknames": .map(names)])
    if let ring {
      state.fields.append(.init(name: "Ring", value: Self.encoded(ring, from: name)))
    } else if let votes {
      let entries = votes.sorted { $0.key < $1.key }.map {
        GobMapEntry(Self.encoded($0.key), Self.encoded($0.value))
      }
      state.fields.append(.init(name: "Paxos", value: .map(entries)))
    }
    var encoder = GobEncoder()
    encoder.encode(.structure(state), as: Self.stateType)
    return encoder.bytes
  }

  private static func encoded(_ ring: AddressRing, from name: PeerName) -> GobValue {
    .structure([
      "Start": .uint(UInt64(ring.allocationRange.start)),
      "End": .uint(UInt64(ring.allocationRange.end)),
      "Peer": .uint(name.bits),
      "Entries": .sequence(
        ring.entries.map {
          .structure([
            "Token": .uint(UInt64($0.token)), "Peer": .uint($0.peer.bits),
            "Version": .uint(UInt64($0.version)), "Free": .uint(UInt64($0.free)),
          ])
        }),
      "Seeds": .sequence(ring.seeds.map { .uint($0.bits) }),
    ])
  }

  private static func encoded(_ elector: PaxosNodeID) -> GobValue {
    .structure(["Name": .uint(elector.name.bits), "UID": .uint(elector.uid)])
  }

  private static func encoded(_ proposal: PaxosProposal) -> GobValue {
    .structure(["Round": .uint(proposal.round), "Proposer": encoded(proposal.proposer)])
  }

  private static func encoded(_ vote: PaxosVote) -> GobValue {
    .structure([
      "Promise": encoded(vote.promise), "Accepted": encoded(vote.accepted),
      "AcceptedVal": .structure([
        "Value": .sequence(vote.value.map { .uint($0.bits) }), "Origin": encoded(vote.origin),
      ]),
    ])
  }

  // Weave Net's gob types. Decoders match on field names.
  private static let elector = GobType.structure(
    name: "", fields: [GobField("Name", .uint), GobField("UID", .uint)])
  private static let proposal = GobType.structure(
    name: "ProposalID", fields: [GobField("Round", .uint), GobField("Proposer", elector)])
  private static let accepted = GobType.structure(
    name: "AcceptedValue",
    fields: [
      GobField("Value", .sequence(name: "Value", element: .uint)), GobField("Origin", proposal),
    ])
  private static let vote = GobType.structure(
    name: "",
    fields: [
      GobField("Promise", proposal), GobField("Accepted", proposal),
      GobField("AcceptedVal", accepted),
    ])
  private static let entry = GobType.structure(
    name: "",
    fields: [
      GobField("Token", .uint), GobField("Peer", .uint), GobField("Version", .uint),
      GobField("Free", .uint),
    ])
  private static let ringType = GobType.structure(
    name: "Ring",
    fields: [
      GobField("Start", .uint), GobField("End", .uint), GobField("Peer", .uint),
      GobField("Entries", .sequence(name: "entries", element: entry)),
      GobField("Seeds", .sequence(name: "[]mesh.PeerName", element: .uint)),
    ])
  private static let stateType = GobType.structure(
    name: "gossipState",
    fields: [
      GobField("Now", .int),
      GobField("Nicknames", .map(name: "map[mesh.PeerName]string", key: .uint, element: .string)),
      GobField("Paxos", .map(name: "GossipState", key: elector, element: vote)),
      GobField("Ring", ringType),
    ])
}
