// SPDX-License-Identifier: Apache-2.0

package import Inet
internal import Policy

/// Finds the subnets of all interfaces of a container that has policy labels.
///
/// A record describes one interface. Those of a container have the same host, project and names.
package struct ContainerSubnets {
  private struct Key: Hashable {
    let host: PeerName
    let project: String?
    let names: [String]

    init?(_ entry: ClusterView.ContainerEntry) {
      guard let declaration = entry.member.declaration, declaration.hasPolicy,
        !declaration.names.isEmpty
      else { return nil }
      (host, project, names) = (entry.peer, declaration.project, declaration.names)
    }
  }

  private let view: ClusterView
  private var index: [Key: Set<IPv4Prefix>] = [:]

  package init(_ view: ClusterView) {
    self.view = view
    for entry in view.containerEntries {
      if let key = Key(entry) { index[key, default: []].formUnion(entry.member.subnets) }
    }
  }

  /// Sorted, and so equal for all interfaces of the container.
  package func subnets(of member: ContainerRecord) -> [IPv4Prefix] {
    let entry: ClusterView.ContainerEntry? = member.addresses.first.flatMap {
      view.containerEntries[$0]
    }
    guard let entry, entry.member.mac == member.mac, let all = Key(entry).flatMap({ index[$0] })
    else { return member.subnets }
    return all.union(member.subnets).sorted {
      ($0.address.bits, $0.length) < ($1.address.bits, $1.length)
    }
  }
}
