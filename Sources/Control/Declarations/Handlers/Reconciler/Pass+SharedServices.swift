// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Config
internal import IPAMComponents
internal import Inet
internal import Logging
internal import Presence
internal import Replication
internal import ServiceAPI

/// How a file's definition of a service is to be written.
struct ServiceTurn {
  /// Whether this host's files have changed the service.
  let isChange: Bool
  /// See `AppliedDeclaration.yields`.
  let yields: Bool
}

// `[[service]]`. All hosts that declare a service share one record, like that of `weft service
// create`. A host overwrites another's definition when its own declaration changes, so the newest
// definition wins, and hosts with different files do not overrule each other for ever.
extension Pass {
  /// How long a host leaves a record to the others, whose announcements may be under way.
  private static let patienceSeconds: Int = 3
  /// The same for a service whose hosts this daemon has never heard of, as they may be restarting.
  private static let absenceSeconds: Int = 600

  /// Throws until this host is to write the record. Returns nil if the record needs no change.
  func takeTurn(
    _ declared: DeclaredService, of one: Declaration, known: BalancedService?
  ) throws(ControlPlaneError) -> ServiceTurn? {
    let view: ClusterView = host.view
    let last: AppliedDeclaration? = ledger.applied[one.subject]
    let isChange: Bool = last != nil && last?.content != one.content
    var yields: Bool = ledger.yields(one)
    // Whether the record has the definition of other files.
    var isTaken: Bool = false
    if let known, view.files.recordedServices.contains(declared.name) {
      if matches(known, declared) == true {
        record(one.content, at: known.address, yields: yields && standsIn(declared))
        return nil
      }
      isTaken = known != known.placeholder
      if isTaken, !isChange {
        let holders: [PeerName] = view.files.hosts {
          $0.services[declared.name].map { $0 != declared && matches(known, $0) != false } == true
        }.filter(view.files.reachable.contains)
        let firm: PeerName? = holders.first { !view.files.yields($0, on: one.content) }
        if let winner: PeerName = firm ?? (yields ? holders.first : nil) {
          record(one.content, at: known.address, yields: true)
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
    guard !host.options.isLimited else {
      throw .refused(.forbidden, "a limited host defines no service; declare it on a full member")
    }
    try requireCluster()
    if known == nil, isEphemeral, host.cluster.replicator.wasDeleted(service: declared.name) {
      record(one.content, yields: true)
      throw .refused(
        .conflict,
        "it was deleted, and an ephemeral host does not bring it back; delete it from this host's "
          + "files, or declare it on a permanent host")
    }
    // The turns begin once the network is known.
    _ = try argument(for: declared.address)
    let isFirst: Bool =
      view.files.variants(ofService: declared.name).first?.host == host.options.peerName
    let isUrgent: Bool = isChange || last == nil && !isTaken
    let turns: Int = known == nil ? (isFirst ? 0 : 1) : isUrgent ? 0 : isFirst ? 1 : 2
    guard secondsAstray(declared.name) >= turns * Self.patienceSeconds,
      !isTaken || isChange || view.files.isComplete
    else { throw .pending("the other hosts that declare it") }
    return ServiceTurn(isChange: isChange, yields: yields)
  }

  /// Whether a yielding declaration that is in effect must still give way to a host that returns.
  private func standsIn(_ declared: DeclaredService) -> Bool {
    let files: ClusterFiles = host.view.files
    func firmHosts(agreeing: Bool) -> [PeerName] {
      files.hosts { $0.services[declared.name].map { $0 == declared } == agreeing }
        .filter { $0 != host.options.peerName && !files.yields($0, on: .service(declared)) }
    }
    if firmHosts(agreeing: true).contains(where: files.reachable.contains) { return false }
    // An ephemeral host is too young to know every host that is away.
    return isEphemeral || !ledger.knowsCluster || !firmHosts(agreeing: false).isEmpty
  }

  /// Returns nil if the definitions agree, but the declared network is unknown.
  private func matches(_ known: BalancedService, _ declared: DeclaredService) -> Bool? {
    guard let prefix: IPv4Prefix = known.prefix, known == declared.service(at: prefix) else {
      return false
    }
    if case .network(let name) = declared.address, claimedNetworks[name] != prefix.subnet,
      networkSubnets[name]?.contains(prefix.subnet) == true
    {
      // While a network is split, the hosts of its parts must not move the service back and forth.
      return true
    }
    return (try? argument(for: declared.address))?.isMet(by: prefix)
  }

  private func secondsAstray(_ name: String) -> Int {
    let since: Int = ledger.strayServices[name] ?? ledger.seconds
    strayServices[name] = since
    return ledger.seconds - since
  }

  /// Removes the services of files that no host declares any more. Any member does that, as the
  /// last host to declare one may be gone. Where hosts come and go, a placeholder stays.
  ///
  /// Returns why services have not ended. Only this host's former services count as waiting.
  func removeUndeclaredServices() -> [DeclarationSubject: ControlPlaneError] {
    let files: ClusterFiles = host.view.files
    let declared: Set<String> = Set(files.hosts.keys.flatMap(\.services.keys))
    ledger.seenServices = ledger.seenServices.union(declared).intersection(files.recordedServices)
    let given = Set(files.hosts.keys.flatMap(\.services.values).compactMap(\.fixedAddress))
    var bodies: [String: String] = [:]
    var obstacles: [DeclarationSubject: ControlPlaneError] = [:]
    let undeclared: Set<String> =
      host.options.isLimited ? [] : files.recordedServices.subtracting(declared)
    let placeholders: Set<String> = undeclared.filter {
      host.view.services[$0].map { $0 == $0.placeholder } ?? false
    }
    // An ephemeral host is too young to know which placeholders are the oldest.
    let kept: Set<String> = ledger.keepPlaceholders(placeholders, evicts: !isEphemeral)
    for name in undeclared {
      let subject = DeclarationSubject("service", name)
      let wasOwn: Bool = ledger.applied[subject] != nil
      var body: String = ""
      if !wasOwn, let known = host.view.services[name] {
        if placeholders.contains(name) {
          ledger.seenServices.insert(name)
          if kept.contains(name), known.prefix.map({ given.contains($0.address) }) != true {
            continue
          }
        } else if host.addresses?.hasLent == true {
          body = ReplicatedRecord.body(known.placeholder.forRecordOfFiles)
        }
      }
      let delay: Int =
        wasOwn
        ? 0 : ledger.seenServices.contains(name) ? Self.patienceSeconds : Self.absenceSeconds
      if secondsAstray(name) >= delay, ledger.knowsCluster, files.isComplete {
        (bodies[name], strayServices[name]) = (body, nil)
      } else if wasOwn {
        obstacles[subject] = .pending("the files of the other hosts")
      }
    }
    for (name, error) in endServices(bodies) {
      bodies[name] = nil
      obstacles[DeclarationSubject("service", name)] = error
    }
    for subject in ledger.applied.keys
    where subject.kind == "service" && ledger.bySubject[subject] == nil {
      // A service that a permanent host has left to a group does not end when the group is empty.
      let isLeftToGroup: Bool =
        !isEphemeral
        && files.hosts.contains {
          $0.services[subject.name] != nil && !host.presence.ephemeral.isDisjoint(with: $1)
        }
      if bodies[subject.name] != nil || !files.recordedServices.contains(subject.name)
        || isLeftToGroup
      {
        forget(subject)
      }
    }
    return obstacles
  }

  /// Writes placeholders and tombstones, and returns the errors of the services that remain.
  private func endServices(_ bodies: [String: String]) -> [String: ControlPlaneError] {
    let expired: Set<String> = Set(bodies.keys).filter {
      ledger.applied[DeclarationSubject("service", $0)] == nil
    }
    guard !bodies.isEmpty, writeEnds(bodies, expired: expired) != nil else { return [:] }
    // One refused record must not cost the other services their placeholders.
    var failures: [String: ControlPlaneError] = [:]
    for (name, body) in bodies.sorted(by: { $0.key < $1.key }) {
      guard let error = writeEnds([name: body], expired: expired) else { continue }
      if !body.isEmpty {
        host.dependencies.logger.warning(
          "a service ends without a placeholder, and loses its address",
          metadata: ["service": "\(name)", "problem": "\(error)"])
        guard writeEnds([name: ""], expired: expired) != nil else { continue }
      }
      // The mark of an expiry raises the version, which may be the highest already.
      failures[name] = writeEnds([name: ""], expired: [])
    }
    return failures
  }

  /// Returns the error if the records are refused.
  private func writeEnds(_ bodies: [String: String], expired: Set<String>) -> ControlPlaneError? {
    do throws(ControlPlaneError) {
      try host.write(.service, bodies, yields: true, expired: expired)
      return nil
    } catch { return error }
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
