// SPDX-License-Identifier: Apache-2.0

import Components
import DNS
import Inet
import Store

/// Stores the names of other hosts' containers, and retains them while a host is unreachable.
///
/// They are stored while the host is still reachable, because a power cut may hit both hosts.
struct RemoteNameKeeper {
  private struct ReachableHost {
    /// The registry's revision at the last check.
    var revision: UInt64?
    var secondsToCheck: Int = 0
    /// The retained names stay until the host's own records must have arrived.
    var secondsRetained: Int = 5
  }

  private var reachable: [PeerName: ReachableHost] = [:]
  /// The hash of each host's stored names.
  private var stored: [PeerName: Int] = [:]
  /// Nil until known.
  private var rangeOwners: Set<PeerName>?
  private var removed: Set<PeerName> = []

  init(saved: [PeerName: [RetainedNames]], _ registry: inout NameRegistry) {
    for (host, names) in saved.sorted(by: { $0.key < $1.key }) {
      registry.retain(names, of: host)
      stored[host] = names.hashValue
    }
  }

  /// Also tells the registry which peers exist.
  mutating func handle(_ event: Event, _ registry: inout NameRegistry, _ outbox: inout EventOutbox)
  {
    switch event {
    case .peersFound(let peers), .peersRestarting(let peers):
      registry.peersFound(peers)
      for peer in peers where peer != registry.name && reachable[peer] == nil {
        reachable[peer] = ReachableHost()
      }
    case .peersForgotten(let peers):
      let last: [[RetainedNames]] = peers.map(registry.namesToRetain)
      registry.peersForgotten(peers)
      for (peer, names) in zip(peers, last) where reachable.removeValue(forKey: peer) != nil {
        registry.retain(names, of: peer)
        store(names, of: peer, &outbox)
      }
    case .rangeOwners(let owners): rangeOwners = owners
    case .peersRemoved(let peers): removed = peers
    case .second: return tick(&registry, &outbox)
    default: return
    }
    // Other containers may get the addresses of these hosts.
    for host in stored.keys.sorted()
    where reachable[host] == nil && (removed.contains(host) || rangeOwners?.contains(host) == false)
    {
      outbox.send(.addressesVacated(registry.retain([], of: host)))
      store([], of: host, &outbox)
    }
  }

  private mutating func tick(_ registry: inout NameRegistry, _ outbox: inout EventOutbox) {
    for (peer, var host) in reachable {
      if host.secondsRetained == 1, !registry.retain([], of: peer).isEmpty { host.revision = nil }
      host.secondsRetained = max(0, host.secondsRetained - 1)
      host.secondsToCheck = max(0, host.secondsToCheck - 1)
      if host.secondsToCheck == 0, host.revision != registry.revision(of: peer) {
        host.revision = registry.revision(of: peer)
        // A check reads all of the host's names.
        host.secondsToCheck = registry.nameCount(of: peer) / 100
        store(registry.namesToRetain(of: peer), of: peer, &outbox)
      }
      reachable[peer] = host
    }
  }

  private mutating func store(
    _ names: [RetainedNames], of host: PeerName, _ outbox: inout EventOutbox
  ) {
    let value: [RetainedNames]? = names.isEmpty ? nil : names
    guard stored[host] != value?.hashValue else { return }
    stored[host] = value?.hashValue
    outbox.save([StoreChange(.remoteNames, "\(host)", value)])
  }
}
