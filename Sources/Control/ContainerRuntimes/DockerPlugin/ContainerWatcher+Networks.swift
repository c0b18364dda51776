// SPDX-License-Identifier: Apache-2.0

import ContainerRuntimeAPI
import ControlPlane
import DNSAPI
import DockerClient
import IPAMAPI
import Inet

// Tells the resolver which networks each container is on.
extension ContainerWatcher {
  /// The fields of `docker network inspect` that Weft uses.
  struct NetworkDescription: Decodable {
    let Id: String
    let Internal: Bool?
    var EnableIPv6: Bool?
    var IPAM: JSONValue?
    var Driver: String?
    var Name: String?
    var Labels: [String: String]?
  }

  private static let cachedNetworkCountMax: Int = 1024

  func recordNetworks(of container: DockerContainer, inNamespaces paths: [String]) async throws {
    let networking = DockerNetworking(
      networks: try await describe(container.NetworkSettings.Networks ?? [:]),
      servers: container.servers, names: container.localNames)
    await control.record(networking, of: container.shortIdentifier, inNamespaces: paths)
  }

  /// Records a container's networks before its process starts, so that even its first DNS query is
  /// answered from the right network.
  func recordNetworks(
    ofStarting container: DockerLabelReader.StartingContainer, servers: [UnderlayAddress],
    in sandbox: String
  ) async {
    // The reconciliation after the start repeats the request, and reports a failure.
    guard let identifier = container.identifier,
      let described = try? await describe(container.endpoints)
    else { return }
    let short: String = Self.short(identifier)
    await control.record(
      DockerNetworking(networks: described, servers: servers), of: short,
      inNamespaces: [sandbox, links.path(short)])
  }

  private func describe(
    _ endpoints: [String: DockerContainer.Endpoint]
  ) async throws -> [DockerNetworking.Network] {
    var described: [DockerNetworking.Network] = []
    for (name, endpoint) in endpoints.sorted(by: { $0.key < $1.key })
    where name != DockerProxyEndpointOptions.network {
      let id: String = endpoint.NetworkID ?? ""
      // A starting Docker answers only after its containers have started.
      let assumed = await NetworkDescription(Id: id, Internal: networks.internals[id])
      let isAnswering: Bool = await labels.isEngineUp || id.isEmpty
      guard
        let found = isAnswering
          ? try await description(of: name, id: id) : networkDescriptions[id] ?? assumed
      else { continue }
      var network = DockerNetworking.Network(
        name, subnet: await networks.subnet(of: found.Id)?.subnet)
      network.priority = endpoint.GwPriority ?? 0
      (network.isInternal, network.hasIPv6) = (found.Internal == true, found.EnableIPv6 == true)
      for link in endpoint.Links ?? [] {
        let parts: [Substring] = link.lowercased().split(separator: ":")
        if parts.count == 2 { network.links[String(parts[1])] = String(parts[0]) }
      }
      described.append(network)
    }
    return described
  }

  /// Covers the networks in which containers have run, so that the status never waits for Docker.
  func unnamedNetworkProblems() async -> [Problem] {
    guard !networkDescriptions.isEmpty,
      let subnet: IPv4Prefix = await control.allocationReport()?.defaultSubnet
    else { return [] }
    let identifiers: [String] = await networks.localIdentifiers(in: subnet)
    return NetworkNaming.problems(
      inDefaultSubnet: identifiers.compactMap { networkDescriptions[$0] })
  }

  /// Before a container's first start, `id` may be empty.
  func description(of name: String, id: String) async throws -> NetworkDescription? {
    if let cached: NetworkDescription = networkDescriptions[id] { return cached }
    let path: String = "/networks/\(FormParameters.encoded(id.isEmpty ? name : id))"
    guard let found: NetworkDescription = try await engine.fetch(path) else { return nil }
    if networkDescriptions.count >= Self.cachedNetworkCountMax { networkDescriptions = [:] }
    networkDescriptions[found.Id] = found
    return found
  }
}
