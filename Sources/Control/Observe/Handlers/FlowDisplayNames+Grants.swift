// SPDX-License-Identifier: Apache-2.0

internal import Components
package import Flows
package import Forwarding
internal import Inet
internal import MeshAPI
package import Policy
internal import Replication

// A limited host announces no containers, so full members know them only by its blocks.
extension FlowDisplayNames {
  /// Returns the other host that has an address in one of its blocks.
  func grant(of address: IPv4Address) -> (host: LimitedHostReport, subnet: IPv4Prefix)? {
    for host in limitedHosts where !host.local {
      guard let network = host.networks.first(where: { $0.block.contains(address) }) else {
        continue
      }
      return (host, network.subnet)
    }
    return nil
  }

  func limitedOwner(of address: IPv4Address) -> AddressOwner? {
    guard let host: LimitedHostReport = grant(of: address)?.host else { return nil }
    return AddressOwner(
      peer: host.name, isHost: view.limitedGateways.values.joined().contains(address),
      limitedHost: host)
  }

  /// Returns the nickname of the limited host at a location.
  package func limitedHost(at location: Location) -> String? {
    guard !limitedHosts.isEmpty, location.isEndpoint, let peer = peers[location.endpoint] else {
      return nil
    }
    return limitedHosts.first { $0.name == peer }?.nickname
  }

  package func grantVerdict(on pair: PolicyTestResult, transport: UInt8) -> GrantVerdict? {
    guard !limitedHosts.isEmpty else { return nil }
    return GrantVerdict(
      from: (pair.from, place(of: pair.from)), to: (pair.to.address, place(of: pair.to.address)),
      transport: transport)
  }

  /// Adds the decision of a grant to that of the policies.
  package func applyingGrants(to pair: PolicyTestResult, transport: UInt8) -> PolicyTestResult {
    var result: PolicyTestResult = pair
    if limitedHosts.contains(where: \.local) {
      // This host's policies and names have no effect on other hosts.
      let open = PolicyVerdict.DirectionVerdict(admits: true, rule: nil)
      if place(of: pair.from) == .member { result.verdict.egress = open }
      if place(of: pair.to.address) == .member { result.verdict.ingress = open }
    }
    guard let grant = grantVerdict(on: pair, transport: transport) else { return result }
    let decision = PolicyVerdict.DirectionVerdict(admits: grant.admits, rule: grant.rule)
    // The full member refuses. An admission stands for the end whose policies are unknown here.
    let isAtMember: Bool = !grant.admits || grant.host.local
    if isAtMember == grant.isFromHost {
      result.verdict.ingress = decision
    } else {
      result.verdict.egress = decision
    }
    return result
  }

  private func place(of address: IPv4Address) -> GrantVerdict.Place {
    let own: LimitedHostReport? = limitedHosts.first(where: \.local)
    if let owner: AddressOwner = owner(of: address) {
      if let host = owner.isLocal ? own : owner.limitedHost { return .limited(host) }
      return owner.isHost && importName(at: address) == nil ? .memberHost : .member
    }
    if let network = limitedHosts.flatMap(\.networks).first(where: { $0.subnet.contains(address) })
    {
      guard let own, network.block.contains(address) else { return .member }
      return .limited(own)
    }
    if let own,
      (view.hostPrefixes + view.ports.values.flatMap(\.prefixes)).contains(where: {
        $0.contains(address)
      })
    {
      return .limited(own)
    }
    return allocationRange?.contains(address) == true ? .member : .outside
  }
}
