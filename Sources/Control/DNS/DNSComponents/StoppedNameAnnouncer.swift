// SPDX-License-Identifier: Apache-2.0

import Components
import DNS
import Inet

/// Tells the other hosts the names of this host's stopped containers. A shutdown stops containers
/// before the host becomes unreachable, so their names would otherwise count as removed.
struct StoppedNameAnnouncer {
  /// Each change repeats the whole list, so only the most recently stopped names are announced.
  static let countMax: Int = 512

  private var containers: [IPv4Address: ContainerAddress] = [:]
  /// Oldest first.
  private var announced: [ContainerAddress] = []

  mutating func record(
    _ changes: [IPv4Address: ContainerAddress?], _ registry: inout NameRegistry, wallClock: Int64
  ) {
    for (address, container) in changes { containers[address] = container }
    update(changes.keys.sorted(), &registry, wallClock: wallClock)
  }

  /// Call when these addresses have gained or lost live names.
  mutating func update(_ addresses: [IPv4Address], _ registry: inout NameRegistry, wallClock: Int64)
  {
    func announce(_ container: ContainerAddress, isStopped: Bool) {
      for hostname in container.hostnames {
        // Beyond the limit of balancing rules, the name is treated like that of a removed
        // container.
        try? registry.setStopped(
          hostname, at: container.prefix.address,
          keepsAddress: isStopped ? container.recognition != nil : nil, wallClock: wallClock)
      }
    }
    for address in addresses {
      let stopped: ContainerAddress? =
        registry.hostnames(at: address).isEmpty ? containers[address] : nil
      if let index = announced.firstIndex(where: { $0.prefix.address == address }) {
        guard announced[index] != stopped else { continue }
        announce(announced.remove(at: index), isStopped: false)
      }
      guard let stopped, !stopped.hostnames.isEmpty else { continue }
      announced.append(stopped)
      announce(stopped, isStopped: true)
      while announced.reduce(0, { $0 + $1.hostnames.count }) > Self.countMax {
        announce(announced.removeFirst(), isStopped: false)
      }
    }
  }
}
