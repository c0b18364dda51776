// SPDX-License-Identifier: Apache-2.0

import Components
import ContainerComponents
import ContainerRuntimeAPI
package import ControlPlane
import DNSAPI
import DockerClient
import HostAPI
import Inet
package import Logging
import Policy

/// Reports Docker's events and containers to the reconciler, and carries out its effects.
package actor ContainerWatcher {
  let control: ControlPlane
  let reconciler: ReconcilerClient
  let engine: DockerClient
  let networks: NetworkDriver
  let logger: Logger
  private let ignoredStops: IgnoredStops
  var files: DockerFiles
  /// Whether the stream of events is open.
  private(set) var isEngineUp: Bool = false
  /// The numbers of Docker's version; nil until needed.
  private var engineVersion: [Int]?
  /// Descriptions of Docker's networks, by ID.
  var networkDescriptions: [String: NetworkDescription] = [:]
  var labelsByImageID: [String: [String: String]] = [:]
  /// What the watcher keeps for the cluster's Docker socket.
  var listing = Listing()
  /// Nil while it is at work.
  private var swarm: SwarmAddressReclaimer? = SwarmAddressReclaimer()

  /// `name` is that of the drivers in Docker, `settings` is the path of daemon.json, and
  /// `directory` contains weftd's API socket.
  package init(
    _ control: ControlPlane, called name: String, networks saved: [String: SavedDockerNetwork],
    engineSocket: String, settings: String, directory: String, logger: Logger
  ) {
    (self.control, self.logger) = (control, logger)
    let links = NamespaceSymlinks(directory: "\(directory)/\(Owner.linkDirectory)")
    reconciler = ReconcilerClient(control: control, driver: name, links: links)
    networks = NetworkDriver(reconciler, networks: saved, logger: logger)
    ignoredStops = IgnoredStops(in: directory)
    files = DockerFiles(settingsPath: settings, engineSocket: engineSocket)
    engine = DockerClient.forDaemon(socketPath: engineSocket)
  }

  // MARK: Events

  /// Runs until cancelled, and reconnects when Docker restarts.
  package func run() async {
    await readSettings()
    await networks.reportSubnets()
    async let effects: Void = performEffects()
    var lastProblem: String?
    repeat {
      do {
        for await update in engine.updates() { try await report(update) }
        lastProblem = nil
      } catch {
        if exchange(&lastProblem, with: "\(error)") != "\(error)" { log(error, in: "events") }
      }
      guard exchange(&isEngineUp, with: false) else { continue }
      listing.reset()
      await reconciler.tell { $0.handle(.disconnected) }
    } while await RuntimePause.redial.pass()
    await effects
  }

  private func report(_ update: DockerClient.Update) async throws {
    switch update {
    case .event(let event): await reconciler.tell { $0.handle(event) }
    case .networkRemoved(let identifier, let name):
      networkDescriptions[identifier] = nil
      if name == DockerProxyEndpointOptions.network { try await restoreProxyNetwork() }
    case .connected:
      (isEngineUp, engineVersion) = (true, nil)
      listing.reset()
      await readSettings()
      try await recoverNetworks()
      let existing: [String] = try await engine.identifiers().map(DockerName.short)
      await reconciler.tell { $0.handle(.connected(existing)) }
    }
  }

  func readSettings() async {
    let before: [UnderlayAddress] = files.servers
    files.readSettings()
    guard files.servers != before else { return }
    await reconciler.tell { [servers = files.servers] in $0.setDefaultServers(servers) }
  }

  /// For a failure that the caller can do without, or that a later step makes up for.
  func log(_ error: any Error, in step: String) {
    logger.info(
      "Docker", metadata: ["step": "\(step)", "problem": "\(ServiceError.text(of: error))"])
  }

  // MARK: Effects

  private func performEffects() async {
    // The reconciler follows Docker from the first call on.
    await reconciler.tell { _ in }
    await withDiscardingTaskGroup { group in
      while !Task.isCancelled, let effects = await control.nextRuntimeEffects() {
        for effect in effects {
          switch effect {
          case .editHosts(let edit): perform(edit)
          case .relist(let id, let isStopping): listing.noteChange(of: id, isStopping: isStopping)
          case .audit: Task { await audit() }
          case .inspect(let id): Task { await inspect(id) }
          case .attach(let request, let id): Task { await attach(id, request) }
          case .command(.start, let id): Task { await perform(.start, on: id) }
          // weftd must not stop between a disconnection and the new connection.
          case .command(let command, let id): group.addTask { await self.perform(command, on: id) }
          }
        }
      }
    }
  }

  private func audit() async {
    await readSettings()
    listing.age(by: DockerContainers.auditInterval)
    guard isEngineUp, var reclaimer = swarm.take() else { return }
    do { try await reclaimer.reconcile(control, engine) } catch { log(error, in: "swarm") }
    swarm = reclaimer
  }

  private func inspect(_ id: String) async {
    let result: Result<ContainerFacts?, ServiceError> = await outcome {
      let container: DockerContainer? = try await engine.container(id)
      listing.details[id] = container.flatMap { $0.State.Pid > 0 ? InspectedDetails($0) : nil }
      guard let container else {
        ignoredStops.remove(id)
        return nil
      }
      return try await facts(of: container)
    }
    await reconciler.tell { $0.finishInspection(of: id, result) }
  }

  private func attach(_ id: String, _ request: AttachRequest) async {
    let result = await outcome { try await control.attach(request) }
    await reconciler.tell { $0.finishAttachment(of: id, result) }
  }

  private func perform(_ command: RuntimeCommand, on id: String) async {
    var failure: ServiceError?
    do { try await engine.perform(command, on: id) } catch { failure = ServiceError(error) }
    await reconciler.tell { [failure] in $0.finishCommand(command, of: id, error: failure) }
  }

  // MARK: Facts

  func facts(of container: DockerContainer) async throws -> ContainerFacts {
    var facts = ContainerFacts(container, domain: await control.nameService()?.domain)
    let endpoints: [String: DockerContainer.Endpoint] = container.NetworkSettings.Networks ?? [:]
    facts.declaration = try await declaration(of: container)
    facts.closedPortsWarning = container.closedPortsWarning(under: facts.declaration?.parsed)
    facts.asksResolverFromBridge = container.asksResolver(outside: await networks.internals)
    if facts.sandbox != nil {
      facts.networking.networks = try await describe(endpoints)
      // These keys only serve a warning.
      do { facts.imageKeys = try await imageKeys(of: container) } catch { log(error, in: "image") }
    }
    if !facts.startError.isEmpty {
      facts.wasStoppedByUser = files.container(container.Id)?.HasBeenManuallyStopped == true
      facts.wasStoppedAfterFailure = ignoredStops.contains(
        facts.id, startedAt: container.State.StartedAt ?? "")
    }
    for (index, endpoint) in facts.endpoints.enumerated() {
      let id: String = endpoints[endpoint.network]?.NetworkID ?? ""
      guard id.isEmpty ? endpoint.wish != AddressWish() : await networks.isAllocatedHere(id)
      else { continue }
      facts.endpoints[index].pool = try await pool(of: endpoint.network, id: id)
      facts.isNamedInRequests = try await hasVersion([29])
      // An inspection does not tell a chosen MAC address from a generated one.
      let stored = files.container(container.Id)?.NetworkSettings.Networks?[endpoint.network]
      if stored?.DesiredMacAddress?.isEmpty == false { facts.endpoints[index].hasFixedMAC = true }
    }
    return facts
  }

  /// Whether Docker has this version or a later one.
  func hasVersion(_ wanted: [Int]) async throws -> Bool {
    if engineVersion == nil {
      let reply: JSONValue? = try await engine.fetch("/version")
      // Debian appends to the last number, as in 26.1.5+dfsg1.
      engineVersion = reply?["Version"].string?.split(separator: ".").compactMap {
        Int($0.prefix(while: \.isNumber))
      }
    }
    return engineVersion?.lexicographicallyPrecedes(wanted) == false
  }
}
