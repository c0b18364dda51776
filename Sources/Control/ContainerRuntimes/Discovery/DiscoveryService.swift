// SPDX-License-Identifier: Apache-2.0

import Waiting
package import APICore
import ContainerRuntimeAPI
import FoundationEssentials
package import Inet
import Queries

/// Serves the cluster's Docker socket while any network is named for it, and keeps its list.
package actor DiscoveryService {
  package static let routes: [APIRoute<DiscoveryService>] = [
    .on(API.discovery) { service, _ in await service.report() },
    .on(API.enableDiscovery) { try await $0.enable($1.networks) },
    .on(API.disableDiscovery) { try await $0.disable($1.networks) },
    .on(API.listContainers) { try await $0.publisher.list($1) },
    .on(API.noteContainerChange) { service, word in
      guard let host = PeerName(word) else {
        throw ServiceError(.invalidRequest, "invalid host", accepted: "a peer name")
      }
      return await service.invalidate(host)
    },
  ]

  /// What exists only while the socket is on.
  private struct Session {
    var cluster: ClusterContainers
    let socket: DockerSocket
    let server: Task<Void, Never>
    let timer: Task<Void, Never>
    var requests: [PeerName: Task<Void, Never>] = [:]
  }

  /// The configuration may name as many again.
  private static let networkCountMax: Int = DiscoveryRequest.countMax / 2

  package let publisher: ContainerPublisher
  private let environment: any DiscoveryEnvironment
  private let start: ContinuousClock.Instant = .now
  private let wakeups = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
  private var configured: [String]
  private var saved: SavedDiscovery
  private var session: Session?
  /// The previous daemon's list, which the socket serves until the hosts have answered.
  private var inherited: InheritedList?
  private var hasHandedOver: Bool = false
  private let waiters = WaitQueue()

  /// After a boot no client has an earlier list to keep, so the socket waits for no absent host.
  package init(
    networks: [String], saved: SavedDiscovery?, inherited: InheritedList?, isAfterBoot: Bool,
    publisher: ContainerPublisher,
    _ environment: any DiscoveryEnvironment
  ) {
    (configured, self.saved) = (networks, saved ?? SavedDiscovery())
    self.inherited = inherited
    if isAfterBoot { self.saved.hosts = nil }
    (self.publisher, self.environment) = (publisher, environment)
  }

  private var networks: [String] { Set(configured + saved.networks).sorted() }

  package var problems: [Problem] {
    get async {
      let own: [String] = await localProblems()
      return (session?.cluster.problems ?? []) + own.coded(.discoveryIncomplete)
    }
  }

  private func localProblems() async -> [String] {
    let watched: [String] = await publisher.watchedNetworks
    return await publisher.unlisted(on: Set(watched + networks).sorted()).problems
  }

  package func configure(networks: [String]) {
    configured = networks
    wakeups.continuation.yield()
  }

  /// Asks a host for its containers again. Returns whether the socket follows that host.
  @discardableResult
  package func invalidate(_ host: PeerName) -> Bool {
    guard session?.cluster.invalidate(host) == true else { return false }
    wakeups.continuation.yield()
    return true
  }

  // MARK: Requests

  private func enable(_ added: [String]) async throws -> DiscoveryReport {
    let all: Set<String> = Set(saved.networks + added)
    guard all.count <= Self.networkCountMax else {
      throw ServiceError(
        .conflict,
        "commands can name \(Self.networkCountMax) networks; disable some, or name a wider subnet")
    }
    return try await setCommanded(all.sorted())
  }

  private func disable(_ removed: [String]) async throws -> DiscoveryReport {
    for word in removed where !saved.networks.contains(word) {
      throw configured.contains(word)
        ? ServiceError(.conflict, "remove \(word) from discovery.networks, and reload weftd")
        : ServiceError(.notFound, "\(word) is not enabled; `weft discovery` lists the networks")
    }
    let left: [String] = removed.isEmpty ? [] : saved.networks.filter { !removed.contains($0) }
    return try await setCommanded(left)
  }

  /// Waits up to 3 s for the effect, so that the report shows it.
  private func setCommanded(_ commanded: [String]) async throws -> DiscoveryReport {
    saved.networks = commanded
    wakeups.continuation.yield()
    try await save()
    // After a timeout, the report says that the socket is not ready, and for which hosts it waits.
    _ = await waiters.wait(timeout: .seconds(3)) { self.isSettled }
    if let outage: String = environment.outage { throw ServiceError(.unavailable, outage) }
    return await report()
  }

  private var isSettled: Bool {
    guard let session else { return networks.isEmpty }
    return session.cluster.networks == networks && session.cluster.isReady
      && session.requests.isEmpty
  }

  private func report() async -> DiscoveryReport {
    var notes: [String] = await localProblems().map { "Problem: \($0)." }
    let watched: [String] = await publisher.watchedNetworks
    if !watched.isEmpty { notes += await publisher.unlisted(on: watched).notes }
    let cluster: ClusterContainers? = session?.cluster
    var report = DiscoveryReport(
      socket: networks.isEmpty ? nil : environment.socketPath, ready: cluster?.isReady == true,
      networks: networks.map {
        .init(
          name: $0, configured: configured.contains($0), containers: cluster?.count(on: $0) ?? 0)
      }, hosts: cluster?.reports ?? [])
    report.notes = notes + (cluster?.notes ?? [])
    return report
  }

  private func save() async throws {
    try await environment.save(saved == SavedDiscovery() ? nil : saved)
  }

  // MARK: Running

  /// Runs until the task is cancelled. After `handOver`, the socket answers until `stop`.
  package func run() async {
    wakeups.continuation.yield()
    for await _ in wakeups.stream {
      if networks.isEmpty { await stop() } else { await advance() }
      inherited = nil
      waiters.recheck()
      // The socket may be off, or on and not ready, in which case the stored hosts still count.
      let hosts: [PeerName]? =
        session.flatMap { $0.cluster.isReady ? $0.cluster.contributors : saved.hosts }
      guard hosts != saved.hosts else { continue }
      saved.hosts = hosts
      // The store retries a failed write and reports it in the status.
      Task { try? await save() }
    }
    if !hasHandedOver { await Task { await stop() }.value }
  }

  /// Returns the listed containers for an upgrade; nil if the socket is off or not yet ready.
  package func handOver() -> InheritedList? {
    let list: InheritedList? = session?.socket.listForSuccessor
    hasHandedOver = list != nil
    return list
  }

  private func advance() async {
    let hosts: DiscoveryHosts = await environment.hosts()
    guard !networks.isEmpty else { return }
    var current: Session = session ?? makeSession()
    current.cluster.setNetworks(networks)
    for (host, request) in current.cluster.advance(hosts, at: start.duration(to: .now)) {
      current.requests[host] = Task { await ask(host, request, isLocal: host == hosts.local) }
    }
    let changes: [String: HostedContainer?]? = current.cluster.takeChanges()
    session = current
    if let changes { current.socket.publish(changes) }
  }

  private func makeSession() -> Session {
    let socket = DockerSocket { Date().timeIntervalSince1970 }
    let timer = Task { [continuation = wakeups.continuation] in
      while (try? await Task.sleep(for: .seconds(1))) != nil { continuation.yield() }
    }
    let listed: [String: HostedContainer?] = inherited?.containers(on: networks) ?? [:]
    if inherited != nil { socket.publish(listed) }
    return Session(
      cluster: ClusterContainers(expecting: saved.hosts, inherited: Set(listed.keys)),
      socket: socket,
      server: Task { [environment] in await environment.serve(socket.handler) }, timer: timer)
  }

  private func ask(_ host: PeerName, _ request: ContainerListRequest, isLocal: Bool) async {
    let result: Result<ContainerList, HostFailure> =
      isLocal
      ? await readLocal(as: host, after: request.version)
      : await environment.call(API.listContainers, request, on: host)
    guard !Task.isCancelled else { return }
    session?.requests[host] = nil
    session?.cluster.finish(host, with: result, at: start.duration(to: .now))
    wakeups.continuation.yield()
  }

  private func readLocal(
    as host: PeerName, after cursor: String?
  ) async -> Result<ContainerList, HostFailure> {
    do {
      let list: ContainerList = try await publisher.localList(after: cursor) {
        Task { await self.invalidate(host) }
      }
      return .success(list)
    } catch {
      return .failure(HostFailure(.failed, ServiceError(error).message))
    }
  }

  /// With `awaitsSuccessor`, first waits up to 5 s for the next daemon to take the socket's path.
  package func stop(awaitsSuccessor: Bool = false) async {
    guard let ending = session else { return }
    for _ in 0..<100 where awaitsSuccessor && !environment.isTakenOver {
      try? await Task.sleep(for: .milliseconds(50))
    }
    for task in Array(ending.requests.values) + [ending.timer] { task.cancel() }
    if environment.isTakenOver { ending.socket.endStreams() } else { await ending.socket.close() }
    ending.server.cancel()
    await ending.server.value
    session = nil
  }
}
