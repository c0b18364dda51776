// SPDX-License-Identifier: Apache-2.0

import APICore
package import Components
import DNSComponents
import FoundationEssentials
import IPAMAPI
import IPAMComponents
package import Inet
package import Membership
package import MeshAPI
import MeshComponents
import Replication

// Gives networks to limited hosts.
extension ControlPlane {
  /// The networks that a limited host may use now.
  package func networks(grantedTo peer: PeerName) -> [Grant.Network] {
    dispatcher.cluster.replicator.currentView.limitedHosts.first { $0.peer == peer }?.networks ?? []
  }

  package func limit(_ request: LimitRequest) async throws(ControlPlaneError) -> LimitedHostReport {
    try membership().checkIsFullMember()
    try await activateReplication()
    if request.invitation != nil {
      try checkInvitation(of: request.host, among: await hostReports())
    } else if try !membership().grantees.contains(where: { $0.nickname == request.host }) {
      let known: String = try membership().grantees.map(\.nickname).abridged ?? "none"
      throw .refused(
        .notFound,
        "there is no limited host '\(request.host)' (limited: \(known)); "
          + "a full member becomes one by `weft remove` and `weft invite --limited`")
    }
    for name in request.networks where dispatcher.networks?.network(named: name) == nil {
      _ = try await claimNetwork(NetworkRequest(name: name))
    }
    try change { dispatcher, outbox throws(ControlPlaneError) in
      try dispatcher.limit(request, &outbox)
    }
    try await waitUntilRosterIsSaved()
    let reports: [LimitedHostReport] = dispatcher.cluster.replicator.limitedHostReports
    guard let report = reports.first(where: { $0.nickname == request.host }) else {
      throw .refused(.notFound, "the invitation of \(request.host) is not open; create another")
    }
    return report
  }

  private func checkInvitation(
    of nickname: String, among hosts: [HostReport]
  ) throws(ControlPlaneError) {
    if let host = hosts.first(where: { $0.isAdmitted && $0.nickname.lowercased() == nickname }) {
      let other: String =
        host.state == .limited ? "; to change its networks, see `weft limit --help`" : ""
      throw .refused(
        .nameTaken,
        "the cluster has a host \(nickname): choose another name, "
          + "or run `weft remove` first\(other)"
      )
    }
    let keyless: [HostReport] = hosts.filter { $0.state == .withoutKey || $0.requiresKeys == false }
    if let names: String = keyless.map(\.nickname).abridged {
      throw .refused(
        .conflict,
        "a limited host could connect without its key: first run `weft require-keys` on \(names)")
    }
    let outdated: [PeerName] = dispatcher.cluster.replicator.hostsWithoutGrants
    if let names: String = hosts.filter({ outdated.contains($0.name) }).map(\.nickname).abridged {
      throw .refused(
        .conflict, "limited hosts need Weft 0.6.0 or newer on all members: upgrade \(names)")
    }
  }
}

extension Dispatcher {
  /// Publishes a grant, and its invitation if that is new. The networks must exist.
  func limit(_ request: LimitRequest, _ outbox: inout EventOutbox) throws(ControlPlaneError) {
    var granted: [Grant.Network] = []
    for name in Set(request.networks).sorted() {
      guard let (subnet, created) = networks?.network(named: name) else {
        throw .refused(.notFound, "the network \(name) is not usable; see `weft networks`")
      }
      guard let block: IPv4Prefix = block(in: subnet, for: request) else {
        throw .refused(
          .subnetUnavailable,
          "the network \(name) (\(subnet)) has no free block of that size; give fewer --addresses")
      }
      granted.append(
        Grant.Network(name: name, subnet: subnet, block: block, created: max(0, created)))
    }
    try members?.grant(
      granted, to: request.host, invitation: request.invitation.map { Array($0) }, &outbox)
  }

  /// Keeps the host's block if possible. Otherwise takes the highest free one, as members allocate
  /// from below.
  private func block(in subnet: IPv4Prefix, for request: LimitRequest) -> IPv4Prefix? {
    let grantees: [LimitedHost] = members?.grantees ?? []
    let current: IPv4Prefix? = grantees.filter { $0.nickname == request.host }.flatMap(\.blocks)
      .first(where: subnet.covers)
    let usual = UInt8(32 - LimitRequest.defaultAddressCount.trailingZeroBitCount)
    let length: UInt8 =
      request.addresses.map { UInt8(32 - $0.trailingZeroBitCount) } ?? current?.length
      ?? max(usual, subnet.length + 2)
    guard length > subnet.length, length <= 30 else { return nil }
    let others: [IPv4Prefix] = grantees.filter { $0.nickname != request.host }.flatMap(\.blocks)
    let view: ClusterView = cluster.replicator.currentView
    func isFree(_ block: IPv4Prefix) -> Bool {
      !others.contains { $0.covers(block) || block.covers($0) }
        && view.usedAddress(in: block) == nil
    }

    // Stopped containers, and those of absent hosts, expect their addresses back.
    let reserved: [IPv4Address] =
      (names?.retainedAddresses ?? []) + (addresses?.containerAddresses.map(\.prefix.address) ?? [])
    if let current, case let kept = IPv4Prefix(current.network, clamping: length).subnet,
      isFree(kept), kept == current || !reserved.contains(where: { kept.contains($0) })
    {
      return kept
    }
    // The first block has the lowest addresses, and the last one loses the broadcast address.
    let last: UInt32 = max(1, UInt32(1) << UInt32(length - subnet.length) - 2)
    for number in (1...last).reversed() {
      let block = IPv4Prefix(
        IPv4Address(bits: subnet.network.bits | number << UInt32(32 - length)), clamping: length)
      if isFree(block), !reserved.contains(where: { block.contains($0) }) { return block }
    }
    return nil
  }
}
