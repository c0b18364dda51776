// SPDX-License-Identifier: Apache-2.0

import APICore
import ContainerComponents
import ControlPlane
import DNSAPI
import DockerClient
import Inet
import Policy

// Finds out which container is starting. Docker tells its drivers nothing of the container, and
// blocks its inspection. Its lists stay available, except while Docker itself starts.
extension ContainerWatcher {
  /// An entry of Docker's list of containers.
  struct ListEntry: Decodable {
    let Id: String
    let Names: [String]?
    let ImageID: String?
    let Labels: [String: String]?
    var NetworkSettings: DockerContainer.Settings?
  }

  /// Only the fields that a search through all stopped containers needs.
  private struct IdleEntry: Decodable {
    struct Endpoint: Decodable { let IPAMConfig: DockerContainer.RequestedAddress? }
    struct Settings: Decodable { let Networks: [String: Endpoint]? }

    let Id: String
    let NetworkSettings: Settings?
  }

  private struct NetworkMembers: Decodable {
    struct Endpoint: Decodable {
      let Name: String
      let EndpointID: String
    }

    let Containers: [String: Endpoint]?
  }

  /// A starting Docker accepts connections, but answers only after its containers have started.
  var startTimeout: Duration { .seconds(isEngineUp ? 8 : 1) }

  private func list<Entry: Decodable & Sendable>(_ filters: String) async throws -> [Entry] {
    let path: String = "/containers/json?all=1&filters=\(FormParameters.encoded("{\(filters)}"))"
    return try await engine.fetch(path, timeout: startTimeout) ?? []
  }

  private func entry(of fullID: String) async throws -> ListEntry? {
    let listed: [ListEntry] = try await list(#""id":["\#(fullID)"]"#)
    return listed.first
  }

  private static func filter(name: String) -> String {
    #""name":["^/?\#(name.replacing(".", with: "[.]"))$"]"#
  }

  // MARK: Requests for an address

  /// Returns the containers that may have sent a request; nil if they cannot be known.
  func candidates(for request: EndpointAddressRequest) async -> [ContainerFacts]? {
    let name: String? = request.name.flatMap { DockerName.isName($0) ? $0 : nil }
    guard name != nil || request.address != nil else { return nil }
    if !isEngineUp { await readSettings() }
    var asking: [String] = []
    do {
      if name == nil, let address = request.address,
        await reconciler.read({ $0.isWantedOnlyByNewContainers(address) })
      {
        asking = try await containers(#""status":["created"]"#, askingFor: address)
      }
      if asking.isEmpty {
        asking = try await containers(
          name.map(Self.filter) ?? #""status":["created","exited","restarting"]"#,
          askingFor: request.address)
      }
    } catch {
      if isEngineUp { log(error, in: "address request") }
      return nil
    }
    var starting: [String] = await locked(among: asking)
    // The request may be that of a running container which is being connected. A slow answer here
    // only leads to a refusal at the join.
    if name == nil, starting.count == 1, let address = request.address,
      let owner = await reconciler.read({ $0.container(startingWith: address) }),
      owner != DockerName.short(starting[0]),
      await !engine.isLocked(starting[0], for: .milliseconds(200))
    {
      starting = []
    }
    let stored: [DockerContainer] = starting.compactMap(files.container)
    return stored.count == starting.count ? stored.map { ContainerFacts($0, domain: nil) } : nil
  }

  private func containers(
    _ filters: String, askingFor address: IPv4Address?
  ) async throws -> [String] {
    let listed: [IdleEntry] = try await list(filters)
    guard let wanted: String = address?.description else { return listed.map(\.Id) }
    return listed.filter { entry in
      entry.NetworkSettings?.Networks?.contains { $1.IPAMConfig?.IPv4Address == wanted } == true
    }.map(\.Id)
  }

  /// Rules out the containers that can be inspected, until one is left.
  private func locked(among identifiers: [String]) async -> [String] {
    guard identifiers.count > 1 else { return identifiers }
    let (answers, continuation) = AsyncStream.makeStream(of: (id: String, isLocked: Bool).self)
    // Not a task group, which would wait for the very start that waits for this function.
    for id in identifiers {
      Task { [engine] in continuation.yield((id, await engine.isLocked(id, for: .seconds(4)))) }
    }
    var left: [String] = identifiers
    for await answer in answers.prefix(identifiers.count) where !answer.isLocked {
      left.removeAll { $0 == answer.id }
      if left.count == 1 { break }
    }
    return left
  }

  // MARK: Joins

  func labels(ofStarting fullID: String) async -> StartingContainer.Labels {
    if let known = await reconciler.read({ $0.declaration(of: DockerName.short(fullID)) }) {
      return .read(known)
    }
    do {
      guard let entry = try await entry(of: fullID) else {
        return .read(nil)
      }
      return .read(try await declaration(of: entry))
    } catch {
      if isEngineUp { log(error, in: "labels") }
      return .unknown
    }
  }

  /// Describes the container of an endpoint on one of Weft's networks, and counts its networks.
  func container(
    joining request: DockerPluginRequest.Endpoint
  ) async -> (container: StartingContainer, networkCount: Int) {
    if !isEngineUp { await readSettings() }
    let created: NetworkDriver.Interface? = await networks.interface(of: request)
    let networkID: String = request.NetworkID ?? ""
    var found = StartingContainer(labels: .unknown)
    var endpoints: [String: DockerContainer.Endpoint]?
    do {
      // Build steps and Swarm's load balancers have endpoints without a container.
      guard let entry = try await entry(of: request, known: created?.container.fullID) else {
        return (StartingContainer(labels: .read(nil)), 1)
      }
      (found.fullID, endpoints) = (entry.Id, entry.NetworkSettings?.Networks)
      found.labels = .read(try await declaration(of: entry))
    } catch {
      if isEngineUp { log(error, in: "join") }
    }
    if found.fullID == nil, !isEngineUp, let address = created?.address.address,
      await networks.subnet(of: networkID) != nil
    {
      found.fullID = await reconciler.read { $0.container(startingWith: address) }
        .flatMap(files.fullID)
    }
    guard let fullID = found.fullID else { return (found, 1) }
    let stored: DockerContainer? = files.container(fullID)
    let all = endpoints ?? stored?.NetworkSettings.Networks ?? [:]
    do {
      found.networking = .init(
        networks: try await describe(all, joining: networkID), servers: created?.servers ?? [])
    } catch {
      log(error, in: "networks")
    }
    if let stored { await add(stored, to: &found, joining: networkID) }
    return (found, all.count)
  }

  private func add(
    _ stored: DockerContainer, to found: inout StartingContainer, joining networkID: String
  ) async {
    let facts = ContainerFacts(stored, domain: await control.nameService()?.domain)
    found.facts = facts
    // Before the first start, a network is listed by its name or by a part of its ID.
    found.endpoint =
      facts.endpoints.first {
        stored.NetworkSettings.Networks?[$0.network]?.NetworkID == networkID
          || $0.network == networkDescriptions[networkID]?.Name
      } ?? (facts.endpoints.count == 1 && stored.State.Pid == 0 ? facts.endpoints.first : nil)
    guard await networks.isAllocatedHere(networkID),
      let subnet = await networks.subnet(of: networkID)?.subnet
    else { return }
    found.endpoint?.pool = NetworkPool(subnet: subnet, range: subnet)
  }

  func entry(
    of request: DockerPluginRequest.Endpoint, known fullID: String?
  ) async throws -> ListEntry? {
    if let fullID { return try await entry(of: fullID) }
    let path: String = "/networks/\(FormParameters.encoded(request.NetworkID ?? ""))"
    let network: NetworkMembers? = try await engine.fetch(path, timeout: startTimeout)
    let member = network?.Containers?.values.first { $0.EndpointID == request.EndpointID }
    guard let name = member?.Name, DockerName.isName(name) else {
      throw ServiceError(.notFound, "Docker does not list the endpoint that is joining")
    }
    let listed: [ListEntry] = try await list(Self.filter(name: name))
    return listed.first { $0.Names?.contains("/\(name)") == true }
  }

  /// Keeps Docker from starting a joining container before its DNS queries are redirected.
  ///
  /// While Docker itself starts, its API does not answer and `identifier` may be nil.
  func holdStart(of identifier: String?, in namespace: String?) async {
    guard let namespace, await control.awaitsDNSRedirect(inNamespace: namespace) else { return }
    let found: [String] = files.directories(of: identifier)
    // The error for a missing directory is logged.
    let expected: String = "\(files.dataRoot)/containers/\(identifier ?? "")"
    await control.holdStart(ofContainerIn: found.isEmpty ? [expected] : found)
  }
}
