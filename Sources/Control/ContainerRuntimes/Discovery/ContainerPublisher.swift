// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
package import ContainerRuntimeAPI
import Inet
import Queries

/// Lists this host's containers for Docker sockets, and tells each socket of the next change.
///
/// The runtimes are read only on request, so the publisher is idle in a cluster without a socket.
package actor ContainerPublisher {
  private struct Watcher: Hashable {
    let host: PeerName
    let networks: [String]
  }

  /// What a watcher has last been told.
  private struct Watch {
    /// The journal position; nil after an error, so that the runtime's return is announced.
    var position: Int?
    let omissions: ContainerList.Omissions
    let expiry: ContinuousClock.Instant
  }

  /// Longer than the interval at which sockets repeat their requests.
  private static let watchTime: Duration = ClusterContainers.renewal * 2
  private static let watcherCountMax: Int = 1024
  private static let noticeAttemptsMax: Int = 8
  /// Combines the changes of a burst, such as the steps of a container's start.
  private static let pause: Duration = .milliseconds(50)

  private let sources: [any ContainerSource]
  private let environment: any DiscoveryEnvironment
  /// The latest reading of the runtimes; each waits for the one before.
  private var reading: Task<Void, any Error>?
  private var journal = ContainerJournal(instance: UUID().uuidString)
  /// The IDs of each source's containers, by the source's index.
  private var ids: [Int: Set<String>] = [:]
  private var networkNames: [IPv4Prefix: String] = [:]
  private var isStale: Bool = true
  private var watchers: [Watcher: Watch] = [:]
  private var onLocalChange: (@Sendable () -> Void)?
  private var needsComparison: Bool = false
  private var isComparing: Bool = false

  package init(_ sources: [any ContainerSource], _ environment: any DiscoveryEnvironment) {
    (self.sources, self.environment) = (sources, environment)
  }

  /// Answers another host.
  package func list(_ request: ContainerListRequest) async throws -> ContainerList {
    do { try await refresh() } catch {
      try watch(request, position: nil)
      throw error
    }
    try watch(request, position: journal.position)
    // A change may have happened during the reading.
    scheduleComparison()
    var list: ContainerList = journal.list(on: request.networks, after: request.version)
    list.omissions = unlisted(on: request.networks).omissions
    return list
  }

  /// As of the last reading.
  func unlisted(on networks: [String]) -> UnlistedContainers { journal.unlisted(on: networks) }

  /// The networks of the latest request of each other host's socket, sorted.
  var watchedNetworks: [String] {
    var latest: [PeerName: [String]] = [:]
    for (watcher, watch) in watchers.sorted(by: { $0.value.expiry < $1.value.expiry })
    where watch.expiry > .now {
      latest[watcher.host] = watcher.networks
    }
    return Set(latest.values.joined()).sorted()
  }

  private func watch(_ request: ContainerListRequest, position: Int?) throws(ServiceError) {
    guard let host: PeerName = request.watcher else { return }
    let watcher = Watcher(host: host, networks: request.networks)
    guard watchers.count < Self.watcherCountMax || watchers[watcher] != nil else {
      throw ServiceError(.unavailable, "\(Self.watcherCountMax) sockets already watch this host")
    }
    watchers[watcher] = Watch(
      position: position, omissions: unlisted(on: request.networks).omissions,
      expiry: .now + Self.watchTime)
  }

  /// Makes all watchers ask again, and so learn whether they still may.
  package func dismissWatchers() {
    for watcher in watchers.keys { notify(watcher) }
  }

  /// Returns the containers for this host's own socket, and calls `onChange` as a source does.
  func localList(
    after cursor: String?, onChange: @escaping @Sendable () -> Void
  ) async throws -> ContainerList {
    onLocalChange = onChange
    try await refresh()
    return journal.list(on: nil, after: cursor)
  }

  private func refresh() async throws {
    if isStale {
      isStale = false
      reading = Task { [previous = reading] in
        _ = await previous?.result
        try await read()
      }
    }
    do { try await reading?.value } catch {
      isStale = true
      throw error
    }
  }

  private func read() async throws {
    for (index, source) in sources.enumerated() {
      var changes: [String: ListedContainer?] = [:]
      switch try await source.takeChanges(onChange: { Task { await self.invalidate() } }) {
      case .updated(let updated): changes = updated
      case .replaced(let all):
        for id in ids[index] ?? [] { changes.updateValue(nil, forKey: id) }
        for container in all { changes[container.id] = container }
      }
      for (id, container) in changes {
        journal.set(container.map(named), as: id)
        if container == nil { ids[index]?.remove(id) } else { ids[index, default: []].insert(id) }
      }
    }
    let names: [IPv4Prefix: String] = await environment.networkNames()
    guard names != networkNames else { return }
    networkNames = names
    for (id, container) in journal.containers { journal.set(named(container), as: id) }
  }

  private func named(_ container: ListedContainer) -> ListedContainer {
    var named: ListedContainer = container
    named.endpoints.sort { $0.network < $1.network }
    for (index, endpoint) in named.endpoints.enumerated() where endpoint.isWeft {
      named.endpoints[index].clusterName = endpoint.address.flatMap { networkNames[$0.subnet] }
    }
    return named
  }

  private func invalidate() {
    isStale = true
    onLocalChange.take()?()
    scheduleComparison()
  }

  private func scheduleComparison() {
    needsComparison = true
    guard !isComparing else { return }
    isComparing = true
    Task { await compare() }
  }

  /// Notifies the watchers whose lists are outdated.
  private func compare() async {
    defer { isComparing = false }
    while needsComparison {
      needsComparison = false
      watchers = watchers.filter { $1.expiry > .now }
      guard !watchers.isEmpty else { return }
      // After a failure all watchers ask again, and report the error.
      let isRead: Bool = (try? await refresh()) != nil
      for (watcher, known) in watchers {
        if isRead, let position = known.position,
          journal.changes(since: position, on: watcher.networks)?.isEmpty == true,
          unlisted(on: watcher.networks).omissions == known.omissions
        {
          watchers[watcher]?.position = journal.position
        } else {
          notify(watcher)
        }
      }
      try? await Task.sleep(for: Self.pause)
    }
  }

  /// A host that misses all attempts asks again when it reconnects, or at its next renewal.
  private func notify(_ watcher: Watcher) {
    watchers[watcher] = nil
    Task { [environment] in
      let own: String = "\(await environment.hosts().local)"
      for _ in 1...Self.noticeAttemptsMax {
        let result = await environment.call(API.noteContainerChange, own, on: watcher.host)
        guard case .failure(let failure) = result, failure.reason != .refused else { return }
        try? await Task.sleep(for: .seconds(1))
      }
    }
  }
}
