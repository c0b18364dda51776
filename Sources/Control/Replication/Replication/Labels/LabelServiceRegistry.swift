// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Config
internal import Inet
internal import Policy
internal import ServiceAPI

/// Derives services from the labels of containers.
///
/// Each host with a replica announces the service in its own record, so a service needs no owner
/// and ends when its last replica is removed. The first host allocates the address, and the others
/// adopt it.
struct LabelServiceRegistry {
  /// How long a service outlives its replicas, and its published ports the running ones.
  private static let lingerSeconds: Int = 30
  /// The same for a network without containers, or with a container of that name that is
  /// no replica.
  private static let unusedLingerSeconds: Int = 2
  private static let retrySeconds: Int = 5

  private enum Allocation {
    case pending(earlierError: String?)
    case granted(IPv4Prefix)
    /// The error message, and the `time` of the next attempt.
    case failed(String, retryAt: Int)
  }

  /// What the local replicas of one service declare.
  private struct DeclaredService {
    let name: String
    let subnet: IPv4Prefix
    /// The Docker Compose project, if any.
    let project: String?
    /// The distinct values of `weft.service` and `weft.publish` among the replicas.
    var variants: Set<[String: String]> = []
  }

  private let localPeer: PeerName
  private let isLimited: Bool
  private var record: HostLabelRecord
  /// This host's announcements. All dictionaries are keyed by `LabelService.id`.
  private var own: [String: LabelService]
  private var declaredServices: [String: DeclaredService] = [:]
  private var allocations: [String: Allocation] = [:]
  /// The `time` at which each service lost its last local replica.
  private var vacantSince: [String: Int] = [:]
  /// The service of each local replica's address, whether the replica runs or not.
  private var replicas: [IPv4Address: String] = [:]
  /// The merged announcements of all hosts.
  private var all: [String: LabelService] = [:]
  /// The seconds since startup, as counted by `tick`.
  private var time: Int = 0

  init(_ options: ControlPlaneOptions, saved: HostLabelRecord?) {
    localPeer = options.mesh?.name ?? .unknown
    isLimited = options.isLimited
    record = HostLabelRecord(
      nickname: options.config.mesh.nickname.lowercased(),
      publishesForPeers: options.config.firewall.publishesForPeers,
      exposedSubnets: saved?.exposedSubnets ?? [])
    own = Dictionary((saved?.services ?? []).map { ($0.id, $0) }) { $1 }
  }

  var publishesForPeers: Bool { record.publishesForPeers }

  /// Whether `update` has nothing to clean up.
  var isIdle: Bool { own.isEmpty && allocations.isEmpty && record.exposedSubnets.isEmpty }

  /// Returns whether `update` is due.
  mutating func configure(_ options: ControlPlaneOptions) -> Bool {
    defer { record.publishesForPeers = options.config.firewall.publishesForPeers }
    return record.publishesForPeers != options.config.firewall.publishesForPeers
  }

  /// Call each second. Returns whether `update` is due.
  mutating func tick() -> Bool {
    time += 1
    return vacantSince.values.contains { time - $0 <= Self.lingerSeconds } || !allocations.isEmpty
  }

  /// Returns whether `update` is due.
  mutating func recordContainers(_ changes: [IPv4Address: ContainerAddress?]) -> Bool {
    var hasEnded: Bool = false
    for (address, container) in changes {
      let id: String? = container.flatMap { one in
        one.service.map { LabelService.id($0, in: one.prefix.subnet) }
      }
      if let former = replicas[address], former != id {
        // Compose may be about to start a replacement.
        (vacantSince[former], hasEnded) = (nil, true)
      }
      replicas[address] = id
    }
    return hasEnded
  }
  mutating func finishAllocation(of id: String, _ result: Result<IPv4Prefix, ControlPlaneError>) {
    switch result {
    case .success(let address): allocations[id] = .granted(address)
    case .failure(let error):
      allocations[id] = .failed("\(error)", retryAt: time + Self.retrySeconds)
    }
  }

  /// See `HostLabelRecord.exposedSubnets`.
  var exposedSubnets: [IPv4Prefix] {
    get { record.exposedSubnets }
    set { record.exposedSubnets = newValue }
  }

  /// Returns this host's record.
  mutating func update(
    labelled: [ContainerRecord], hosts: [ClusterView.HostEntry], wallClock: Int,
    _ outbox: inout EventOutbox
  ) -> HostLabelRecord {
    let (earlier, announced): ([String: DeclaredService], [LabelService]) =
      (
        declaredServices,
        hosts.filter { !$0.isLocal }.flatMap { $0.hostRecord.labels?.services ?? [] }
      )
    declaredServices = Self.declaredServices(of: labelled)
    expireVacantServices(among: hosts)
    all = own.merging(announced.map { ($0.id, $0) }) { $0.merged(with: $1) }
    for (id, declaredService) in declaredServices {
      guard var service = all[id] ?? allocate(id, declaredService, wallClock: wallClock, &outbox)
      else {
        continue
      }
      // Only a new replica changes the definition; hosts would otherwise overrule each other.
      let seen: Set<[String: String]> = own[id].map { earlier[id]?.variants ?? [$0.labels] } ?? []
      if let labels = declaredService.variants.subtracting(seen).first {
        if labels != service.labels {
          service.changedAt = max(wallClock, min(service.changedAt, .max - 1) + 1)
        }
        (service.labels, service.project) = (labels, declaredService.project)
      } else if let known = own[id], !declaredService.variants.contains(service.labels) {
        let isCurrent: Bool = declaredService.variants.contains(known.labels)
        service.labels = isCurrent ? known.labels : declaredService.variants.first ?? [:]
        service.changedAt = known.changedAt
      }
      service.replicaEntries = nil
      service.addReplicaEntries(
        declaredService.variants.flatMap(LabelService.published(in:)).map(\.description))
      own[id] = service
    }
    allocations = allocations.filter { declaredServices[$0.key] != nil && own[$0.key] == nil }
    all = own.merging(announced.map { ($0.id, $0) }) { $0.merged(with: $1) }
    collectReplicaEntries(of: hosts)
    record.services = own.sorted { $0.key < $1.key }.map(\.value)
    record.isActive = !labelled.isEmpty || !own.isEmpty
    return record
  }

  func addServices(to view: inout ClusterView) {
    for (id, announced) in all {
      guard let service = definition(of: announced) else { continue }
      view.services[id] = service
      view.labelServices[id] = announced
    }
  }

  private static func declaredServices(of members: [ContainerRecord]) -> [String: DeclaredService] {
    var declaredServices: [String: DeclaredService] = [:]
    for member in members {
      guard let declaration = member.declaration, let name = declaration.service,
        let labels = declaration.labels.map(LabelService.labels(announcing:))
      else { continue }
      for subnet in member.subnets {
        let first = DeclaredService(name: name, subnet: subnet, project: declaration.project)
        declaredServices[LabelService.id(name, in: subnet), default: first].variants.insert(labels)
      }
    }
    return declaredServices
  }

  private mutating func expireVacantServices(among hosts: [ClusterView.HostEntry]) {
    vacantSince = vacantSince.filter { declaredServices[$0.key] == nil }
    let vacant: [String: LabelService] = own.filter { declaredServices[$0.key] == nil }
    guard !vacant.isEmpty else { return }
    let members: [ContainerRecord] = hosts.flatMap(\.hostRecord.members)
    let used: Set<IPv4Prefix> = Set(members.flatMap(\.subnets))
    for (id, service) in vacant {
      let since: Int = vacantSince[id] ?? time
      let isNameWanted: Bool = members.contains {
        $0.declaration?.service == nil && $0.names.contains(service.name)
          && $0.subnets.contains(service.subnet)
      }
      let limit: Int =
        used.contains(service.subnet) && !isNameWanted
        ? Self.lingerSeconds : Self.unusedLingerSeconds
      vacantSince[id] = since
      if time - since >= limit {
        own[id] = !isNameWanted && replicas.values.contains(id) ? service.unpublished : nil
        if own[id] == nil { vacantSince[id] = nil }
      }
      own[id]?.replicaEntries = nil
    }
  }

  /// Returns nil until the address has been granted.
  private mutating func allocate(
    _ id: String, _ declaredService: DeclaredService, wallClock: Int, _ outbox: inout EventOutbox
  ) -> LabelService? {
    switch allocations[id] {
    case .granted(let address):
      return LabelService(name: declaredService.name, address: address, allocatedAt: wallClock)
    case .failed(let error, let retryAt) where retryAt <= time:
      allocations[id] = .pending(earlierError: error)
    case nil: allocations[id] = .pending(earlierError: nil)
    case .pending, .failed: return nil
    }
    outbox.send(.addressWanted(by: .labelService(id), in: declaredService.subnet))
    return nil
  }

  // MARK: Published ports

  /// A lost host must not keep a port published that the other replicas have given up.
  private mutating func collectReplicaEntries(of hosts: [ClusterView.HostEntry]) {
    for id in all.keys { all[id]?.replicaEntries = own[id]?.replicaEntries }
    for host in hosts where !host.isLocal && host.isReachable {
      for service in host.hostRecord.labels?.services ?? [] {
        if let entries = service.replicaEntries { all[service.id]?.addReplicaEntries(entries) }
      }
    }
  }

  /// Returns the service with the ports that it wants on this host, or nil if it is invalid.
  private func definition(of announced: LabelService) -> BalancedService? {
    guard NetworkLabels.isName(announced.name), let labels = announced.parsed
    else { return nil }
    var service = BalancedService(name: announced.id)
    service.address = .address(announced.address)
    service.ports = labels.ports.compactMap { PortMapping(rawValue: $0.mapping) }
    // The ports of a range belong to one session, as with FTP and RTP.
    if service.hasRanges { service.balance = .affinity }
    if labels.resetsFailing { service.reset = .failing }
    for entry in announced.published where publishes(entry, of: service.name) {
      // If replicas map a port differently, the entry of the newest comes first.
      guard let port = PortMapping(rawValue: entry.mapping),
        !service.publish.contains(where: port.collides)
      else { continue }
      service.publish.append(port)
    }
    return service
  }

  private func publishes(_ entry: NetworkLabels.Port, of id: String) -> Bool {
    // See `LimitedHost.publishes`.
    let isForPeer: Bool =
      record.publishesForPeers && (!isLimited || entry.host != nil || entry.scope == nil)
    return [nil, record.nickname, "\(localPeer)"].contains(entry.host)
      && (isForPeer || own[id]?.published.contains(entry) == true)
  }

  // MARK: Reports

  func problems(in view: ClusterView) -> [Problem] {
    var problems: [Problem] = []
    for (id, allocation) in allocations {
      switch allocation {
      case .failed(let error, _), .pending(let error?):
        problems.append(
          Problem(.serviceWithoutAddress, "the service \(id) has no address: \(error)"))
      case .granted, .pending: break
      }
    }
    for (id, service) in own where declaredServices[id] != nil {
      for name in Set(service.published.compactMap(\.host)) {
        let found: String? =
          if let host = view.limitedHosts.first(where: { $0.isNamed(name) && !$0.isLocal }) {
            obstacle(toPublishing: service, at: host)
          } else {
            Self.obstacle(toPublishing: id, at: name, in: view)
          }
        guard let obstacle = found else { continue }
        problems.append(
          Problem(
            .serviceNotPublished, "the service \(id) is not published at \(name): \(obstacle)"))
      }
    }
    return Array(problems.sorted().prefix(8))
  }

  /// Replicas in several networks have a service in each, and one of those suffices.
  private func obstacle(toPublishing service: LabelService, at host: LimitedHost) -> String? {
    let isGranted: Bool = own.values.contains {
      $0.name == service.name && $0.project == service.project && host.subnets.contains($0.subnet)
    }
    return isGranted
      ? nil
      : "that limited host has none of the container's networks; add the container to one that "
        + "`weft hosts` lists, or see `weft limit --help`"
  }

  private static func obstacle(
    toPublishing id: String, at name: String, in view: ClusterView
  ) -> String? {
    let host: ClusterView.HostEntry? = view.hostEntries.first { $0.isNamed(name) }
    if view.limitedHosts.first?.isLocal == true, host?.isLocal != true {
      return "a limited host publishes ports only on itself"
    }
    guard let record = host?.hostRecord.labels else {
      return "no host has that name, or that host runs Weft before 0.4.0; see `weft status peers`"
    }
    return record.publishesForPeers || record.services.contains { $0.id == id }
      ? nil : "that host has firewall.publish_for_peers = false; choose another host"
  }
}
