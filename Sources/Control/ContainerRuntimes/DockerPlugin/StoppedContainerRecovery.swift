// SPDX-License-Identifier: Apache-2.0

import Components
import ContainerRuntimeAPI
import DockerClient
import DockerProxy
import Inet
import Logging

/// Preserves the static addresses and the proxy network that stopped containers need to start
/// again, and starts containers that failed while weftd was down.
actor StoppedContainerRecovery {
  private let engine: DockerClient
  private let networks: NetworkDriver
  private let staticIPs: StaticIPReservations
  private let proxyNetwork: ProxyNetwork
  private let driverName: String
  private let logger: Logger
  private var isChecking: Bool = false
  private var isCheckDue: Bool = false

  /// `name` is the driver's name in Docker.
  init(
    _ engine: DockerClient, _ driver: DockerPluginDispatcher, called name: String,
    logger: Logger
  ) {
    self.engine = engine
    self.logger = logger
    driverName = name
    networks = driver.networks
    staticIPs = driver.fixed
    proxyNetwork = ProxyNetwork(engine, driver: name)
  }

  /// Reconciles against Docker's container list. Concurrent calls coalesce into one extra pass.
  func reconcile() async {
    isCheckDue = true
    guard !isChecking else { return }
    isChecking = true
    defer { isChecking = false }
    while isCheckDue {
      isCheckDue = false
      let generation: Int = await staticIPs.generation
      guard let all = try? await engine.endpoints() else { continue }
      await holdAddresses(of: all.values.flatMap(\.values), listedAt: generation)
      await reconnect(all.compactMapValues { $0[DockerProxyEndpointOptions.network] })
    }
  }

  /// Starts containers whose restart failed because the driver was missing. Docker does not retry
  /// them.
  func startFailed() async {
    let signs: [String] = ["plugin \"\(driverName)\" not found", "/\(driverName).sock"]
    for identifier in (try? await engine.failed()) ?? [] {
      guard let container = try? await engine.container(identifier),
        ["always", "unless-stopped"].contains(container.HostConfig.RestartPolicy?.Name),
        let error = container.State.Error, signs.contains(where: { error.contains($0) })
      else { continue }
      let metadata: Logger.Metadata = ["container": "\(container.shortIdentifier)"]
      do {
        try await engine.start(identifier)
        logger.notice("started for Docker", metadata: metadata)
      } catch {
        logger.warning(
          "container",
          metadata: metadata.merging(["problem": "\(ServiceError.text(of: error))"]) { $1 })
      }
    }
  }

  private func holdAddresses(of endpoints: [DockerContainer.Endpoint], listedAt: Int) async {
    var (wanted, starting): (Set<IPv4Prefix>, Set<IPv4Address>) = ([], [])
    for endpoint in endpoints {
      guard let address = endpoint.requestedAddress else { continue }
      if let subnet = await networks.subnet(of: endpoint.NetworkID ?? "") {
        wanted.insert(IPv4Prefix(address, clamping: subnet.length))
      } else if endpoint.NetworkID?.isEmpty != false {
        starting.insert(address)
      }
    }
    if await !staticIPs.hold(wanted, starting: starting, listedAt: listedAt) { isCheckDue = true }
  }

  private func reconnect(_ endpoints: [String: DockerContainer.Endpoint]) async {
    let members: [String: [String]] = Dictionary(grouping: endpoints.keys) {
      // Before its first start, a container references the network by name only.
      endpoints[$0]?.NetworkID.flatMap { $0.isEmpty ? nil : $0 }
        ?? DockerProxyEndpointOptions.network
    }
    for (network, containers) in members where (try? await engine.hasNetwork(network)) == false {
      do {
        try await onThread { [proxyNetwork] () throws(DockerError) in
          try proxyNetwork.restore(for: containers)
        }
      } catch {
        logger.warning(
          "network",
          metadata: [
            "network": "\(DockerProxyEndpointOptions.network)", "problem": "\(error.message)",
          ])
      }
    }
  }
}
