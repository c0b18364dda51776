// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Policy
internal import Replication

extension ClusterView {
  /// Returns the local ports to which some host may forward a client with the client's own address.
  ///
  /// `replicas` are those of the created services that publish a port.
  func forwardedPorts(replicas: Set<IPv4Address>) -> Set<PortIndex> {
    guard kubernetes == nil else { return Set(ports.keys) }
    let hosts: [HostRecord] = hostEntries.map(\.hostRecord).filter { $0.gateway != nil }
    let targets: Set<IPv4Prefix> = Set(hosts.flatMap { $0.forwardsTo ?? [] })
    // A host that does not announce its exports may have one wherever it has an address.
    let outdated: [IPv4Address] = hosts.filter { $0.forwardsTo == nil }.flatMap(\.addresses)
    func isTarget(_ member: ContainerRecord, at prefix: IPv4Prefix) -> Bool {
      if replicas.contains(prefix.address) { return true }
      if targets.contains(where: { $0.contains(prefix.address) }) { return true }
      if outdated.contains(where: { prefix.contains($0) }) { return true }
      guard let id: String = member.labelService(at: prefix.address) else { return false }
      return labelServices[id]?.published.isEmpty == false
    }
    return Set(
      ports.filter { _, member in member.prefixes.contains { isTarget(member, at: $0) } }.keys)
  }
}
