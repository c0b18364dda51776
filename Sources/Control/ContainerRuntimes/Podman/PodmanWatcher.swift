// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import ContainerComponents
package import ContainerRuntimeAPI
package import ControlPlane
internal import DockerPlugin
internal import FoundationEssentials
internal import HostAPI
internal import Inet
internal import Logging

/// Reports podman's containers to the reconciler.
///
/// podman has no daemon to send events, so the watcher polls the modification times of its files.
package actor PodmanWatcher {
  package static let routes: [APIRoute<PodmanWatcher>] = [
    .on(API.applyPodmanLabels) { try await $0.apply($1) }
  ]

  private static let interval: Duration = .milliseconds(100)

  private let control: ControlPlane
  private var watchedDatabases: Set<String> = []
  /// The databases to read again in full.
  private var failedDatabases: Set<String> = []
  /// The request for which each replica's files are being polled, by container ID.
  private var polledReplicas: [String: PodmanLabelsRequest] = [:]
  /// The health of the containers that were last listed for the Docker socket, by ID.
  private var listedHealth: [String: ListedContainer.Health] = [:]
  private var onListChange: (@Sendable () -> Void)?
  /// Polls the files of the last list.
  private var listPoller: Task<Void, Never>?

  package init(_ control: ControlPlane) { self.control = control }

  /// Follows the containers of the previous run, and reads the labels of all other running
  /// containers again, because the store may have lost those labels.
  package func resume() async {
    await control.tellReconciler { $0.podman.forgetDetached() }
    for request in await runningReplicas.values { startPolling(request) }
    for database in await control.readContainers({ $0.podman.databases }) {
      startWatching(database)
    }
    for database in PodmanStorage.usualPaths where await !report(database, onlyShared: false) {
      startWatching(database, hasFailed: true)
    }
  }

  private var runningReplicas: [String: PodmanLabelsRequest] {
    get async { await control.readContainers { $0.podman.runningReplicas } }
  }

  private func attachments() async -> [AttachmentReport] {
    await control.attachmentReports().filter { Owner($0.netns).isPodmanNamespace }
  }

  private func startWatching(_ database: String, hasFailed: Bool = false) {
    if hasFailed { failedDatabases.insert(database) }
    if watchedDatabases.insert(database).inserted { Task { await watch(database) } }
  }

  /// podman calls no plugin for a container that joins a pod or another container's namespace, or
  /// when it removes a stopped container.
  private func watch(_ database: String) async {
    var seen: [Date?]?
    while await RuntimePause.files(.seconds(1)).pass() {
      let times: [Date?] = Self.modificationTimes(of: [database, "\(database)-wal"])
      let hasFailed: Bool = failedDatabases.remove(database) != nil
      if hasFailed || times != seen, await !report(database, onlyShared: !hasFailed) {
        failedDatabases.insert(database)
      }
      seen = Self.areSettled(times) ? times : nil
    }
  }

  /// Returns false if the database cannot be read.
  private func report(_ database: String, onlyShared: Bool) async -> Bool {
    var problem: String?
    do {
      try await reportRunning(in: database, onlyShared: onlyShared)
      try await reportRemoved(from: database)
    } catch {
      problem = "\(error)"
    }
    await control.tellReconciler { [problem] in $0.podman.setReadError(problem, of: database) }
    return problem == nil
  }

  private func reportRunning(in database: String, onlyShared: Bool) async throws {
    let paths = Set(await attachments().map(\.netns))
    guard !paths.isEmpty, FileManager.default.fileExists(atPath: database) else { return }
    let owners: [String: String] = try await onThread {
      try PodmanStorage(path: database, lockSecondsMax: PodmanLabelsRequest.lockSecondsMax)
        .namespaceOwners(onlyShared: onlyShared)
    }
    for path in paths {
      guard let container = owners[path], polledReplicas[container] == nil else { continue }
      do { _ = try await apply(.init(container: container, netns: path, database: database)) } catch
      {
        // The status has invalid labels already, and the container may have stopped.
        guard ServiceError(error).kind == .failed else { continue }
        await log(error, of: container)
      }
    }
  }

  private func reportRemoved(from database: String) async throws {
    var removed: Set<String> = await control.readContainers { $0.podman.containers(in: database) }
    if !removed.isEmpty, FileManager.default.fileExists(atPath: database) {
      let existing: [String] = try await onThread {
        try PodmanStorage(path: database, lockSecondsMax: 5).containerIDs()
      }
      removed.subtract(existing.map(DockerName.short))
    }
    if !removed.isEmpty { await control.tellReconciler { [removed] in $0.podman.forget(removed) } }
  }

  private func log(_ error: any Error, of container: String) async {
    let (id, problem) = (DockerName.short(container), ServiceError(error).message)
    await control.logger.warning(
      "container", metadata: ["container": "\(id)", "problem": "\(problem)"])
  }

  private static func modificationTimes(of files: [String]) -> [Date?] {
    // A file that does not exist has no time.
    files.map { try? FileManager.default.attributesOfItem(atPath: $0)[.modificationDate] as? Date }
  }

  /// Timestamps are coarse, so a file that has just changed may change again unnoticed.
  private static func areSettled(_ times: [Date?]) -> Bool {
    times.allSatisfy { abs($0?.timeIntervalSinceNow ?? 1) > 0.1 }
  }

  /// Throws for invalid labels, after closing the container.
  private func apply(_ request: PodmanLabelsRequest) async throws -> [String: String] {
    let reading: PodmanDatabase.Reading? = try await read(
      request, lockSecondsMax: PodmanLabelsRequest.lockSecondsMax)
    onListChange.take()?()
    guard let facts = reading?.facts, let database = reading?.files.first else {
      // A database that podman has open lacks only build steps.
      if request.database.map(FileManager.default.fileExists(atPath:)) != true {
        await control.tellReconciler { $0.podman.recordMissingDatabase(of: request) }
      }
      return [:]
    }
    startWatching(database)
    let labels: [String: String] = try await control.changeContainers {
      try $0.podman.apply(facts, from: database, for: request)
    }
    if await runningReplicas[request.container] == request { startPolling(request) }
    return labels
  }

  private func startPolling(_ request: PodmanLabelsRequest) {
    guard polledReplicas.updateValue(request, forKey: request.container) != request else { return }
    Task { await poll(request) }
  }

  private func poll(_ request: PodmanLabelsRequest) async {
    defer {
      if polledReplicas[request.container] == request { polledReplicas[request.container] = nil }
    }
    var (files, seen, failure): ([String], [Date?]?, ServiceError?) = ([], nil, nil)
    while await runningReplicas[request.container] == request {
      let times: [Date?] = Self.modificationTimes(of: files)
      do {
        if times != seen, let new = try await read(request, lockSecondsMax: 5), !new.isPartial {
          await control.tellReconciler { $0.podman.update(replica: new.facts, for: request) }
          (files, seen, failure) = (new.files, Self.areSettled(times) ? times : nil, nil)
        }
      } catch {
        if exchange(&failure, with: error) != error { await log(error, of: request.container) }
      }
      guard await RuntimePause.files(Self.interval).pass() else { return }
    }
  }

  private func read(
    _ request: PodmanLabelsRequest, lockSecondsMax: Int
  ) async throws(ServiceError) -> PodmanDatabase.Reading? {
    let database = PodmanDatabase(request: request, hostAddresses: await control.hostAddresses())
    return try await onThread { () throws(ServiceError) in
      try database.read(lockSecondsMax: lockSecondsMax)
    }
  }
}

// Lists podman's containers on Weft networks for the cluster's Docker socket.
extension PodmanWatcher: ContainerSource {
  /// Polling ends after 10 minutes with a false alarm, so that it cannot outlast the sockets.
  private static let listPollCountMax: Int = 3000

  package func takeChanges(
    onChange: @escaping @Sendable () -> Void
  ) async throws -> ContainerChanges {
    listPoller.take()?.cancel()
    onListChange = onChange
    let (began, attached) = (Date(), Dictionary(grouping: await attachments(), by: \.netns))
    guard !attached.isEmpty else { return .replaced([]) }
    let databases: Set<String> = watchedDatabases.union(PodmanStorage.usualPaths)
      .filter(FileManager.default.fileExists(atPath:))
    var listed: [PodmanDatabase.Listed] = []
    for path in databases {
      listed += try await onThread { () throws(ServiceError) -> [PodmanDatabase.Listed] in
        do {
          return try PodmanDatabase.list(attached, in: PodmanStorage(path: path, lockSecondsMax: 5))
        } catch {
          throw ServiceError(.unavailable, "cannot read podman's containers from \(path): \(error)")
        }
      }
    }
    let containers: [ListedContainer] = listed.map {
      var container: ListedContainer = $0.container
      if $0.isPartial { container.health = listedHealth[container.id] ?? .starting }
      return container
    }
    listedHealth = containers.reduce(into: [:]) { $0[$1.id] = $1.health }
    let files: [String] =
      databases.flatMap { [$0, "\($0)-wal"] }
      + listed.filter { $0.container.health != nil }.map(\.healthLog)
    if !files.isEmpty { listPoller = Task { await poll(files, readAt: began) } }
    return .replaced(containers)
  }

  private func poll(_ files: [String], readAt began: Date) async {
    let seen: [Date?] = Self.modificationTimes(of: files)
    // Timestamps are coarse, so a change just before the reading may hide one during it.
    let isRecent: Bool = seen.contains { $0.map { $0 > began - 0.1 && $0 <= Date() } == true }
    for _ in 1...Self.listPollCountMax {
      guard await RuntimePause.files(Self.interval * 2).pass() else { return }
      if isRecent || Self.modificationTimes(of: files) != seen { break }
    }
    listPoller = nil
    onListChange.take()?()
  }
}
