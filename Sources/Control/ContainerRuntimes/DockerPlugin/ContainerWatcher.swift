// SPDX-License-Identifier: Apache-2.0

import Components
package import ContainerRuntimeAPI
package import ControlPlane
package import DNSAPI
import DockerClient
import FoundationEssentials
package import HostAPI
import IPAMAPI
import Inet
package import Logging
import Store

/// Watches Docker containers: registers their DNS names, attaches them as requested by `WEAVE_CIDR`
/// or `weft attach`, and releases the resources of removed containers.
///
/// The watcher is level-triggered: any event causes the container to be inspected and reconciled.
package actor ContainerWatcher {
  struct Name: Hashable {
    let hostname: String
    let address: IPv4Address
  }

  /// A container's state at the last reconciliation.
  struct ContainerState {
    let identifier: String
    /// The path of the container's network namespace (Docker's `SandboxKey`).
    let sandbox: String?
    let names: Set<Name>
    /// Whether the names of other hosts' containers resolve only with a server in daemon.json.
    let needsDefaultResolver: Bool
    /// The name in `docker ps`.
    var name: String?
    /// The number of the signal that `docker stop` sends.
    var stopSignal: String?
    /// Nil unless the container is running and belongs to a Compose project.
    var compose: ComposeService?
    var exposedPorts: [ListedContainer.Port] = []
    /// Whether an endpoint has more names than are registered.
    var hasExcessNames: Bool = false
    /// The keys of the labels that come from the image.
    var imageKeys: Set<String> = []
  }

  let control: ControlPlane
  let engine: DockerClient
  let networks: NetworkDriver
  let driverName: String
  let resolver: DockerDNSSettingsSync
  let fixed: StaticIPReservations
  private let recovery: StoppedContainerRecovery
  let links: NamespaceSymlinks
  let labels: DockerLabelReader
  let replicas: ReplicaTracker
  let logger: Logger
  // Keyed by short container ID.
  /// The persisted attachment settings of each container, by short ID.
  private(set) var records: [String: SavedDockerPluginState.Container]
  /// The state of each container when last inspected, by short ID.
  var known: [String: ContainerState] = [:]
  /// The last error of each container whose reconciliation must be retried.
  private var failures: [String: String] = [:]
  /// The containers that have Weft's labels but are not on the overlay.
  var unattached: [String: (name: String, process: Int32)] = [:]
  /// The containers that publish a port which their `weft.allow` closes.
  var closedPorts: [String: (warning: String, process: Int32)] = [:]
  /// The containers that are being reconciled, with whether another event has arrived since.
  private var isReconcileDue: [String: Bool] = [:]
  /// Per-container locks. An entry means locked and holds the waiters.
  private var lockWaiters: [String: [CheckedContinuation<Void, Never>]] = [:]
  /// The proxy's endpoints that are being attached, by endpoint ID.
  var arrivals: [String: PendingEndpoint] = [:]
  /// The numbers of Docker's version; nil until needed.
  var engineVersion: [Int]?

  /// Descriptions of Docker's networks, by ID.
  var networkDescriptions: [String: NetworkDescription] = [:]

  /// What the watcher keeps for the cluster's Docker socket.
  var listing = Listing()

  /// The maximum number of concurrent reconciliations.
  private static let lookCountMax: Int = 16

  /// `settings` is the path of daemon.json, and `directory` contains weftd's API socket.
  package init(
    _ control: ControlPlane, _ driver: DockerPluginDispatcher, called name: String,
    records: SavedDockerPluginState,
    engineSocket: String, settings: String, directory: String, logger: Logger
  ) {
    self.control = control
    self.records = records.containers
    self.logger = logger
    networks = driver.networks
    driverName = name
    resolver = DockerDNSSettingsSync(control, settings: settings, engineSocket: engineSocket)
    engine = DockerClient.forDaemon(socketPath: engineSocket)
    fixed = driver.fixed
    labels = DockerLabelReader(control, engine, settings: settings, saved: records.labels)
    replicas = ReplicaTracker(control)
    recovery = StoppedContainerRecovery(engine, driver, called: name, logger: logger)
    links = NamespaceSymlinks(directory: "\(directory)/\(DockerName.linkDirectory)")
  }

  // MARK: Event handling

  /// Processes Docker events until cancelled, reconnecting when Docker restarts.
  package func run() async {
    await resolver.readSettings()
    await networks.reportSubnets()
    async let retries: Void = checkEnvironment()
    repeat {
      await withTaskGroup(of: Void.self) { group in
        var count = 0
        for await updates in engine.updates() {
          guard let identifiers = try? await containers(concernedBy: updates) else { break }
          for identifier in identifiers {
            if count < Self.lookCountMax { count += 1 } else { await group.next() }
            group.addTask { await self.reconcile(at: identifier) }
          }
        }
      }
      if await labels.setEngineUp(false) { listing.reset() }
    } while (try? await Task.sleep(for: .milliseconds(500))) != nil
    await retries
  }

  /// Runs periodic retries and cleanup every 5 s.
  private func checkEnvironment() async {
    var swarm = SwarmAddressReclaimer()
    while (try? await Task.sleep(for: .seconds(5))) != nil {
      for identifier in failures.keys { await reconcile(at: identifier) }
      await resolver.readSettings()
      if await fixed.isInUse { await recovery.reconcile() }
      listing.age(by: .seconds(5))
      await reconcileDisplaced()
      await swarm.reconcile(control, engine)
    }
  }

  private func containers(
    concernedBy updates: DockerClient.Update
  ) async throws -> Set<String> {
    if case .changed(let identifier) = updates { return [Self.short(identifier)] }
    if case .signalled(let identifier, let signal) = updates {
      await handle(signal: signal, to: Self.short(identifier))
      return []
    }
    if case .exited(let identifier) = updates {
      listing.stopping[Self.short(identifier)] = nil
      // Only the listing needs this event; all else follows the disconnection from the networks.
      return listing.followsChanges ? [Self.short(identifier)] : []
    }
    await labels.setEngineUp(true)
    engineVersion = nil
    listing.reset()
    await resolver.readSettings()
    // Docker removes a network even if its driver does not respond.
    for network in await networks.identifiers where try await !engine.hasNetwork(network) {
      do { try await networks.forget(network) } catch {
        logger.warning(
          "network",
          metadata: ["network": "\(network)", "problem": "\(ServiceError.text(of: error))"])
      }
    }
    if let listed = try? await engine.networks() {
      await networks.recoverNames(from: listed, driver: driverName)
    }
    await recovery.reconcile()
    Task { [recovery] in await recovery.startFailed() }
    let holding = await control.holderReports().compactMap {
      DockerName.container(linkedBy: $0.holder)
    }
    return Set(try await engine.running().map(Self.short) + holding)
      .union(records.keys).union(known.keys).union(await labels.labelledContainers)
      .union(await control.containerAddresses().filter { $0.database == nil }.map(\.id))
  }

  func reconcile(at short: String) async {
    guard !Task.isCancelled else { return }
    // One at a time, or an old inspection could restore the records of a removed container.
    guard isReconcileDue.updateValue(true, forKey: short) == nil else { return }
    while isReconcileDue.updateValue(false, forKey: short) == true { await inspectAndApply(short) }
    isReconcileDue[short] = nil
  }

  private func inspectAndApply(_ short: String) async {
    do {
      // Inspect outside the lock to avoid deadlock: inspection waits for a start, which needs the
      // lock.
      let container = try await inspect(short)
      listing.details[short] = container.flatMap { $0.State.Pid > 0 ? InspectedDetails($0) : nil }
      let ours: [String: Bool] = await networks.internals
      let isDetached: Bool = records[short]?.addresses.isEmpty == true
      await resolver.record(
        short,
        resolvesViaHost: container?.resolvesViaHost(among: ours, isDetached: isDetached) ?? false)
      try await withLock(of: short) {
        guard let container else { return try await forget(short) }
        guard NamespaceSymlinks.lives(container.State.Pid) else {
          await control.record(nil, of: short)
          known[short]?.compose = nil
          known[short]?.hasExcessNames = false
          try await releaseAddresses(ofStopped: container)
          // Remembers policy labels for a start during which Docker does not answer.
          return _ = try await labels.declaration(of: container)
        }
        guard container.hasNamespace else { return try await applyLabels(of: container) }
        if !(await isAttached(short, in: NamespaceSymlinks.namespace(of: container.State.Pid))),
          let wanted = try wishes(of: short, Self.wishes(in: container))
        {
          _ = try await attach(short, process: container.State.Pid, wanted)
        }
        if records[short]?.hosts != nil || (try? Self.wishes(in: container)) != nil {
          await rewriteHosts(of: container)
        }
        try await name(container)
      }
      if let container, container.State.Pid == 0 { try await checkMarks(of: container) }
      failures[short] = nil
      // The event may have been for a removed network.
      if container == nil { await recovery.reconcile() }
    } catch {
      listing.noteChange(of: short)
      let problem: String = ServiceError.text(of: error)
      guard failures.updateValue(problem, forKey: short) != problem else { return }
      logger.warning(
        "container", metadata: ["container": "\(short)", "problem": "\(problem)"])
    }
  }

  /// Inspects a container, first replacing any endpoint copied from another container.
  private func inspect(_ short: String) async throws -> DockerContainer? {
    guard let container = try await engine.container(short) else { return nil }
    return try await renewEndpoint(of: container) ? try await engine.container(short) : container
  }

  /// Returns the addresses to request at start. A stored manual attach or detach overrides `own`,
  /// the value of `WEAVE_CIDR`.
  func wishes(of short: String, _ own: [AddressArgument]?) -> [AddressArgument]? {
    guard let record = records[short] else { return own }
    return record.addresses.isEmpty ? nil : record.addresses.map { .address($0) }
  }

  static func wishes(
    in container: DockerContainer
  ) throws(ServiceError) -> [AddressArgument]? {
    let isOnProxyNetwork =
      container.NetworkSettings.Networks?[DockerProxyEndpointOptions.network] != nil
    let environment = (isOnProxyNetwork ? ["WEAVE_CIDR="] : []) + (container.Config.Env ?? [])
    do { return try DockerAttachRequest.addresses(in: environment) } catch {
      throw ServiceError(.invalidRequest, error.description)
    }
  }

  func isAttached(_ short: String, in namespace: String) async -> Bool {
    guard links.leads(short, to: namespace) else { return false }
    return await !addresses(in: links.path(short)).isEmpty
  }

  func addresses(in namespace: String?) async -> [IPv4Prefix] {
    await control.attachmentReports().filter { $0.netns == namespace && $0.vlan == nil }.flatMap(
      \.addresses)
  }

  private func attach(
    _ short: String, process: Int32, _ addresses: [AddressArgument],
    as request: DockerAttachRequest? = nil
  ) async throws -> AttachmentReport {
    try await relink(short, to: NamespaceSymlinks.namespace(of: process))
    let interface = await attachment(of: short)?.interface ?? NamespaceSymlinks.interface
    let wanted = AttachRequest(
      netns: links.path(short), addresses: addresses, interface: interface,
      names: [], isolated: request?.isolated ?? records[short]?.isolated,
      multicastRoute: request?.multicastRoute ?? records[short]?.multicastRoute)
    return try await control.attach(wanted)
  }

  /// Finds a container's attachment by namespace symlink, since Docker may have chosen the
  /// interface name.
  func attachment(of short: String) async -> AttachmentReport? {
    identified(await control.attachmentReports()).first { $0.netns == links.path(short) }
  }

  func relink(_ short: String, to namespace: String) async throws {
    guard !links.leads(short, to: namespace) else { return }
    // The previous run's interface may briefly linger with the same addresses.
    links.remove(short)
    _ = try? await control.detach(DetachRequest(netns: links.path(short)))
    try links.make(short, to: namespace)
  }

  /// Updates a container's DNS records and labels, removing stale records.
  private func name(_ container: DockerContainer) async throws {
    let (short, sandbox) = (container.shortIdentifier, container.NetworkSettings.SandboxKey)
    try await applyLabels(of: container)
    let namespaces: [String] = [sandbox, links.path(short)].compactMap(\.self)
    try await recordNetworks(of: container, inNamespaces: namespaces)
    await control.setBindings(container.bindings, inNamespaces: namespaces)
    var names: Set<Name> = []
    if let domain = await control.nameService()?.domain {
      let memberName: String? = await control.memberName(of: DockerName.permanent(container.name))
      for (namespace, chosen) in [(sandbox, nil), (links.path(short), records[short]?.names)] {
        for address in await addresses(in: namespace).map(\.address) {
          let hostnames = chosen ?? container.names(at: address, in: domain, memberName: memberName)
          names.formUnion(hostnames.map { Name(hostname: $0, address: address) })
        }
      }
    }
    let gone = known[short]?.names.subtracting(names) ?? []
    removeHostsEntries(
      for: Set(gone.map(\.address)).subtracting(names.map(\.address)), of: container)
    let hasWeftNetwork: Bool = await !addresses(in: sandbox).isEmpty
    known[short] = ContainerState(
      identifier: container.Id, sandbox: sandbox, names: names,
      needsDefaultResolver: container.servers.isEmpty && !hasWeftNetwork, name: container.name,
      stopSignal: container.stopSignal, compose: ComposeService(container),
      exposedPorts: container.exposedPorts)
    known[short]?.hasExcessNames =
      hasWeftNetwork
      && container.localNames.values.contains {
        $0.count > DNSRecordRequest.countMax + 1
      }
    for name in Array(gone) + Array(names) {
      let request = DNSRecordRequest(
        hostname: name.hostname, container: container.Id, addresses: [name.address])
      do {
        if gone.contains(name) {
          _ = try await control.removeNames(request)
        } else {
          try await control.addAlias(request)
        }
      } catch {
        let error = ServiceError(error)
        // Do not let a pending disk write delay the labels.
        if error.isDone { continue }
        // Docker allows names that are invalid in DNS, and the container may have stopped.
        guard [.invalidRequest, .notFound].contains(error.kind) else { throw error }
        logger.info("no name", metadata: ["container": "\(short)", "reason": "\(error.message)"])
      }
    }
    for endpoint in (container.NetworkSettings.Networks ?? [:]).values {
      guard let address = endpoint.prefix else { continue }
      await control.register(withheld: endpoint.withheldAliases, of: container.Id, at: address)
    }
    var labels: [String: String] = container.Config.Labels ?? [:]
    // The declaration has this label, unless it is the image's.
    labels[Bandwidth.labelKey] = nil
    labels.merge(records[short]?.labels ?? [:]) { $1 }
    labels[DockerProxyEndpointOptions.label] = nil
    await control.setIdentity(namespaces, labels: Labels.usable(labels))
    let imageKeys: Set<String> = await self.labels.imageKeys(of: container)
    known[short]?.imageKeys = imageKeys
    try await recordAddresses(of: container)
  }

  /// Releases the interface, addresses and stored record of a removed container.
  private func forget(_ short: String) async throws {
    links.remove(short)
    await control.record(nil, of: short)
    do { _ = try await control.detach(DetachRequest(netns: links.path(short))) } catch {
      // If the interface remains, its addresses are still in use.
      guard ServiceError(error).kind != .failed else { throw error }
    }
    // Weave Net clients allocate addresses under the full container ID.
    let named = await control.holderReports().map(\.holder).filter {
      $0.hasPrefix(short) && $0.count == 64
    }
    for holder in [links.path(short)] + named {
      try await control.takeBack(nil, of: holder)
    }
    await control.setAddresses([], of: short)
    try await record(nil, of: short)
    (known[short], unattached[short], closedPorts[short]) = (nil, nil, nil)
    await labels.forget(short)
    await replicas.forget(short)
  }

  func record(
    _ record: SavedDockerPluginState.Container?, of short: String
  ) async throws {
    guard records[short] != record else { return }
    try await ignoringUnsaved {
      try await control.save(record: StoreChange(.dockerContainer, short, record))
    }
    records[short] = record
  }

  /// Runs `body`, which may change the container, under the container's FIFO lock.
  func withLock<Value: Sendable>(
    of short: String, _ body: () async throws -> Value
  ) async throws -> Value {
    if lockWaiters[short] == nil {
      lockWaiters[short] = []
    } else {
      await withCheckedContinuation { lockWaiters[short]?.append($0) }
    }
    defer {
      listing.noteChange(of: short)
      if lockWaiters[short]?.isEmpty == false {
        lockWaiters[short]?.removeFirst().resume()
      } else {
        lockWaiters[short] = nil
      }
    }
    return try await body()
  }

  static func short(_ identifier: String) -> String {
    String(identifier.prefix(DockerName.shortLength))
  }
}

// MARK: - Requests

extension ContainerWatcher {
  /// Attaches a container and records the attachment so that it is restored on each start.
  package func attach(_ request: DockerAttachRequest) async throws -> AttachmentReport {
    if let process = request.pid {
      let short = Self.short(request.container)
      return try await withLock(of: short) {
        // Docker may already have attached the container through the proxy's network.
        if await isAttached(short, in: NamespaceSymlinks.namespace(of: process)),
          let report = await attachment(of: short)
        {
          return report
        }
        // A restart undoes a manual detach: `WEAVE_CIDR` applies again.
        if records[short]?.addresses.isEmpty == true { try await record(nil, of: short) }
        let report: AttachmentReport = try await attach(
          short, process: process, wishes(of: short, request.addresses) ?? [])
        try await control.declare(
          labels.declaration(ofStarting: request.container), in: report.netns)
        await register(
          request.names ?? [], of: request.container, at: report.addresses,
          sandbox: known[short]?.sandbox)
        return report
      }
    }
    let container = try await running(request.container)
    let short = container.shortIdentifier
    try await control.checkNames(request.names ?? [])
    return try await withLock(of: short) {
      var report = try await attach(
        short, process: container.State.Pid, request.addresses, as: request)
      report.pid = container.State.Pid
      var chosen = records[short] ?? .init(addresses: [])
      chosen.addresses = report.addresses
      chosen.names = request.names ?? chosen.names
      if let more = request.labels { chosen.labels = (chosen.labels ?? [:]).merging(more) { $1 } }
      // Persist the isolation, because at the next start these addresses look static.
      chosen.isolated = request.isolated ?? (report.isolated == true ? true : chosen.isolated)
      chosen.multicastRoute = request.multicastRoute ?? chosen.multicastRoute
      chosen.hosts = request.hosts ?? chosen.hosts
      try await record(chosen, of: short)
      if chosen.hosts != nil { await rewriteHosts(of: container) }
      try await name(container)
      return report
    }
  }

  /// Permanently removes the requested addresses (all if none are given) from a container, and
  /// reports them.
  package func detach(
    _ request: DockerAttachRequest
  ) async throws -> [AttachmentReport] {
    let container = try await running(request.container)
    let (short, path) = (container.shortIdentifier, links.path(container.shortIdentifier))
    let usual = await control.allocationReport()?.defaultSubnet
    return try await withLock(of: short) {
      let held = await addresses(in: path)
      let meant = held.filter { prefix in
        request.addresses.isEmpty
          || request.addresses.contains { $0.means(prefix, defaultSubnet: usual) }
      }
      guard !meant.isEmpty else {
        throw ServiceError(
          .notFound,
          "\(request.container) has no such address from `weft attach` or WEAVE_CIDR; `weft ps`"
            + " lists what it has, and `docker network disconnect` takes it off a network")
      }
      let left = held.filter { !meant.contains($0) }
      var chosen = SavedDockerPluginState.Container(addresses: left)
      if !left.isEmpty {
        let isIsolated = await control.attachmentReports().contains {
          $0.netns == path && $0.isolated == true
        }
        chosen = records[short] ?? .init(addresses: left, isolated: isIsolated ? true : nil)
        chosen.addresses = left
      }
      try await record(chosen, of: short)
      let ours: [String: Bool] = await networks.internals
      await resolver.record(
        short, resolvesViaHost: container.resolvesViaHost(among: ours, isDetached: left.isEmpty))
      let taken = try await control.detach(
        DetachRequest(
          netns: path, addresses: meant, interface: await attachment(of: short)?.interface))
      for prefix in meant {
        _ = try? await control.removeNames(
          DNSRecordRequest(container: container.Id, addresses: [prefix.address]))
        try await control.takeBack(prefix.address, of: path)
      }
      try await recordAddresses(of: container)
      return taken
    }
  }

  private func running(_ name: String) async throws -> DockerContainer {
    guard let container = try await engine.container(name) else {
      throw ServiceError(
        .notFound,
        "Docker has no container \(name); `docker ps` lists them, and --netns names a namespace")
    }
    guard container.hasNamespace else {
      throw ServiceError(
        .conflict,
        """
        \(name) is not running, or has no network namespace of its own; start it without --network \
        host
        """)
    }
    return container
  }

  /// Fills in the full ID and addresses if the request names an attached Docker container.
  package func resolved(_ request: DNSRecordRequest) async -> DNSRecordRequest {
    guard let name = request.container, DockerName.isName(name),
      let container = try? await engine.container(name)
    else { return request }
    var held = await addresses(in: container.NetworkSettings.SandboxKey)
    held += await addresses(in: links.path(container.shortIdentifier))
    guard !held.isEmpty else { return request }
    return DNSRecordRequest(
      hostname: request.hostname, container: container.Id,
      addresses: request.addresses.isEmpty ? held.map(\.address) : request.addresses)
  }

  /// Adds Docker container IDs and names to the attachments.
  package func identified(_ attachments: [AttachmentReport]) -> [AttachmentReport] {
    let containers = Dictionary(known.map { ($1.sandbox, $0) }) { first, _ in first }
    return attachments.map { attachment in
      var attachment = attachment
      attachment.container =
        DockerName.container(linkedBy: attachment.netns) ?? containers[attachment.netns]
      attachment.containerName = attachment.container.flatMap { known[$0]?.name }
      return attachment
    }
  }

  /// Returns current problems with containers, networks and the daemon.json at `path`.
  package func problems(settings path: String) async -> [Problem] {
    var found: [Problem] = failures.sorted { $0.key < $1.key }.map { "the container \($0): \($1)" }
      .coded(.containerSetupFailed)
    found += await networks.problems + labelProblems() + duplicatedVolumeProblems()
    found += await outdatedMarkProblems() + unnamedNetworkProblems()
    if let list = known.values.filter(\.hasExcessNames).compactMap(\.name).sorted().abridged {
      found.append(
        Problem(
          .tooManyNames,
          "only \(DNSRecordRequest.countMax) names of \(list) resolve on other hosts; drop aliases")
      )
    }
    let deaf = known.filter { !$1.names.isEmpty && $1.needsDefaultResolver }.keys.sorted()
    guard let first = deaf.first, let exposed = await control.nameService()?.addresses
    else { return found }
    do { _ = try JSONValue(file: path) } catch {
      return found + [Problem(.dockerSettingsUnreadable, "\(error)")]
    }
    let ours = [OverlayDNS.resolverAddress] + exposed.map(\.address)
    await resolver.readSettings()
    let servers: [IPv4Address] = await resolver.servers.compactMap(\.ipv4)
    guard !ours.contains(where: servers.contains) else { return found }
    return found + [
      Problem(
        .dockerResolverMissing,
        "Docker does not ask weftd for the names of other hosts' containers, as for \(first);"
          + " create containers after `eval $(weft env)` (with compose: up --force-recreate), or"
          + " run `weft env --install` and restart Docker")
    ]
  }
}
