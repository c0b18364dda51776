// SPDX-License-Identifier: Apache-2.0

import Components
import ContainerComponents
import ContainerRuntimeAPI
import DockerClient
import DockerProxy
import FoundationEssentials
import Inet
import Logging

// The proxy's network, for which Docker calls the network driver at each start of a container.
extension ContainerWatcher {
  private static let moveCheckInterval: Duration = .milliseconds(2)
  private static let moveCheckCountMax: Int = 15_000

  /// Handles `CreateEndpoint`. Returns nil if the endpoint was not created by the proxy.
  func prepare(
    endpoint request: DockerPluginRequest.Endpoint
  ) async throws -> DockerPluginResponse.Endpoint? {
    let given: [String: String] = request.Options?.compactMapValues(\.string) ?? [:]
    guard let options = DockerProxyEndpointOptions(options: given) else { return nil }
    let new = ProxyEndpoint(
      try request.endpoint(), options, name: files.container(options.container)?.name,
      servers: request.dnsServers)
    let prepared: ProxyEndpoint = try await reconciler.ask { $0.prepare(new, $1) }
    // Report an address only if Docker must configure it; Docker's DNS would serve it to all its
    // containers.
    guard options.isMoved, let first = prepared.addresses.first else {
      return .init(Interface: nil)
    }
    return .init(Interface: .init(Address: "\(first)", MacAddress: nil))
  }

  /// Handles `Join`. Returns nil if the endpoint was not created by the proxy.
  func join(_ request: DockerPluginRequest.Endpoint) async throws -> DockerPluginResponse.Join? {
    let endpoint: DockerEndpoint = try request.endpoint()
    guard let arrival = await reconciler.read({ $0.arrival(at: endpoint) }),
      let sandbox = request.SandboxKey
    else { return nil }
    guard await !isCopy(request, of: arrival.options.container) else {
      // The container gets its own endpoint after the start.
      await reconciler.tell { $0.cancelArrival(at: endpoint) }
      return .init(InterfaceName: nil, StaticRoutes: [], DisableGatewayService: true)
    }
    let labels: StartingContainer.Labels = await labels(ofStarting: arrival.options.container)
    let join: ProxyJoin = try await reconciler.ask {
      $0.join(arrival, in: sandbox, labels: labels, $1)
    }
    if let edit = join.hosts { perform(edit) }
    guard let routes = join.routes else {
      return .init(InterfaceName: nil, StaticRoutes: [], DisableGatewayService: true)
    }
    if let edit = join.hosts { Task { await perform(edit, afterMoveOf: endpoint.containerEnd) } }
    return .init(
      InterfaceName: .init(SrcName: endpoint.containerEnd, DstPrefix: endpoint.interfacePrefix),
      StaticRoutes: routes.map { .init(Destination: $0) }, DisableGatewayService: true)
  }

  /// Whether the joining container has another's endpoint. Tools copy containers that have run.
  private func isCopy(_ request: DockerPluginRequest.Endpoint, of original: String) async -> Bool {
    guard isEngineUp, files.container(original)?.hasRun != false else { return false }
    do { return try await entry(of: request, known: nil)?.Id ?? original != original } catch {
      log(error, in: "join")
      return false
    }
  }

  /// Docker 26 and 27 regenerate /etc/hosts just before moving the interface, without an event.
  private func perform(_ edit: HostsEdit, afterMoveOf interface: String) async {
    for _ in 1...Self.moveCheckCountMax {
      guard FileManager.default.fileExists(atPath: "/proc/sys/net/ipv4/conf/\(interface)"),
        await RuntimePause.files(Self.moveCheckInterval).pass()
      else { break }
    }
    perform(edit)
  }

  /// Creates a pruned network again for the stopped containers that need it.
  func restoreProxyNetwork() async throws {
    let name: String = DockerProxyEndpointOptions.network
    let endpoints = try await engine.endpoints().compactMapValues { $0[name] }
    let members: [String: [String]] = Dictionary(grouping: endpoints.keys) {
      // Before its first start, a container references the network by name only.
      endpoints[$0]?.NetworkID.flatMap { $0.isEmpty ? nil : $0 } ?? name
    }
    let proxyNetwork = ProxyNetwork(engine, driver: reconciler.driver)
    for (network, containers) in members where try await !engine.hasNetwork(network) {
      do {
        try await onThread { () throws(DockerError) in try proxyNetwork.restore(for: containers) }
      } catch {
        logger.warning("network", metadata: ["network": "\(name)", "problem": "\(error.message)"])
      }
    }
  }
}
