// SPDX-License-Identifier: Apache-2.0

import Components
import DNS
import Inet

/// Tells the other hosts the names of this host's stopped containers. A shutdown stops containers
/// before the host becomes unreachable, so their names would otherwise count as removed.
///
/// In each subnet, a name is kept only for the container that had it last, or for the replicas of
/// that container's service.
struct StoppedNameAnnouncer {
  /// Each change repeats the whole list, so only the most recently stopped names are announced.
  static let countMax: Int = 512

  private var containers: [IPv4Address: ContainerAddress] = [:]
  /// Oldest first.
  private var stopped: [ContainerAddress] = []
  /// The containers for which each name is announced.
  private var announced: [String: [ContainerAddress]] = [:]

  mutating func record(
    _ changes: [IPv4Address: ContainerAddress?], _ registry: inout NameRegistry, wallClock: Int64
  ) {
    for (address, container) in changes { containers[address] = container }
    announce(track(changes.keys.sorted(), registry), &registry, wallClock: wallClock)
  }

  /// Call with the local records that have been added or removed.
  mutating func update(
    _ records: [GossipedDNSRecord], _ registry: inout NameRegistry, wallClock: Int64
  ) {
    let names: Set<String> = track(records.map(\.address), registry)
    guard !stopped.isEmpty || !names.isEmpty else { return }
    announce(names.union(records.map { $0.hostname.lowercased() }), &registry, wallClock: wallClock)
  }

  /// Updates `stopped`, and returns the names of the containers that have entered or left it.
  private mutating func track(_ addresses: [IPv4Address], _ registry: NameRegistry) -> Set<String> {
    var names: Set<String> = []
    for address in addresses {
      let container: ContainerAddress? =
        registry.hostnames(at: address).isEmpty ? containers[address] : nil
      if let index = stopped.firstIndex(where: { $0.prefix.address == address }) {
        guard stopped[index] != container else { continue }
        names.formUnion(stopped.remove(at: index).hostnames)
      }
      guard let container, !container.hostnames.isEmpty else { continue }
      stopped.append(container)
      names.formUnion(container.hostnames)
      while stopped.reduce(0, { $0 + $1.hostnames.count }) > Self.countMax {
        names.formUnion(stopped.removeFirst().hostnames)
      }
    }
    return names
  }

  private mutating func announce(
    _ names: Set<String>, _ registry: inout NameRegistry, wallClock: Int64
  ) {
    var candidates: [String: [ContainerAddress]] = [:]
    for container in stopped {
      for name in container.hostnames where names.contains(name) {
        candidates[name, default: []].append(container)
      }
    }
    for name in names.sorted() {
      let former: [ContainerAddress] = announced[name] ?? []
      let holders: [ContainerAddress] =
        candidates[name].map { lastHolders(of: name, among: $0, registry) } ?? []
      announced[name] = holders.isEmpty ? nil : holders
      // Beyond the limit of balancing rules, the name is treated like that of a removed container.
      for container in former where !holders.contains(container) {
        try? registry.setStopped(
          name, at: container.prefix.address, keepsAddress: nil, wallClock: wallClock)
      }
      for container in holders where !former.contains(container) {
        try? registry.setStopped(
          name, at: container.prefix.address, keepsAddress: container.recognition != nil,
          wallClock: wallClock)
      }
    }
  }

  /// `candidates` are the stopped containers with that name, oldest first.
  private func lastHolders(
    of name: String, among candidates: [ContainerAddress], _ registry: NameRegistry
  ) -> [ContainerAddress] {
    let running: [IPv4Address] = registry.entries(of: name).filter { $0.origin == registry.name }
      .map(\.address)
    return candidates.filter { container in
      let subnet: IPv4Prefix = container.prefix
      guard !running.contains(where: subnet.contains),
        let last = candidates.last(where: { subnet.contains($0.prefix.address) })
      else { return false }
      return last.id == container.id || last.service != nil && last.service == container.service
    }
  }
}
