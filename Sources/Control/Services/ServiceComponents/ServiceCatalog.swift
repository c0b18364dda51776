// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Inet
internal import Policy
import Replication
internal import ServiceAPI

/// Incrementally matches services with their replicas.
struct ServiceCatalog {
  /// A property of a container that selectors refer to.
  private enum Term: Hashable {
    case name(String)
    case label(key: String, value: String)
    case address(IPv4Address)
  }

  /// By service name.
  private(set) var reports: [String: BalancedServiceReport] = [:]
  private(set) var view = ClusterView()

  /// The containers in `containersByTerm`. Lags behind the view while there is no service.
  private var indexed = ShardedDictionary<IPv4Address, ClusterView.ContainerEntry>()
  private var containersByTerm: [Term: Set<IPv4Address>] = [:]
  private var servicesByTerm: [Term: Set<String>] = [:]
  private var health: [PeerName: ReplicaHealth] = [:]

  /// Updates `reports`. Returns the services whose frontends or health checks may have changed.
  mutating func track(_ new: ClusterView) -> Set<String> {
    let old: ClusterView = view
    view = new
    var changed: Set<String> = Set(new.services.changes(since: old.services))
    for name in changed {
      servicesByTerm.move(
        name, from: Self.terms(ofService: name, in: old), to: Self.terms(ofService: name, in: new))
    }
    if new.services.count > 0 {
      for term in indexContainers() { changed.formUnion(servicesByTerm[term] ?? []) }
      changed.formUnion(trackHealth())
    }
    if (new.hostPrefixes, new.own.gateway) != (old.hostPrefixes, old.own.gateway) {
      changed.formUnion(reports.keys)
    }
    if !new.labelServices.isEmpty, new.localReplicas != old.localReplicas {
      changed.formUnion(
        new.labelServices.keys.filter { reports[$0].map(new.isOnlyForMembers) == true })
    }
    if new.distances != old.distances {
      changed.formUnion(reports.filter(\.value.service.prefersNearby).keys)
    }
    changed.formUnion(new.declinedServices.symmetricDifference(old.declinedServices))
    for name in changed {
      reports[name] = new.services[name].map { report(of: $0) }
      if new.declinedServices.contains(name) { reports[name]?.service.publish = [] }
    }
    return changed
  }

  /// Returns the replicas that a service would have.
  mutating func preview(_ service: BalancedService) -> BalancedServiceReport {
    _ = indexContainers()
    return report(of: service)
  }

  /// Returns the subnets of the containers that a service selects, whatever its address.
  mutating func replicaSubnets(of service: BalancedService) -> [IPv4Prefix] {
    _ = indexContainers()
    return Set(containers(selectedBy: service).compactMap { subnet(of: $0) })
      .sorted { ($0.address, $0.length) < ($1.address, $1.length) }
  }

  /// The services whose virtual IP is outside the subnets of all containers that they select.
  /// Maps each service's name to the subnet of one such container, which the status suggests.
  var misplacedServices: [String: IPv4Prefix] {
    lazy var serving = Set(reports.values.flatMap(\.replicas).map(\.address))
    return reports.compactMapValues { report in
      var selected: [IPv4Address] = report.replicas.map(\.address)
      if selected.isEmpty {
        // Another service's replicas probably belong to another project with the same labels.
        selected = containers(selectedBy: report.service).filter { !serving.contains($0) }
      }
      guard let address: IPv4Address = report.service.prefix?.address,
        selected.allSatisfy({ subnet(of: $0)?.contains(address) == false })
      else { return nil }
      return selected.min().flatMap(subnet(of:))
    }
  }

  // MARK: Indices

  /// Returns the terms of the containers that changed.
  private mutating func indexContainers() -> Set<Term> {
    var changed: Set<Term> = []
    for address in view.containerEntries.changes(since: indexed) {
      let old: [Term] = Self.terms(of: indexed[address]?.member, at: address)
      let new: [Term] = Self.terms(of: view.containerEntries[address]?.member, at: address)
      containersByTerm.move(address, from: old, to: new)
      changed.formUnion(old + new)
    }
    indexed = view.containerEntries
    return changed
  }

  /// Returns the services for which a host reports different check results.
  private mutating func trackHealth() -> [String] {
    let previous: [PeerName: ReplicaHealth] = health
    health = Dictionary(view.hostEntries.map { ($0.peer, $0.hostRecord.health) }) { first, _ in
      first
    }
    var keys: [String] = []
    for (peer, new) in health where new != previous[peer] {
      let old: ReplicaHealth = previous[peer] ?? [:]
      keys += new.filter { old[$0] != $1 }.keys
      keys += old.keys.filter { new[$0] == nil }
    }
    return keys.map(BalancedService.name(inKey:))
  }

  private static func terms(of member: ContainerRecord?, at address: IPv4Address) -> [Term] {
    guard let member else { return [] }
    // A replica's declaration is known before its process runs, and its labels only afterwards.
    var names: [Term] = member.labelService(at: address).map { [.name($0)] } ?? []
    guard let labels = member.labels else { return [.address(address)] + names }
    names += member.names.filter { !$0.contains("@") }.map(Term.name)
    return [.address(address)] + names + labels.map { Term.label(key: $0, value: $1) }
  }

  private static func terms(ofService name: String, in view: ClusterView) -> [Term] {
    view.services[name]?.selectors.flatMap { terms(of: $0.mark, in: view) } ?? []
  }

  private static func terms(of mark: ReplicaSelector.Criterion, in view: ClusterView) -> [Term] {
    switch mark {
    case .address(let address): [.address(address)]
    case .name(let name): [.name(view.short(name))]
    case .labels(let labels): labels.map { .label(key: $0, value: $1) }
    }
  }

  // MARK: Replicas

  private func report(of service: BalancedService) -> BalancedServiceReport {
    var weights: [IPv4Address: UInt16] = [:]
    for (mark, weight) in service.selectors {
      for address in replicas(matching: mark, at: service.prefix) { weights[address] = weight }
    }
    for address in weights.keys where indexed[address]?.member.declaration?.state == .stopping {
      weights[address] = 0
    }
    return BalancedServiceReport(
      service,
      replicas: weights.sorted { $0.key < $1.key }.map {
        .init(
          $0.key, weight: $0.value, state: state(of: $0.key, in: service),
          outage: indexed[$0.key]?.member.outage)
      })
  }

  private func containers(selectedBy service: BalancedService) -> [IPv4Address] {
    service.selectors.flatMap { containers(matching: $0.mark) }
  }

  private func containers(matching mark: ReplicaSelector.Criterion) -> [IPv4Address] {
    let sets: [Set<IPv4Address>] = Self.terms(of: mark, in: view).map { containersByTerm[$0] ?? [] }
    return (sets.min { $0.count < $1.count } ?? []).filter { address in
      sets.allSatisfy { $0.contains(address) }
    }
  }

  private func replicas(
    matching mark: ReplicaSelector.Criterion, at prefix: IPv4Prefix?
  ) -> [IPv4Address] {
    if case .address(let address) = mark {
      return indexed[address] != nil || prefix?.contains(address) == false ? [address] : []
    }
    guard let prefix else { return [] }
    let all: [IPv4Address] = containers(matching: mark).filter { prefix.contains($0) }
    // A container of a nested subnet has no route to the clients of the service's own subnet.
    let onLink: [IPv4Address] = all.filter { subnet(of: $0)?.contains(prefix.address) != false }
    return onLink.isEmpty ? all : onLink
  }

  /// Returns the subnet of a container's address, if known.
  func subnet(of address: IPv4Address) -> IPv4Prefix? {
    indexed[address]?.member.prefixes.first { $0.address == address }
      .map(\.subnet)
  }

  private func state(
    of replica: IPv4Address, in service: BalancedService
  ) -> BalancedServiceReport.State {
    let container: ClusterView.ContainerEntry? = indexed[replica]
    let results: ReplicaHealth = container.map { health[$0.peer] ?? [:] } ?? view.own.health
    var hasPassed: Bool? = service.check == nil ? true : results[service.key(of: replica)]
    if view.labelServices[service.name] != nil, let state = container?.member.declaration?.state {
      hasPassed = state == .starting ? nil : state != .failing
    }
    if hasPassed == false || container?.member.outage != nil { return .failing }
    if let container, container.availability != .serving { return .unreachable }
    return hasPassed == nil ? .unchecked : .up
  }
}

extension BalancedService {
  /// Returns a replica's key in `ReplicaHealth`.
  func key(of replica: IPv4Address) -> String { "\(name) \(replica)" }

  fileprivate static func name(inKey key: String) -> String { String(key.prefix { $0 != " " }) }

  /// The replica selectors, which default to the service's name.
  fileprivate var selectors: [(mark: ReplicaSelector.Criterion, weight: UInt16)] {
    replicas.isEmpty ? [(.name(name), 1)] : replicas.map { ($0.mark, $0.weight) }
  }
}

extension Dictionary {
  /// Updates an element's keys in an inverted index.
  fileprivate mutating func move<Item>(_ item: Item, from old: [Key], to new: [Key])
  where Value == Set<Item> {
    for key in old {
      self[key]?.remove(item)
      if self[key]?.isEmpty == true { self[key] = nil }
    }
    for key in new { self[key, default: []].insert(item) }
  }
}
