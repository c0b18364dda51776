// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import IPAM
internal import Inet
internal import Mesh
internal import Presence

/// Looks after the rings of this host's networks outside the allocation range: replaces a lost
/// ring, and finds the peers that do not isolate such a subnet.
struct SubnetRingKeeper {
  /// For how many seconds the peers are asked for a ring before it counts as lost.
  private static let ringTimeout: Int = 8

  private let directory: NetworkDirectory
  /// For how many seconds this host has been the one to replace each ring if it is lost.
  private var secondsInCharge: [SubnetRingID: Int] = [:]
  var confirmations = IsolationConfirmations()

  init(_ directory: NetworkDirectory) { self.directory = directory }

  private var voters: NetworkVoters { directory.voters }

  mutating func apply(_ change: PresenceChange) {
    if !change.found.isEmpty { secondsInCharge = [:] }
    confirmations.forget(change.lost)
  }

  /// Call every second.
  mutating func tick(_ outbox: inout EventOutbox) {
    let ownRings: [SubnetRingID] = directory.ownRings
    let peers: Set<PeerName> =
      ownRings.isEmpty ? [] : voters.reachable.subtracting([directory.own.host])
    for peer in confirmations.advance(with: peers) {
      let query = ownRings.first.map { NetworkMessage.Query(version: 0, subnet: $0.subnet) }
      directory.send(NetworkMessage(records: [], query: query), to: .peer(peer), &outbox)
    }
    // A network that was created twice must keep the older ring after that ring's hosts are gone.
    var claims: [NetworkClaim] = directory.own.claims
    for index in claims.indices where claims[index].created != nil {
      let ring: SubnetRingID? = ownRings.first { $0.subnet == claims[index].subnet }
      if let ring, directory.table.network(of: claims[index])?.created == ring.created {
        claims[index].created = ring.created
      }
    }
    if claims != directory.own.claims { directory.publish(claims, &outbox) }
    // A ring is lost with the stores of all hosts that had it.
    let before: [SubnetRingID: Int] = secondsInCharge
    secondsInCharge = [:]
    for ring in ownRings where isInCharge(of: ring.subnet) {
      let seconds: Int = before[ring, default: 0] + 1
      secondsInCharge[ring] = seconds
      if seconds == 1 || seconds == Self.ringTimeout {
        outbox.send(.ringWanted(ring, isNew: seconds > 1))
      }
    }
  }

  /// Whether this is the lowest of a network's hosts, and reaches all of them and a majority.
  private func isInCharge(of subnet: IPv4Prefix) -> Bool {
    voters.isMajority(voters.reachable.union([directory.own.host]))
      && directory.absentClaimants { $0.subnet == subnet }.isEmpty
      && directory.others.values.allSatisfy { record in
        !record.claims.contains { $0.subnet == subnet } || !voters.counts(record.host)
          || record.host > directory.own.host && voters.reachable.contains(record.host)
      }
  }

  var problem: Problem? {
    guard let hosts = confirmations.overdue.map(voters.title).abridged,
      let subnets = directory.ownRings.map({ "\($0.subnet)" }).abridged
    else { return nil }
    return Problem(
      .peerOutdated,
      "containers in \(subnets) can reach all containers on \(hosts), where subnets outside "
        + "\(directory.chooser.range) are not isolated: run weftd 0.5.0 or newer there, with an "
        + "allocation range")
  }
}
