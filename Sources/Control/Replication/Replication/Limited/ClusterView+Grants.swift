// SPDX-License-Identifier: Apache-2.0

import APICore
package import Components
import Forwarding
package import Inet
import Membership
package import Policy
import PolicyRules
package import Routing
import ServiceAPI

extension ClusterView {
  /// Returns an address in a block that a container, a host, a service or an import has.
  package func usedAddress(in block: IPv4Prefix) -> IPv4Address? {
    if let address = block.allAddresses.first(where: { containerEntries[$0] != nil }) {
      return address
    }
    var others: [IPv4Address] = hostEntries.flatMap(\.hostRecord.addresses)
    others += ports.values.flatMap(\.addresses)
    others += services.compactMap { $0.prefix?.address }
    others += imports.names.values.map(\.address.prefix.address)
    return others.filter { block.contains($0) }.min()
  }

  /// Returns what `@name` in a policy label means in a subnet: the block of a limited host, or the
  /// containers of a full member. Returns nil if no host has the name.
  package func addresses(ofHost name: String, in subnet: IPv4Prefix) -> [ClosedRange<IPv4Address>]?
  {
    let limited: [LimitedHost] = limitedHosts.filter { $0.isNamed(name) && !$0.isLocal }
    let members: [HostEntry] = hostEntries.filter { $0.isNamed(name) }
    guard !limited.isEmpty || !members.isEmpty else { return nil }
    let blocks: [IPv4Prefix] = limited.flatMap(\.networks).filter { $0.subnet == subnet }.map(
      \.block)
    let containers: [IPv4Address] = members.flatMap { host in
      host.hostRecord.members.flatMap(\.prefixes)
        .filter { $0.subnet == subnet && containerEntries[$0.address]?.peer == host.peer }.map(
          \.address)
    }
    return blocks.map { $0.network...$0.broadcast } + containers.map { $0...$0 }
  }

  /// Returns nil for a host that has not joined yet.
  func rules(of host: LimitedHost, at local: PeerName, clusterSubnets: [IPv4Prefix]) -> GrantRules?
  {
    guard let peer: PeerName = host.peer else { return nil }
    var rules = GrantRules(peer: peer, macPrefix: host.macPrefix)
    rules.clusterSubnets = clusterSubnets
    for network in host.networks {
      let members: [PortIndex: ContainerRecord] = ports.filter {
        $1.subnets.contains(network.subnet)
      }
      rules.networks.append(
        .init(subnet: network.subnet, block: network.block, ports: Set(members.keys)))
      for (_, member) in members.sorted(by: { $0.key.number < $1.key.number }) {
        rules.published += member.publishedPorts(in: network.subnet, at: host)
      }
    }
    rules.imports = imports.names.values.filter { name in
      host.subnets.contains(name.address.prefix.subnet)
        && name.importers.contains { $0.host == local }
    }.map(\.address.prefix.address).sorted()
    return rules
  }

  /// Names the addresses of `weft expose` on a limited host that the members refuse.
  func problems(ofHostIn network: Grant.Network, of host: LimitedHost) -> [Problem] {
    hostPrefixes.filter { $0.subnet == network.subnet && !host.owns($0.address) }.map {
      Problem(
        .outsideGrant,
        "other hosts refuse this host's address \($0.address), which is outside its block "
          + "\(network.block): run `weft hide \($0)` and `weft expose net:\($0.subnet)`")
    }
  }

  /// Names a limited host's own containers whose frames the members refuse.
  func problems(ofContainersIn network: Grant.Network, of host: LimitedHost) -> [Problem] {
    ports.values.compactMap { member -> Problem? in
      guard let address = member.prefixes.first(where: { $0.subnet == network.subnet })?.address
      else { return nil }
      guard !host.owns(address) else { return nil }
      let name: String = member.declaration?.names.last ?? member.names.first ?? "a container"
      return Problem(
        .outsideGrant,
        "other hosts refuse \(name), whose address \(address) is outside this host's block "
          + "\(network.block) in the network \(network.name): restart the container")
    }.sorted()
  }
}

extension LimitedHost {
  /// Whether an entry of `weft.publish` opens a port to this host. A private port, such as one on
  /// the loopback address of all hosts, has to name the host.
  package func publishes(_ entry: NetworkLabels.Port) -> Bool {
    entry.host.map(isNamed) ?? (entry.scope == nil)
  }
}

extension NetworkLabels {
  /// Returns the container's own ports behind an entry of `weft.publish`.
  package func targets(of entry: Port) -> ClosedRange<UInt16>? {
    port(behind: entry).map { ($0.isRange ? entry : $0).targets.numbers }
  }
}

extension ContainerRecord {
  package func publishedPorts(
    in subnet: IPv4Prefix, at host: LimitedHost
  ) -> [GrantRules.PublishedPorts] {
    guard declaration?.service != nil, let labels: NetworkLabels = declaration?.parsed else {
      return []
    }
    return prefixes.filter { $0.subnet == subnet }.flatMap { prefix in
      labels.published.filter(host.publishes).compactMap { entry in
        labels.targets(of: entry).map {
          GrantRules.PublishedPorts(
            address: prefix.address, transport: entry.transport.number, ports: $0)
        }
      }
    }
  }
}

extension IPv4Prefix {
  package var allAddresses: some Collection<IPv4Address> {
    (network.bits...broadcast.bits).lazy.map { IPv4Address(bits: $0) }
  }
}
