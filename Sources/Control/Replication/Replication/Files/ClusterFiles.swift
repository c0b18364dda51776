// SPDX-License-Identifier: Apache-2.0

package import Config
package import Inet
package import Policy

/// What the files of all known hosts declare.
package struct ClusterFiles: Equatable {
  /// The files whose policies govern this host's containers.
  package var own: HostFiles = .empty
  /// The hosts that have each set of files, this one included. Hosts without any are left out.
  package internal(set) var hosts: [HostFiles: [PeerName]] = [:]
  /// The hosts that are in the mesh; empty while no host declares anything.
  package internal(set) var reachable: Set<PeerName> = []
  /// False while the files of a reachable host have not arrived.
  package internal(set) var isComplete: Bool = true
  /// The services whose records come from files, whether or not a host still declares them.
  package internal(set) var recordedServices: Set<String> = []
  /// Each host's `HostRecord.yielding`.
  var yielding: [PeerName: Set<String>] = [:]

  /// Whether a host's declaration on a topic gives way to those of other hosts.
  package func yields(_ host: PeerName, on content: Declaration.Content) -> Bool {
    guard let topics: Set<String> = yielding[host] else { return false }
    return content.topic.map(topics.contains) == true
  }

  /// Returns the hosts, present or away, whose files pass a test, with the lowest one first.
  package func hosts(where isIncluded: (HostFiles) -> Bool) -> [PeerName] {
    hosts.filter { isIncluded($0.key) }.values.joined().sorted()
  }

  package func files(of host: PeerName) -> HostFiles {
    hosts.first { $1.contains(host) }?.key ?? .empty
  }

  /// Returns the lowest host that declares something, and where it does.
  package func declarer(of subject: DeclarationSubject) -> (host: PeerName, place: String)? {
    hosts.compactMap { (files, peers) -> (host: PeerName, place: String)? in
      guard let place = files.place(of: subject), let host = peers.min() else { return nil }
      return (host, place)
    }.min { $0.host < $1.host }
  }

  /// Returns how reachable hosts declare a service, with the lowest host first.
  package func variants(ofService name: String) -> [(host: PeerName, service: DeclaredService)] {
    hosts.compactMap { (files, peers) -> (host: PeerName, service: DeclaredService)? in
      guard let service = files.services[name], let host = peers.first(where: reachable.contains)
      else { return nil }
      return (host, service)
    }.sorted { $0.host < $1.host }
  }

  /// Each version of each policy, with the hosts that have it, sorted by name.
  package var policies: [(policy: NetworkPolicy, hosts: [PeerName])] {
    var all: [NetworkPolicy: [PeerName]] = [:]
    for (files, peers) in hosts {
      for policy in files.policies { all[policy, default: []] += peers }
    }
    let list: [(policy: NetworkPolicy, hosts: [PeerName])] = all.map { ($0, $1.sorted()) }
    return list.sorted { ($0.policy.fullName, $0.hosts[0]) < ($1.policy.fullName, $1.hosts[0]) }
  }
}
