// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import FoundationEssentials
internal import Inet
internal import Mesh

/// Finds what speaks against a proposed subnet on this host.
struct ProposalWitness {
  let directory: NetworkDirectory
  let usage: LocalSubnetUsage

  var unnamedAddresses: [IPv4Prefix] {
    let named: Set<IPv4Prefix> = directory.table.subnets
    return usage.occupied(defaultSubnet: directory.chooser.defaultSubnet).filter {
      !named.contains($0)
    }
  }

  /// Returns a subnet that overlaps `subnet`, and that is in use here or claimed by another host
  /// than the proposer.
  func occupant(of subnet: IPv4Prefix, besides proposer: PeerName) -> IPv4Prefix? {
    let claimed: [IPv4Prefix] = directory.validRecords.filter { $0.host != proposer }.flatMap(
      \.claims
    )
    .map(\.subnet)
    return (usage.interfaceSubnets + claimed).first(where: subnet.intersects)
  }

  func answer(_ message: NetworkMessage, of peer: PeerName, _ outbox: inout EventOutbox) {
    guard let query: NetworkMessage.Query = message.query else { return }
    guard query.subnet.isUsable(outside: directory.chooser.range) else {
      let answer = NetworkMessage(
        records: directory.ownRecords, answered: query,
        occupied: unnamedAddresses.first(where: query.subnet.intersects))
      return directory.send(answer, to: .peer(peer), &outbox)
    }
    let answer: NetworkMessage = answer(
      outside: query, of: peer, heedsAbsent: message.heedsAbsent == true)
    guard let payload = try? JSONCoding.compact(answer) else { return }
    // The tables must isolate the subnet, and this host may be the only one to know the proposal.
    outbox.sendOncePublished(
      .effect(.sendOnceSaved(NetworkDirectory.channel, Array(payload), to: peer)))
  }

  private func answer(
    outside query: NetworkMessage.Query, of peer: PeerName, heedsAbsent: Bool
  ) -> NetworkMessage {
    // Gossip omits some of these records. Only a host that would create a ring needs them.
    var absent: [HostNetworkClaims] = []
    if !directory.table.subnets.contains(query.subnet) {
      absent = directory.absentClaimants { $0.subnet.intersects(query.subnet) }.filter {
        directory.voters.counts($0.host) || directory.voters.all.contains($0.host)
      }
    }
    let name: String? = directory.others[peer]?.claims.first { $0.subnet == query.subnet }?.name
    let unheeded: NetworkClaim? = absent.filter { !heedsAbsent && $0.host != peer }
      .flatMap(\.claims).first { $0.name == name && $0.subnet.intersects(query.subnet) }
    return NetworkMessage(
      records: directory.ownRecords + absent, answered: query,
      occupied: occupant(of: query.subnet, besides: peer) ?? unheeded?.subnet,
      isolates: directory.isolatedSubnets.contains(query.subnet),
      route: query.version == 0 ? nil : directory.route(query.subnet),
      ringCreated: directory.ringCreated(of: query.subnet))
  }
}
