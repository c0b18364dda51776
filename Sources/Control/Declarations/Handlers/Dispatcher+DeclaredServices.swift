// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import Config
internal import HostComponents
internal import HostNetwork
internal import IPAMAPI
internal import IPAMComponents
internal import Inet
internal import Mesh
internal import Presence
internal import Replication
internal import ServiceAPI

// `[[service]]`. All hosts that declare a service share one record, like that of `weft service
// create`. A host overwrites another's definition when its own declaration changes, so the newest
// definition wins, and hosts with different files do not overrule each other for ever.
extension Dispatcher {
  /// How long a host leaves a record to the others, whose announcements may be under way.
  private static let patienceSeconds: Int = 3
  /// The same for a service whose hosts this daemon has never heard of, as they may be restarting.
  private static let absenceSeconds: Int = 600

  func provide(
    _ declared: DeclaredService, of one: Declaration, _ batch: inout DeclarationBatch
  ) throws(ControlPlaneError) {
    let view: ClusterView = cluster.replicator.currentView
    let known: BalancedService? = view.services[declared.name]
    let last: AppliedDeclaration? = declarations.applied[one.subject]
    let isChange: Bool = last != nil && last?.content != one.content
    var yields: Bool = declarations.yields(one)
    // Whether the record has the definition of other files.
    var isTaken: Bool = false
    if let known, view.files.recordedServices.contains(declared.name) {
      if matches(known, declared, batch) == true {
        return record(one.content, at: known.address, yields: yields && standsIn(declared), &batch)
      }
      isTaken = known != known.placeholder
      if isTaken, !isChange {
        let holders: [PeerName] = view.files.hosts {
          $0.services[declared.name].map { $0 != declared && matches(known, $0, batch) != false }
            == true
        }.filter(view.files.reachable.contains)
        let firm: PeerName? = holders.first { !view.files.yields($0, on: one.content) }
        if let winner: PeerName = firm ?? (yields ? holders.first : nil) {
          record(one.content, at: known.address, yields: true, &batch)
          throw overruled(one, by: winner)
        }
        // The host whose definition this one replaces may only be away.
        if holders.isEmpty { yields = true }
      } else if !isEphemeral {
        yields = false
      }
    } else {
      yields = false
    }
    guard !options.isLimited else {
      throw .refused(.forbidden, "a limited host defines no service; declare it on a full member")
    }
    try requireCluster()
    if known == nil, isEphemeral, cluster.replicator.wasDeleted(service: declared.name) {
      record(one.content, yields: true, &batch)
      throw .refused(
        .conflict,
        "it was deleted, and an ephemeral host does not bring it back; delete it from this host's "
          + "files, or declare it on a permanent host")
    }
    let wanted: AddressArgument = try argument(for: declared.address, batch)
    let isFirst: Bool =
      view.files.variants(ofService: declared.name).first?.host == options.peerName
    let isUrgent: Bool = isChange || last == nil && !isTaken
    let turns: Int = known == nil ? (isFirst ? 0 : 1) : isUrgent ? 0 : isFirst ? 1 : 2
    guard secondsAstray(declared.name, &batch) >= turns * Self.patienceSeconds,
      !isTaken || isChange || view.files.isComplete
    else { throw .pending("the other hosts that declare it") }
    // A range leaves out the ports that are in use.
    for one in declared.definition.publish
    where one.scope == nil && !one.isRange && known?.publish.contains(one) != true {
      try checkUnbound(one.ports, isUDP: one.isUDP)
    }
    let settled: IPv4Prefix? = known.flatMap { settledAddress(of: $0, wanted, in: view) }
    let prefix: IPv4Prefix
    if let settled { prefix = settled } else { prefix = try address(for: declared, wanted, &batch) }
    batch.services.append(
      .init(
        declared: declared, prefix: prefix, needsProbe: settled == nil, isChange: isChange,
        yields: yields))
  }

  /// Whether a yielding declaration that is in effect must still give way to a host that returns.
  private func standsIn(_ declared: DeclaredService) -> Bool {
    let files: ClusterFiles = cluster.replicator.currentView.files
    func firmHosts(agreeing: Bool) -> [PeerName] {
      files.hosts { $0.services[declared.name].map { $0 == declared } == agreeing }
        .filter { $0 != options.peerName && !files.yields($0, on: .service(declared)) }
    }
    if firmHosts(agreeing: true).contains(where: files.reachable.contains) { return false }
    // An ephemeral host is too young to know every host that is away.
    return isEphemeral || !knowsCluster || !firmHosts(agreeing: false).isEmpty
  }

  /// Returns the address of a recorded service if that needs neither the allocator nor a probe.
  private func settledAddress(
    of known: BalancedService, _ wanted: AddressArgument, in view: ClusterView
  ) -> IPv4Prefix? {
    if let prefix: IPv4Prefix = known.prefix, wanted.isMet(by: prefix) { return prefix }
    // Two services that exchange their addresses would wait for each other.
    return wanted.certain.flatMap { isVacating($0.address, in: view) ? $0 : nil }
  }

  /// Returns nil if the definitions agree, but the declared network is unknown.
  private func matches(
    _ known: BalancedService, _ declared: DeclaredService, _ batch: DeclarationBatch
  ) -> Bool? {
    guard let prefix: IPv4Prefix = known.prefix, known == declared.service(at: prefix) else {
      return false
    }
    if case .network(let name) = declared.address, batch.claimedNetworks[name] != prefix.subnet,
      networks?.reports.contains(where: { $0.name == name && $0.subnet == prefix.subnet }) == true
    {
      // While a network is split, the hosts of its parts must not move the service back and forth.
      return true
    }
    return (try? argument(for: declared.address, batch))?.isMet(by: prefix)
  }

  /// Whether the files give the service that has this address another fixed one.
  private func isVacating(_ address: IPv4Address, in view: ClusterView) -> Bool {
    guard let holder = view.services.first(where: { $0.prefix?.address == address }),
      case .given(.address)? = view.files.own.services[holder.name]?.address
    else { return false }
    return true
  }

  /// Prefers the address that the service had before its record was lost.
  private func address(
    for declared: DeclaredService, _ wanted: AddressArgument, _ batch: inout DeclarationBatch
  ) throws(ControlPlaneError) -> IPv4Prefix {
    let subject = DeclarationSubject(.service(declared))
    let holder: String = AddressOwnerReport.service(declared.name)
    if wanted.certain == nil, let last = declarations.applied[subject],
      let prefix = last.address?.certain, wanted.isMet(by: prefix)
    {
      do {
        let granted: IPv4Prefix = try obtain(
          .address(prefix), for: subject, holder: holder, needsConsent: true, &batch)
        // If the probe fails, the next attempt takes another address.
        record(last.content, yields: last.yields == true, &batch)
        return granted
      } catch {
        if case .pending = error { throw error }
        record(last.content, yields: last.yields == true, &batch)
      }
    }
    return try obtain(wanted, for: subject, holder: holder, &batch)
  }

  private func secondsAstray(_ name: String, _ batch: inout DeclarationBatch) -> Int {
    let since: Int = declarations.strayServices[name] ?? declarations.seconds
    batch.strayServices[name] = since
    return declarations.seconds - since
  }

  func commitServices(_ batch: inout DeclarationBatch) {
    dropServicesInUse(&batch)
    let known: ShardedDictionary<String, BalancedService> = cluster.replicator.currentView.services
    var bodies: [Bool: [String: String]] = [:]
    for one in batch.services {
      let name: String = one.declared.name
      record(.service(one.declared), at: .address(one.prefix), yields: one.yields, &batch)
      // A new record yields to one that this host has not heard of, whose address clients know.
      // Only a change to the files may replace a change that this host has not heard of.
      let yields: Bool = known[name] == nil || !one.isChange
      let service: BalancedService = one.declared.service(at: one.prefix)
      bodies[yields, default: [:]][name] = ReplicatedRecord.body(service.forRecordOfFiles)
      batch.strayServices[name] = nil
    }
    saveProgress(&batch)
    for yields in [false, true] {
      guard let some: [String: String] = bodies[yields] else { continue }
      do { try write(.service, some, yields: yields) } catch {
        for name in some.keys { batch.errors[DeclarationSubject("service", name)] = error }
      }
    }
  }

  /// Probes all new addresses at once, since a probe takes its whole timeout.
  private func dropServicesInUse(_ batch: inout DeclarationBatch) {
    while batch.services.contains(where: \.needsProbe) {
      do { return try checkUnused(batch.services.filter(\.needsProbe).map(\.prefix.address)) } catch
      {
        guard case .addressTaken(let claim, _) = error,
          let index = batch.services.firstIndex(where: { $0.prefix.address == claim.address })
        else { return }
        let dropped: DeclarationBatch.ServiceWrite = batch.services.remove(at: index)
        let subject = DeclarationSubject(.service(dropped.declared))
        setAside(dropped.prefix, of: subject, after: error)
        batch.errors[subject] = error
      }
    }
  }

  /// Removes the services of files that no host declares any more. Any member does that, as the
  /// last host to declare one may be gone. Where hosts come and go, a placeholder stays.
  func removeUndeclaredServices(_ batch: inout DeclarationBatch) {
    let files: ClusterFiles = cluster.replicator.currentView.files
    let declared: Set<String> = Set(files.hosts.keys.flatMap(\.services.keys))
    declarations.seenServices = declarations.seenServices.union(declared).intersection(
      files.recordedServices)
    var bodies: [String: String] = [:]
    let undeclared: Set<String> =
      options.isLimited ? [] : files.recordedServices.subtracting(declared)
    let placeholders: Set<String> = undeclared.filter {
      cluster.replicator.currentView.services[$0].map { $0 == $0.placeholder } ?? false
    }
    // An ephemeral host is too young to know which placeholders are the oldest.
    let kept: Set<String> = declarations.keepPlaceholders(placeholders, evicts: !isEphemeral)
    for name in undeclared {
      let subject = DeclarationSubject("service", name)
      let wasOwn: Bool = declarations.applied[subject] != nil
      var body: String = ""
      if !wasOwn, let known = cluster.replicator.currentView.services[name] {
        if placeholders.contains(name) {
          declarations.seenServices.insert(name)
          if kept.contains(name), !files.giveToService(known.prefix?.address) { continue }
        } else if addresses?.hasLent == true {
          body = ReplicatedRecord.body(known.placeholder.forRecordOfFiles)
        }
      }
      let delay: Int =
        wasOwn
        ? 0 : declarations.seenServices.contains(name) ? Self.patienceSeconds : Self.absenceSeconds
      if secondsAstray(name, &batch) >= delay, knowsCluster, files.isComplete {
        (bodies[name], batch.strayServices[name]) = (body, nil)
      } else if wasOwn {
        batch.errors[subject] = .pending("the files of the other hosts")
      }
    }
    let expired: Set<String> = Set(bodies.keys).filter {
      declarations.applied[DeclarationSubject("service", $0)] == nil
    }
    if !bodies.isEmpty, (try? write(.service, bodies, yields: true, expired: expired)) == nil {
      // Cannot fail: a tombstone needs no room, and may exceed the highest version.
      try? write(.service, bodies.mapValues { _ in "" }, yields: true)
    }
    for subject in declarations.applied.keys
    where subject.kind == "service" && declarations.bySubject[subject] == nil {
      // A service that a permanent host has left to a group does not end when the group is empty.
      let isLeftToGroup: Bool =
        !isEphemeral
        && files.hosts.contains {
          $0.services[subject.name] != nil && !presence.ephemeral.isDisjoint(with: $1)
        }
      if bodies[subject.name] != nil || !files.recordedServices.contains(subject.name)
        || isLeftToGroup
      {
        forget(subject, &batch)
      }
    }
  }
}

extension DeclarationProgress {
  /// How long the address of a service waits for its autoscaling group to grow from zero.
  private static let placeholderSeconds: Int = 30 * 86_400
  /// Bounds the placeholders where no daemon runs for `placeholderSeconds`.
  private static let placeholderCountMax: Int = 256

  /// Takes all placeholders, and returns those that have neither expired nor been evicted.
  func keepPlaceholders(_ names: Set<String>, evicts: Bool) -> Set<String> {
    let ends: [String: Int] = exchange(&placeholderEnds, with: [:])
    for name in names { placeholderEnds[name] = ends[name] ?? seconds + Self.placeholderSeconds }
    let oldestFirst: [String] = placeholderEnds.filter { seconds < $1 }
      .sorted { ($0.value, $0.key) < ($1.value, $1.key) }.map(\.key)
    return Set(oldestFirst.suffix(evicts ? Self.placeholderCountMax : names.count))
  }
}

extension BalancedService {
  /// Keeps the name and the address, but selects no container and publishes no port.
  fileprivate var placeholder: BalancedService {
    var idle = BalancedService(name: name)
    (idle.address, idle.ports) = (address, ports)
    idle.replicas = ["weft.placeholder=true@0"].compactMap(ReplicaSelector.init)
    return idle
  }
}

extension ClusterFiles {
  fileprivate func giveToService(_ address: IPv4Address?) -> Bool {
    hosts.keys.flatMap(\.services.values).contains {
      if case .given(.address(let prefix)) = $0.address { prefix.address == address } else { false }
    }
  }
}
