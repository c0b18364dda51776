// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import DNS
internal import DNSAPI
internal import HostAPI
internal import IPAMAPI
internal import Inet
internal import Logging
internal import Mesh
internal import Store

/// Writes this host's DNS records: those of its containers, of itself and of external machines.
///
/// Call `settle` after each change.
final class LocalNameKeeper {
  private let dependencies: Dependencies
  var registry: NameRegistry
  private var namedContainers = NamedContainers()
  /// True until the attachments of the previous daemon have been taken over.
  private(set) var isRestoring: Bool = true
  /// False until the first `Event.second`, which restores the host's addresses after a boot.
  private var hasTicked: Bool = false
  private var stoppedNames = StoppedNameAnnouncer()
  private var withheld = WithheldNames()
  private var globalNames: Set<GlobalDNSName> = []

  init(
    name: PeerName, zone: DNSZone, saved: SavedDNSState,
    random: any RandomNumberGenerator & Sendable, _ dependencies: Dependencies
  ) {
    self.dependencies = dependencies
    registry = NameRegistry(
      name: name, zone: zone,
      saved: saved.names.map {
        GossipedDNSRecord(
          hostname: $0.hostname, container: $0.container, origin: name, address: $0.address)
      }, hasLostState: !saved.isKnown, random: random)
    for rule in saved.rules.sorted(by: { $0.since < $1.since }) {
      do { try rule.apply(to: &registry) } catch {
        dependencies.logger.error("a rule is lost", metadata: ["problem": "\(error)"])
      }
    }
    globalNames = Set(saved.common.values)
    for name in globalNames {
      try? registry.setCommon(true, name.hostname, at: name.address, wallClock: wallClock)
    }
  }

  /// Unix time in seconds.
  private var wallClock: Int64 { Int64(dependencies.wallClock()) }

  /// `overlayAddresses` are the host's own.
  func handle(_ event: Event, overlayAddresses: [IPv4Address]) {
    switch event {
    case .second: hasTicked = true
    case .attached(let report):
      track(container(of: report), report.addresses, behind: report.hostInterface)
    case .detached(let report, _): forget(report)
    case .containerAddressesChanged(let changes):
      stoppedNames.record(changes, &registry, wallClock: wallClock)
    case .hostAddresses(let prefixes):
      track(AddressOwnerReport.host, prefixes, behind: "weft0")
    case .addressesLost(let addresses): withheld.lostAddresses = addresses
    case .addressesDisconnected(let addresses): withheld.disconnectedAddresses = addresses
    case .configured:
      withheld.restore(to: &registry)
      isRestoring = false
      removeStaleNames()
    case .minute where hasTicked: removeHostNames(except: overlayAddresses)
    default: break
    }
  }

  /// Removes the records that match all non-nil arguments and returns their count.
  @discardableResult
  func remove(container: String? = nil, hostname: String? = nil, address: IPv4Address? = nil) -> Int
  {
    withheld.restore(to: &registry)
    return registry.remove(
      container: container, hostname: hostname, address: address, wallClock: wallClock)
  }

  /// Gossips and persists the pending changes.
  func settle(_ outbox: inout EventOutbox) {
    withheld.update(&registry, wallClock: wallClock)
    let news = registry.takeUpdates(wallClock: wallClock)
    let stored: [GossipedDNSRecord] = news.entries.map { withheld.entry(like: $0) ?? $0 }
    var gossipPayloads: [NameGossipPayload] = news.gossipPayloads
    for name in stored.lazy.filter({ !$0.isLive }).map(GlobalDNSName.init)
    where globalNames.contains(name) {
      guard !registry.entries(of: name.hostname).contains(where: { GlobalDNSName($0) == name })
      else {
        continue
      }
      try? setCommon(false, name, &outbox)
    }
    stoppedNames.update(news.entries, &registry, wallClock: wallClock)
    if !news.entries.isEmpty { gossipPayloads += registry.takeGossipPayloads(wallClock: wallClock) }
    for saying in gossipPayloads {
      outbox.send(
        .peers(.sendGossip(GossipChannel(saying.channel.rawValue), saying.payload, to: .everybody)))
    }
    if !news.entries.isEmpty {
      outbox.save(stored.map { StoreChange($0) })
      outbox.send(.replicator(.named(stored)))
    }
  }

  private func setCommon(
    _ isCommon: Bool, _ name: GlobalDNSName, _ outbox: inout EventOutbox
  ) throws(NameRegistryError) {
    guard globalNames.contains(name) != isCommon else { return }
    try registry.setCommon(isCommon, name.hostname, at: name.address, wallClock: wallClock)
    if isCommon { globalNames.insert(name) } else { globalNames.remove(name) }
    outbox.save([StoreChange(.commonName, name.key, isCommon ? name : nil)])
  }

  /// Records a container's addresses and removes the DNS records of those that it has lost.
  private func track(
    _ container: String, _ prefixes: [IPv4Prefix], behind interface: String
  ) {
    for address in namedContainers.record(container, prefixes.map(\.address), behind: interface) {
      remove(container: container, address: address)
    }
  }

  /// Removes a detached container's records. Its ID or addresses may already have been reused.
  private func forget(_ report: AttachmentReport) {
    if let container = namedContainers.recordEnd(behind: report.hostInterface) {
      let gone: [IPv4Address?] =
        namedContainers.isPresent(container) ? report.addresses.map(\.address) : [nil]
      for address in gone {
        remove(container: container, address: address)
      }
    }
    // Docker containers' records are keyed by Docker ID, so remove them by address.
    guard report.isDockerEndpoint else { return }
    for prefix in report.addresses where !namedContainers.hasAddress(prefix.address) {
      remove(address: prefix.address)
    }
  }

  /// Removes the host's records for addresses that it no longer has.
  private func removeHostNames(except overlayAddresses: [IPv4Address]) {
    for address in registry.addresses(ofContainer: AddressOwnerReport.host)
    where !overlayAddresses.contains(address) {
      remove(container: AddressOwnerReport.host, address: address)
    }
  }

  /// Removes the records of containers that exited while weftd was down.
  private func removeStaleNames() {
    for container in registry.containers {
      let isGone =
        Owner(container).isNamespace
        ? !namedContainers.isPresent(container)
        : Owner(container).dockerID != nil
          && !registry.addresses(ofContainer: container).contains(where: namedContainers.hasAddress)
      if isGone { remove(container: container) }
    }
    moveIntoDomain()
  }

  /// Moves records from a previously configured domain into the current one.
  private func moveIntoDomain() {
    let domain = registry.table.zone.domain
    for container in registry.containers {
      for hostname in registry.hostnames(of: container)
      where DomainName(hostname)?.isWithin(domain) == false {
        let addresses = registry.entries(of: hostname).filter { $0.container == container }
        let label = hostname.prefix { $0 != "." }
        for entry in addresses {
          _ = try? registry.add("\(label).\(domain)", entry.address, for: container)
        }
        remove(container: container, hostname: hostname)
      }
    }
  }

  // MARK: Requests

  /// Converts user-supplied names to fully qualified ones. Throws for the first invalid name.
  func hostnames(_ typed: [String]) throws(ControlPlaneError) -> [String] {
    try typed.map { (text) throws(ControlPlaneError) in
      let domain = registry.table.zone.domain
      do throws(NameRegistryError) { _ = try registry.fullName(text) } catch { throw .name(error) }
      guard let name = DomainName(text) else { throw .name(.hostname(text)) }
      if name.labels.count == 1, !text.hasSuffix(".") { return "\(text).\(domain)" }
      guard name.isWithin(domain), name != domain else {
        throw .request(
          RequestValidationError(
            "'\(text)' is not within \(domain)", field: "hostname",
            accepted: "a name like c1, or c1.\(domain)"))
      }
      return text.hasSuffix(".") ? text : "\(text)."
    }
  }

  /// Resolves a user-supplied container name to its ID. Nil stands for an external machine.
  func container(called text: String?) -> String {
    text.map(namedContainers.container(called:)) ?? GossipedDNSRecord.outsideContainer
  }

  /// Returns the container ID under which an attachment's records are stored.
  ///
  /// An interface renamed before a restart is matched by namespace and address instead.
  func container(of report: AttachmentReport) -> String {
    let usual = namedContainers.identifier(of: report)
    let addresses = Set(report.addresses.map(\.address))
    guard isRestoring, !namedContainers.isPresent(usual), registry.hostnames(of: usual).isEmpty
    else { return usual }
    return registry.containers.first { container in
      Owner(container).isInterface(ofNamespace: report.netns)
        && !registry.addresses(ofContainer: container).isDisjoint(with: addresses)
    } ?? usual
  }

  /// Adds a record for each address and returns the entries.
  ///
  /// If `isCommon`, the short name resolves on all networks.
  func add(
    _ hostname: String, _ addresses: [IPv4Address], for container: String, isCommon: Bool,
    _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> [GossipedDNSRecord] {
    // Docker's start event arrives with a delay, and the container may have exited since.
    guard Owner(container).dockerID == nil || addresses.allSatisfy(namedContainers.hasAddress)
    else {
      throw .notAttached(String(container.prefix(12)))
    }
    do throws(NameRegistryError) {
      for address in addresses { try registry.add(hostname, address, for: container) }
      // Names of external machines and of the host are implicitly global.
      if isCommon, container != GossipedDNSRecord.outsideContainer,
        container != AddressOwnerReport.host
      {
        for entry in registry.entries(of: hostname) where addresses.contains(entry.address) {
          try setCommon(true, GlobalDNSName(entry), &outbox)
        }
      }
    } catch {
      throw .name(error)
    }
    return entries(of: hostname, at: addresses, for: container)
  }

  func entries(
    of hostname: String, at addresses: [IPv4Address], for container: String
  ) -> [GossipedDNSRecord] {
    registry.entries(of: hostname).filter {
      $0.container == container && addresses.contains($0.address) && $0.origin == registry.name
    }
  }

  /// Adds or removes many names of external machines or of this host with one update. Returns each
  /// one's error. A request without addresses stands for all of its owner's.
  func set(_ requests: [DNSRecordRequest], exist: Bool) -> [ControlPlaneError?] {
    var errors: [ControlPlaneError?] = requests.map { _ in nil }
    var records: [(index: Int, hostname: String, owner: String, address: IPv4Address?)] = []
    for (index, request) in requests.enumerated() {
      let owner: String = container(called: request.container)
      var addresses: [IPv4Address?] = request.addresses
      if addresses.isEmpty { addresses = exist ? namedContainers.addresses(of: owner) : [nil] }
      do {
        let hostname: String = try hostnames([request.hostname ?? ""])[0]
        records += addresses.map { (index, hostname, owner, $0) }
      } catch { errors[index] = error }
    }
    let now: Int64 = wallClock
    withheld.restore(to: &registry)
    registry.batch { registry in
      for (index, hostname, owner, address) in records where errors[index] == nil {
        guard exist, let address else {
          registry.remove(container: owner, hostname: hostname, address: address, wallClock: now)
          continue
        }
        do throws(NameRegistryError) { try registry.add(hostname, address, for: owner) } catch {
          errors[index] = .name(error)
        }
      }
    }
    return errors
  }

  /// Sets a name's balancing policy, unless nil, and the weights of its addresses on all hosts.
  func balance(
    _ request: DNSBalanceRequest, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) {
    let hostname: String = try hostnames([request.hostname])[0]
    let rules: [StoredDNSBalancingRule] = StoredDNSBalancingRule.rules(
      of: request, for: hostname, since: wallClock)
    do { for rule in rules { try rule.apply(to: &registry) } } catch { throw .name(error) }
    outbox.save(rules.map(StoreChange.rule))
  }

  /// Registers names for a container's newly assigned addresses: the requested names, else its
  /// existing ones, else the name of its network namespace.
  ///
  /// `isReplacing` ignores and removes the existing names.
  func give(
    _ typed: [String]?, to report: AttachmentReport, isReplacing: Bool, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) {
    withheld.restore(to: &registry)
    let container = self.container(of: report)
    let before = registry.hostnames(of: container)
    var hostnames = isReplacing ? [] : before
    if let typed {
      hostnames = try self.hostnames(typed)
    } else if hostnames.isEmpty {
      let label = ContainerNamespace.label(report.netns)
      // Paths, PIDs and dotted names are not usable as hostnames.
      let isName = label.utf8.allSatisfy { !"/. \\".utf8.contains($0) }
      hostnames = isName ? (try? self.hostnames([label])) ?? [] : []
    }
    for hostname in before where isReplacing && !hostnames.contains(hostname) {
      remove(container: container, hostname: hostname)
    }
    let addresses = (report.granted ?? report.addresses).map(\.address)
    for hostname in hostnames {
      _ = try self.add(hostname, addresses, for: container, isCommon: false, &outbox)
    }
  }

  /// Adds DNS records for a container or an external machine.
  func add(
    _ request: DNSRecordRequest, isCommon: Bool, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> [GossipedDNSRecord] {
    let container = self.container(called: request.container)
    let typed = request.hostname ?? request.container.map(ContainerNamespace.label) ?? ""
    let hostname = try self.hostnames([typed])[0]
    let addresses =
      request.addresses.isEmpty ? namedContainers.addresses(of: container) : request.addresses
    guard !addresses.isEmpty else {
      throw request.container.map { .notAttached($0) }
        ?? .request(
          RequestValidationError("the name has no target", accepted: "addresses or a container"))
    }
    return try self.add(hostname, addresses, for: container, isCommon: isCommon, &outbox)
  }

  /// Removes the local records that match the request and returns their count.
  func remove(_ request: DNSRecordRequest) throws(ControlPlaneError) -> Int {
    let hostname = try request.hostname.map { (text) throws(ControlPlaneError) in
      try self.hostnames([text])[0]
    }
    let container = request.container.map { self.container(called: $0) }
    let addresses = request.addresses.isEmpty ? [nil] : request.addresses.map(Optional.some)
    return addresses.reduce(0) {
      $0 + remove(container: container, hostname: hostname, address: $1)
    }
  }
}
