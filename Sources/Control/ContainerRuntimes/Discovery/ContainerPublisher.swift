// SPDX-License-Identifier: Apache-2.0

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

  /// Longer than the interval at which sockets repeat their requests.
  private static let watchTime: Duration = ClusterContainers.renewal * 2
  private static let watcherCountMax: Int = 1024
  private static let noticeAttemptsMax: Int = 8
  /// Combines the changes of a burst, such as the steps of a container's start.
  private static let pause: Duration = .milliseconds(50)

  private let sources: [any ContainerSource]
  private let environment: any DiscoveryEnvironment
  /// The latest reading of the runtimes; each waits for the one before.
  private var reading: Task<[ListedContainer], any Error>?
  private var isStale: Bool = true
  /// The version that each watcher has.
  private var watchers: [Watcher: (version: String, expiry: ContinuousClock.Instant)] = [:]
  private var onLocalChange: (@Sendable () -> Void)?
  private var needsComparison: Bool = false
  private var isComparing: Bool = false

  package init(_ sources: [any ContainerSource], _ environment: any DiscoveryEnvironment) {
    (self.sources, self.environment) = (sources, environment)
  }

  /// Answers another host.
  package func list(_ request: ContainerListRequest) async throws -> ContainerList {
    let selected: [ListedContainer]
    do {
      selected = try await containers().compactMap { $0.restricted(to: request.networks) }
    } catch {
      // No list has this version, so the runtime's return is announced.
      try watch(request, version: "")
      throw error
    }
    let version: String = Self.version(of: selected)
    try watch(request, version: version)
    // A change may have happened during the reading.
    scheduleComparison()
    return ContainerList(version: version, containers: version == request.version ? nil : selected)
  }

  private func watch(_ request: ContainerListRequest, version: String) throws(ServiceError) {
    guard let host: PeerName = request.watcher else { return }
    let watcher = Watcher(host: host, networks: request.networks)
    guard watchers.count < Self.watcherCountMax || watchers[watcher] != nil else {
      throw ServiceError(.unavailable, "\(Self.watcherCountMax) sockets already watch this host")
    }
    watchers[watcher] = (version, .now + Self.watchTime)
  }

  /// Makes all watchers ask again, and so learn whether they still may.
  package func dismissWatchers() {
    for watcher in watchers.keys { notify(watcher) }
  }

  /// Returns the containers for this host's own socket, and calls `onChange` as a source does.
  func localContainers(
    onChange: @escaping @Sendable () -> Void
  ) async throws -> [ListedContainer] {
    onLocalChange = onChange
    return try await containers()
  }

  /// Swift seeds hashes for each process, so no version outlasts the daemon.
  private static func version(of containers: [ListedContainer]) -> String {
    String(UInt(bitPattern: containers.hashValue), radix: 16)
  }

  private func containers() async throws -> [ListedContainer] {
    if isStale {
      isStale = false
      reading = Task { [previous = reading] in
        _ = await previous?.result
        return try await read()
      }
    }
    do { return try await reading?.value ?? [] } catch {
      isStale = true
      throw error
    }
  }

  private func read() async throws -> [ListedContainer] {
    var all: [ListedContainer] = []
    for source in sources {
      all += try await source.listedContainers { Task { await self.invalidate() } }
    }
    let names: [IPv4Prefix: String] = await environment.networkNames()
    return all.sorted { $0.id < $1.id }.map { container in
      var named: ListedContainer = container
      named.endpoints.sort { $0.network < $1.network }
      for (index, endpoint) in named.endpoints.enumerated() where endpoint.isWeft {
        named.endpoints[index].clusterName = endpoint.address.flatMap { names[$0.subnet] }
      }
      return named
    }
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
      let all: [ListedContainer]? = try? await containers()
      for (watcher, known) in watchers {
        let selected: [ListedContainer]? = all?.compactMap { $0.restricted(to: watcher.networks) }
        if selected.map(Self.version) != known.version { notify(watcher) }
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
