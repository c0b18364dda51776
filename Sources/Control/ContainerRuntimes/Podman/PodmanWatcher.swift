// SPDX-License-Identifier: Apache-2.0

internal import Components
package import ContainerRuntimeAPI
package import ControlPlane
internal import DockerPlugin
internal import FoundationEssentials
internal import HostAPI
internal import Policy
internal import Store

/// Applies the `NetworkLabels` of podman's containers, and follows the state of replicas.
///
/// podman has no daemon to send events, so the watcher polls the modification times of its files.
package actor PodmanWatcher {
  package static let routes: [APIRoute<PodmanWatcher>] = [
    .on(API.applyPodmanLabels) { try await $0.apply($1) }
  ]

  private static let interval: Duration = .milliseconds(100)

  private let control: ControlPlane
  private let replicas: ReplicaTracker
  /// The running replicas, by container ID. Persisted.
  private var runningReplicas: [String: PodmanLabelsRequest]
  private var watchedDatabases: Set<String> = []
  /// The error of each database whose last reading failed, by path.
  private var readErrors: [String: String] = [:]
  /// The containers that no database has, by namespace path.
  private var unread: [String: PodmanLabelsRequest] = [:]
  /// Warnings of published ports that `weft.allow` closes, by namespace path.
  private var closedPorts: [String: String] = [:]
  /// The health of the containers that were last listed for the Docker socket, by ID.
  private var listedHealth: [String: ListedContainer.Health] = [:]
  private var onListChange: (@Sendable () -> Void)?
  /// Polls the files of the last list.
  private var listPoller: Task<Void, Never>?

  package init(_ control: ControlPlane, saved: [String: PodmanLabelsRequest]) {
    (self.control, replicas, runningReplicas) = (control, ReplicaTracker(control), saved)
  }

  /// Follows the containers of the previous run, and reads the labels of all other running
  /// containers again, because the store may have lost those labels.
  package func resume() async {
    for request in runningReplicas.values { Task { await follow(request) } }
    for database in await control.containerAddresses().compactMap(\.database) {
      startWatching(database)
    }
    for database in PodmanStorage.usualPaths { await applyAll(in: database, onlyShared: false) }
  }

  /// podman names its namespaces like this.
  private func attachments() async -> [AttachmentReport] {
    await control.attachmentReports().filter { $0.netns.contains("/netns/netns-") }
  }

  private func applyAll(in database: String, onlyShared: Bool) async {
    let paths: [String] = await attachments().map(\.netns)
    var owners: [String: String] = [:]
    do {
      if !paths.isEmpty, FileManager.default.fileExists(atPath: database) {
        owners = try await onThread {
          try PodmanStorage(path: database, lockSecondsMax: PodmanLabelsRequest.lockSecondsMax)
            .namespaceOwners(onlyShared: onlyShared)
        }
      }
      readErrors[database] = nil
    } catch {
      readErrors[database] = "\(error)"
      startWatching(database)
    }
    for path in Set(paths) {
      guard let container = owners[path], runningReplicas[container] == nil else { continue }
      _ = try? await apply(.init(container: container, netns: path, database: database))
    }
  }

  private func startWatching(_ database: String) {
    if watchedDatabases.insert(database).inserted { Task { await watch(database) } }
  }

  /// podman calls no plugin for a container that joins a pod or another container's namespace.
  private func watch(_ database: String) async {
    var seen: [Date?]?
    while (try? await Task.sleep(for: .seconds(1))) != nil {
      let times: [Date?] = Self.modificationTimes(of: [database, "\(database)-wal"])
      let hasFailed: Bool = readErrors[database] != nil
      if hasFailed || times != seen {
        await applyAll(in: database, onlyShared: !hasFailed)
        await forgetRemovedContainers(in: database)
      }
      seen = Self.areSettled(times) ? times : nil
    }
  }

  /// podman calls no plugin when it removes a stopped container.
  private func forgetRemovedContainers(in database: String) async {
    var removed = Set(
      await control.containerAddresses().filter { $0.database == database }.map(\.id))
    if !removed.isEmpty, FileManager.default.fileExists(atPath: database) {
      do {
        let existing: [String] = try await onThread {
          try PodmanStorage(path: database, lockSecondsMax: 5).containerIDs()
        }
        removed.subtract(existing.map { String($0.prefix(DockerName.shortLength)) })
      } catch {
        readErrors[database] = "\(error)"
        return
      }
    }
    for id in removed.sorted() { await control.setAddresses([], of: id) }
  }

  private func recordAddresses(
    of request: PodmanLabelsRequest, _ reading: PodmanDatabase.Reading
  ) async {
    let id = String(request.container.prefix(DockerName.shortLength))
    let reports: [AttachmentReport] = await control.attachmentReports().filter {
      $0.netns == request.netns && $0.vlan == nil
    }
    for report in reports where reading.declaration?.service != nil {
      await control.addMemberName(of: reading.name, to: report)
    }
    // podman connects one network at a time, so the other networks' addresses must stay reserved.
    for prefix in reports.flatMap(\.addresses) {
      var address = ContainerAddress(
        id: id, name: reading.name, prefix: prefix, recognition: .runtime)
      (address.service, address.database) = (reading.declaration?.service, reading.files.first)
      await control.assign(address, keepsNames: true)
    }
  }

  private static func modificationTimes(of files: [String]) -> [Date?] {
    files.map { try? FileManager.default.attributesOfItem(atPath: $0)[.modificationDate] as? Date }
  }

  /// Timestamps are coarse, so a file that has just changed may change again unnoticed.
  private static func areSettled(_ times: [Date?]) -> Bool {
    times.allSatisfy { abs($0?.timeIntervalSinceNow ?? 1) > 0.1 }
  }

  /// Throws for invalid labels, after closing the container.
  package func apply(_ request: PodmanLabelsRequest) async throws(ServiceError) -> [String: String]
  {
    let reading: PodmanDatabase.Reading? = try await read(
      request, lockSecondsMax: PodmanLabelsRequest.lockSecondsMax)
    await forgetDetached()
    // A database that podman has open lacks only build steps.
    let isVisible: Bool = request.database.map(FileManager.default.fileExists(atPath:)) == true
    unread[request.netns] = reading == nil && !isVisible ? request : nil
    if let database = reading?.files.first { startWatching(database) }
    onListChange.take()?()
    if let reading { await recordAddresses(of: request, reading) }
    guard let reading, let declaration = reading.declaration else { return [:] }
    do throws(ControlPlaneError) {
      guard try await replicas.record(reading.observation, of: request.container) else {
        throw .notAttached(request.netns)
      }
    } catch {
      throw error.serviceError
    }
    closedPorts[request.netns] = reading.closedPortsWarning.map { "\(reading.name): \($0)" }
    if let error = declaration.error { throw ServiceError(.invalidRequest, error) }
    if declaration.service != nil, runningReplicas[request.container] != request {
      await remember(request, as: request.container)
      Task { await follow(request) }
    }
    return declaration.labels ?? [:]
  }

  package func problems() async -> [Problem] {
    await forgetDetached()
    return databaseProblems() + closedPorts.values.sorted().prefix(8).coded(.publishedPortClosed)
  }

  private func databaseProblems() -> [Problem] {
    let names: [String] = unread.values.map { String($0.container.prefix(DockerName.shortLength)) }
    let unreadable: [Problem] = readErrors.sorted(by: <).map {
      "the labels of containers that join a pod have no effect until weftd can read \($0): \($1); "
        + "check that file with 'podman ps'"
    }.coded(.podmanUnreadable)
    guard let list = names.sorted().abridged else { return unreadable }
    let remedy: String =
      unread.values.compactMap(\.database).min().map { "let weftd read \($0)" }
      ?? "set graphroot in storage.conf and let weftd read that directory"
    return unreadable + [
      Problem(
        .podmanUnreadable,
        "Weft's labels have no effect on \(list), because podman's database was not found; "
          + "\(remedy), then restart those containers")
    ]
  }

  private func forgetDetached() async {
    for path in Set(unread.keys).union(closedPorts.keys)
    where await control.networkStack(inNamespaces: [path]) == nil {
      (unread[path], closedPorts[path]) = (nil, nil)
    }
  }

  private func follow(_ request: PodmanLabelsRequest) async {
    var (files, seen): ([String], [Date?]?) = ([], nil)
    while runningReplicas[request.container] == request {
      guard await control.networkStack(inNamespaces: [request.netns]) != nil else { break }
      let times: [Date?] = Self.modificationTimes(of: files)
      if times != seen, let reading = try? await read(request, lockSecondsMax: 5),
        !reading.isPartial
      {
        guard runningReplicas[request.container] == request,
          (try? await replicas.record(reading.observation, of: request.container)) != nil
        else { return }
        (files, seen) = (reading.files, Self.areSettled(times) ? times : nil)
      }
      try? await Task.sleep(for: Self.interval)
    }
    guard runningReplicas[request.container] == request else { return }
    await replicas.forget(request.container)
    if runningReplicas[request.container] == request { await remember(nil, as: request.container) }
  }

  private func remember(_ request: PodmanLabelsRequest?, as container: String) async {
    runningReplicas[container] = request
    // The store retries a failed write and reports it in the status.
    try? await control.save(record: StoreChange(.podmanReplica, container, request))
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
      guard (try? await Task.sleep(for: Self.interval * 2)) != nil, !Task.isCancelled else {
        return
      }
      if isRecent || Self.modificationTimes(of: files) != seen { break }
    }
    listPoller = nil
    onListChange.take()?()
  }
}
