// SPDX-License-Identifier: Apache-2.0

import Components
import DNS
import Inet
import Presence
import Store

/// Stores the names of other hosts' containers, and retains them while a host is unreachable.
///
/// They are stored while the host is still reachable, because a power cut may hit both hosts.
struct RemoteNameKeeper {
  private struct CheckSchedule {
    /// The registry's revision at the last check.
    var revision: UInt64?
    var secondsToCheck: Int = 0
    /// Seconds until the names retained during the host's outage are dropped. Starts above the
    /// mesh's failure timeouts, because the host may fail again before it sends its DNS records.
    var secondsRetained: Int = 120
  }

  /// How long to wait for a reconnected host's remaining DNS records once the first has arrived.
  private static let syncSeconds: Int = 5

  /// For each present host.
  private var schedules: [PeerName: CheckSchedule] = [:]
  /// The hash of each host's stored names.
  private var stored: [PeerName: Int] = [:]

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
    case .presence(let change): apply(change, &registry, &outbox)
    case .second: tick(&registry, &outbox)
    default: break
    }
  }

  private mutating func apply(
    _ change: PresenceChange, _ registry: inout NameRegistry, _ outbox: inout EventOutbox
  ) {
    let table: PresenceTable = change.table
    let arrived: Set<PeerName> = table.present.subtracting(change.previous.present)
    if !arrived.isEmpty { registry.acceptEntries(of: arrived) }
    for peer in arrived where peer != registry.name { schedules[peer] = CheckSchedule() }
    let last: [[RetainedNames]] = change.forgotten.map(registry.namesToRetain)
    registry.dropEntries(of: change.forgotten)
    for (peer, names) in zip(change.forgotten, last)
    where schedules.removeValue(forKey: peer) != nil {
      registry.retain(names, of: peer)
      store(names, of: peer, &outbox)
    }
    // Other containers may get the addresses of these hosts.
    for host in stored.keys.sorted()
    where !table.isPresent(host) && table.holdsAddresses(host) == false {
      let vacated: [IPv4Address] = registry.retain([], of: host)
      // The loans remember which addresses an ephemeral host had.
      if !change.previous.ephemeral.contains(host), !change.previous.borrowers.contains(host) {
        outbox.send(.addressesVacated(vacated))
      }
      store([], of: host, &outbox)
    }
  }

  private mutating func tick(_ registry: inout NameRegistry, _ outbox: inout EventOutbox) {
    for (peer, var host) in schedules {
      if registry.revision(of: peer) != 0 {
        host.secondsRetained = min(host.secondsRetained, Self.syncSeconds)
      }
      if host.secondsRetained == 1, !registry.retain([], of: peer).isEmpty { host.revision = nil }
      host.secondsRetained = max(0, host.secondsRetained - 1)
      host.secondsToCheck = max(0, host.secondsToCheck - 1)
      if host.secondsToCheck == 0, host.revision != registry.revision(of: peer) {
        host.revision = registry.revision(of: peer)
        // A check reads all of the host's names.
        host.secondsToCheck = registry.nameCount(of: peer) / 100
        store(registry.namesToRetain(of: peer), of: peer, &outbox)
      }
      schedules[peer] = host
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
