// SPDX-License-Identifier: Apache-2.0

import ContainerComponents
import ContainerRuntimeAPI
import ControlPlane
import DNSAPI
import DockerClient
import IPAMAPI
import Inet

// Reads Docker's networks.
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

  /// Catches up on what happened to networks while Docker was not connected.
  func recoverNetworks() async throws {
    // Docker removes a network even if its driver does not respond.
    for network in await networks.identifiers where try await !engine.hasNetwork(network) {
      try await networks.forget(network)
    }
    await networks.recoverNames(from: try await engine.networks(), driver: reconciler.driver)
    try await restoreProxyNetwork()
  }

  /// Nil unless this host allocates the addresses of the network's containers.
  func pool(of name: String, id: String) async throws -> NetworkPool? {
    guard let network = try await description(of: name, id: id),
      await networks.isAllocatedHere(network.Id),
      let subnet = await networks.subnet(of: network.Id)?.subnet
    else { return nil }
    guard let ipam = network.IPAM, ipam["Driver"] == .text(reconciler.driver) else { return nil }
    let pool: JSONValue? = ipam["Config"].elements.first {
      IPv4Prefix($0["Subnet"].string ?? "") != nil
    }
    // Docker lists the driver's gateway if the driver has chosen the subnet, and since 29.0 always.
    let isChosen: Bool = pool?["Gateway"].string?.prefix { $0 != "/" } == "\(subnet.network)"
    return NetworkPool(
      subnet: subnet, range: IPv4Prefix(pool?["IPRange"].string ?? "") ?? subnet,
      acceptsMarks: isChosen ? try await hasVersion([29, 1]) : pool != nil)
  }

  func describe(
    _ endpoints: [String: DockerContainer.Endpoint], joining networkID: String = ""
  ) async throws -> [DockerNetworking.Network] {
    var described: [DockerNetworking.Network] = []
    for (name, endpoint) in endpoints.sorted(by: { $0.key < $1.key })
    where name != DockerProxyEndpointOptions.network {
      var id: String = endpoint.NetworkID ?? ""
      if id.isEmpty, networkDescriptions[networkID]?.Name == name { id = networkID }
      // A starting Docker answers only after its containers have started.
      let assumed = await NetworkDescription(Id: id, Internal: networks.internals[id])
      let isAnswering: Bool = isEngineUp || id.isEmpty
      guard
        let found = isAnswering
          ? try await description(of: name, id: id) : networkDescriptions[id] ?? assumed
      else { continue }
      var network = DockerNetworking.Network(
        name, subnet: await networks.subnet(of: found.Id)?.subnet)
      network.priority = endpoint.GwPriority ?? 0
      (network.isInternal, network.hasIPv6) = (found.Internal == true, found.EnableIPv6 == true)
      if network.isInternal { network.blocksForwarding = await !forwardsFromInternalNetworks() }
      for link in endpoint.Links ?? [] {
        let parts: [Substring] = link.lowercased().split(separator: ":")
        if parts.count == 2 { network.links[String(parts[1])] = String(parts[0]) }
      }
      described.append(network)
    }
    return described
  }

  /// Intercepting names is right with every Docker, so an unknown version counts as an old one.
  private func forwardsFromInternalNetworks() async -> Bool {
    guard isEngineUp else { return false }
    do { return try await hasVersion([26, 1, 3]) } catch {
      log(error, in: "version")
      return false
    }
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
    guard let found: NetworkDescription = try await engine.fetch(network: id.isEmpty ? name : id)
    else { return nil }
    if networkDescriptions.count >= Self.cachedNetworkCountMax { networkDescriptions = [:] }
    networkDescriptions[found.Id] = found
    return found
  }
}
