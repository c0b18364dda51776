// SPDX-License-Identifier: Apache-2.0

import APICore
import ContainerComponents
import DockerClient
import Policy

// Reads the `ContainerDeclaration` of Docker's containers.
extension ContainerWatcher {
  private struct Image: Decodable {
    struct Configuration: Decodable { let Labels: [String: String]? }
    let Config: Configuration?
  }

  private static let cachedImageCountMax: Int = 256

  func declaration(of container: DockerContainer) async throws -> ContainerDeclaration? {
    try await declaration(
      of: ListEntry(
        Id: container.Id, Names: [container.Name], ImageID: container.Image,
        Labels: container.Config.Labels), extraHosts: container.HostConfig.ExtraHosts ?? [])
  }

  func imageKeys(of container: DockerContainer) async throws -> Set<String> {
    guard let all = container.Config.Labels, !all.isEmpty,
      let image = try await labels(ofImage: container.Image ?? "")
    else { return [] }
    return ContainerDeclaration.imageKeys(of: all, image: image)
  }

  /// `extraHosts` is nil for a starting container.
  func declaration(
    of entry: ListEntry, extraHosts: [String]? = nil
  ) async throws -> ContainerDeclaration? {
    let labels: [String: String] = entry.Labels ?? [:]
    let hasHosts: Bool = extraHosts?.isEmpty == false
    guard hasHosts || !ContainerDeclaration.relevantKeys(of: labels).isEmpty else { return nil }
    // Legacy links add names like /web/db.
    let name = String(entry.Names?.map { $0.dropFirst() }.first { !$0.contains("/") } ?? "")
    let image: [String: String]? = try await self.labels(ofImage: entry.ImageID ?? "")
    let known = await reconciler.read { $0.declaration(of: DockerName.short(entry.Id)) }
    // With containerd's store, rebuilding an image removes that of a running container.
    if image == nil, let known { return known }
    guard
      var result = ContainerDeclaration(name: name, labels: labels, image: image)
        ?? (hasHosts ? ContainerDeclaration(name: name) : nil)
    else { return nil }
    let facts = DockerNetworkFacts(engine: engine, files: files)
    if let networks = result.parsed?.bridges, !networks.isEmpty {
      result.bridgeInterfaces = try await facts.bridges(of: networks, timeout: startTimeout)
    }
    var lines: [String]? = extraHosts
    if lines == nil, result.labels?[NetworkLabels.Key.egress.rawValue] != nil {
      lines = files.container(entry.Id).map { $0.HostConfig.ExtraHosts ?? [] }
    }
    let needsGateways: Bool = lines?.contains { $0.hasSuffix(ExtraHosts.gateway) } == true
    let gateways = needsGateways ? try await facts.hostGateways(timeout: startTimeout) : []
    result.extraHosts = lines.map { ExtraHosts($0, gateways: gateways) } ?? known?.extraHosts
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
}
