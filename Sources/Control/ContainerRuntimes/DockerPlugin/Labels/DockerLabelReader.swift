// SPDX-License-Identifier: Apache-2.0

import APICore
import Components
import ControlPlane
import DockerClient
import Policy
import Store

/// Finds the `ContainerDeclaration` of Docker's containers, also while they start.
///
/// Docker tells a network driver nothing of the container and blocks its inspection. Its lists of
/// endpoints and containers stay available, except while Docker itself starts.
actor DockerLabelReader {
  /// The container of an endpoint that is joining.
  struct StartingContainer {
    /// The container ID; nil if unknown or if the endpoint has no container, as in a build step.
    var identifier: String?
    var declaration: ContainerDeclaration?
    /// All of the container's endpoints by network name, including those that join later.
    var endpoints: [String: DockerContainer.Endpoint] = [:]
    /// The name of the network that the container is joining, if known.
    var network: String?
    /// The container as Docker has stored it; nil if its files were not found.
    var stored: DockerContainer?
  }

  private struct Summary: Decodable {
    let Id: String
    let Names: [String]?
    let ImageID: String?
    let Labels: [String: String]?
    var NetworkSettings: DockerContainer.Settings?
  }

  private struct Network: Decodable {
    struct Endpoint: Decodable {
      let Name: String
      let EndpointID: String
    }
    let Name: String?
    let Containers: [String: Endpoint]?
  }

  private struct Image: Decodable {
    struct Configuration: Decodable { let Labels: [String: String]? }
    let Config: Configuration?
  }

  private static let cachedImageCountMax: Int = 256

  private let control: ControlPlane
  private let engine: DockerClient
  private let facts: DockerNetworkFacts
  /// The containers with `NetworkLabels`, including stopped ones, by short ID. Persisted.
  private var labelled: [String: ContainerDeclaration]
  private var labelsByImageID: [String: [String: String]] = [:]
  private(set) var isEngineUp: Bool = false

  init(
    _ control: ControlPlane, _ engine: DockerClient, settings: String,
    saved: [String: ContainerDeclaration]
  ) {
    (self.control, self.engine, labelled) = (control, engine, saved)
    facts = DockerNetworkFacts(engine: engine, settings: settings)
  }

  var labelledContainers: [String] { Array(labelled.keys) }

  private var hasPolicies: Bool { labelled.values.contains(where: \.hasPolicy) }

  /// Returns whether that is a change.
  @discardableResult
  func setEngineUp(_ isUp: Bool) -> Bool {
    defer { isEngineUp = isUp }
    return isEngineUp != isUp
  }

  func declaration(
    of container: DockerContainer
  ) async throws -> ContainerDeclaration? {
    try await declaration(
      of: Summary(
        Id: container.Id, Names: [container.Name], ImageID: container.Image,
        Labels: container.Config.Labels), extraHosts: container.HostConfig.ExtraHosts ?? [])
  }

  func declaration(ofStarting identifier: String) async -> ContainerDeclaration? {
    if let known = labelled[ContainerWatcher.short(identifier)] { return known }
    guard let listed = await list(#"{"id":["\#(identifier)"]}"#) else {
      return isEngineUp ? .unknown : nil
    }
    guard let summary = listed.first else { return nil }
    do { return try await declaration(of: summary) } catch { return .unknown }
  }

  /// If Docker does not answer, the endpoint may belong to any restricted container.
  func container(joining request: DockerPluginRequest.Endpoint) async -> StartingContainer {
    let path: String = "/networks/\(FormParameters.encoded(request.NetworkID ?? ""))"
    let network: Network? = try? await engine.fetch(path, timeout: timeout)
    guard
      let name = network?.Containers?.values.first(where: { $0.EndpointID == request.EndpointID })?
        .Name,
      DockerName.isName(name), let listed = await list(#"{"name":["^/?\#(name)$"]}"#)
    else { return StartingContainer(declaration: hasPolicies ? .unknown : nil) }
    // Build steps and Swarm's load balancers have endpoints without a container.
    guard let summary = listed.first(where: { $0.Names?.contains("/\(name)") == true }) else {
      return StartingContainer()
    }
    var found = StartingContainer(identifier: summary.Id)
    found.network = network?.Name
    found.endpoints = summary.NetworkSettings?.Networks ?? [:]
    do { found.declaration = try await declaration(of: summary) } catch {
      found.declaration = .unknown
    }
    return found
  }

  func imageKeys(of container: DockerContainer) async -> Set<String> {
    guard let all = container.Config.Labels, !all.isEmpty,
      let image = try? await labels(ofImage: container.Image ?? "")
    else { return [] }
    return ContainerDeclaration.imageKeys(of: all, image: image)
  }

  func forget(_ short: String) async { await remember(nil, of: short) }

  /// A starting Docker accepts connections, but answers only after its containers have started.
  private var timeout: Duration { .seconds(isEngineUp ? 8 : 1) }

  private func list(_ filters: String) async -> [Summary]? {
    try? await engine.fetch(
      "/containers/json?all=1&filters=\(FormParameters.encoded(filters))", timeout: timeout)
  }

  /// `extraHosts` is nil for a starting container.
  private func declaration(
    of summary: Summary, extraHosts: [String]? = nil
  ) async throws -> ContainerDeclaration? {
    let labels: [String: String] = summary.Labels ?? [:]
    let hasHosts: Bool = extraHosts?.isEmpty == false
    guard hasHosts || !ContainerDeclaration.relevantKeys(of: labels).isEmpty else { return nil }
    // Legacy links add names like /web/db.
    let name: Substring? = summary.Names?.map { $0.dropFirst() }.first { !$0.contains("/") }
    let short: String = ContainerWatcher.short(summary.Id)
    let image: [String: String]? = try await self.labels(ofImage: summary.ImageID ?? "")
    // With containerd's store, rebuilding an image removes that of a running container.
    if image == nil, let known = labelled[short] { return known }
    var found: ContainerDeclaration? =
      ContainerDeclaration(name: String(name ?? ""), labels: labels, image: image)
      ?? (hasHosts ? ContainerDeclaration(name: String(name ?? "")) : nil)
    if let bare = found { found = try await complete(bare, of: summary.Id, extraHosts: extraHosts) }
    await remember(found?.hasLabels == true ? found : nil, of: short)
    return found
  }

  /// Adds what the names in the labels stand for.
  private func complete(
    _ declaration: ContainerDeclaration, of identifier: String, extraHosts: [String]?
  ) async throws -> ContainerDeclaration {
    var result: ContainerDeclaration = declaration
    if let networks = declaration.parsed?.bridges, !networks.isEmpty {
      result.bridgeInterfaces = try await facts.bridges(of: networks, timeout: timeout)
    }
    let hasEgress: Bool = declaration.labels?[NetworkLabels.Key.egress.rawValue] != nil
    guard let lines = extraHosts ?? (hasEgress ? facts.extraHosts(ofStarting: identifier) : nil)
    else {
      result.extraHosts = labelled[ContainerWatcher.short(identifier)]?.extraHosts
      return result
    }
    let needsGateways: Bool = lines.contains { $0.hasSuffix(ExtraHosts.gateway) }
    let gateways: [String] =
      needsGateways ? try await facts.hostGateways(timeout: timeout) : []
    result.extraHosts = ExtraHosts(lines, gateways: gateways)
    return result
  }

  /// Returns nil if the image has been removed.
  private func labels(ofImage identifier: String) async throws -> [String: String]? {
    if let known = labelsByImageID[identifier] { return known }
    guard !identifier.isEmpty,
      let image: Image = try await engine.fetch("/images/\(identifier)/json")
    else { return nil }
    if labelsByImageID.count >= Self.cachedImageCountMax { labelsByImageID = [:] }
    labelsByImageID[identifier] = image.Config?.Labels ?? [:]
    return labelsByImageID[identifier]
  }

  private func remember(_ declaration: ContainerDeclaration?, of short: String) async {
    guard labelled[short] != declaration else { return }
    labelled[short] = declaration
    // The store retries a failed write and reports it in the status.
    try? await control.save(record: StoreChange(.dockerLabels, short, declaration))
  }
}
