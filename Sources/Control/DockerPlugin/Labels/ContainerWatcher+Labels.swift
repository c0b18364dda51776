// SPDX-License-Identifier: Apache-2.0

package import ControlAPI
import ControlPlane
import HostNetwork
import Inet
import Policy
import Reports

// Applies the `NetworkLabels` of Docker's containers.
extension ContainerWatcher {
  /// How long a stop waits for other hosts to learn of it, and for open requests to finish.
  private static let drainTime: Duration = .seconds(1)

  /// Stops new connections to a replica that is about to be stopped. Returns its service, if any.
  package func drain(_ name: String) async throws(ServiceError) -> [String] {
    guard await !replicas.isEmpty, DockerName.isName(name),
      let container = try await engine.container(name), container.hasNamespace,
      let service = await replicas.drain(container.shortIdentifier)
    else { return [] }
    try? await Task.sleep(for: Self.drainTime)
    return [service]
  }

  /// Covers stops that bypass the proxy. Other signals, as for a reload, change nothing.
  func handle(signal: String, to short: String) async {
    if signal == "9" || signal == known[short]?.stopSignal { _ = await replicas.drain(short) }
  }

  func applyLabels(of container: DockerContainer) async throws(ServiceError) {
    let short: String = container.shortIdentifier
    let declaration: ContainerDeclaration? = try await labels.declaration(of: container)
    let seen = ReplicaTracker.Observation(
      declaration,
      namespaces: [container.NetworkSettings.SandboxKey, links.path(short)].compactMap(\.self),
      process: container.State.Pid,
      health: container.State.Paused == true
        ? .failing : .init(health: container.State.Health?.Status))
    let isAttached: Bool
    do { isAttached = try await replicas.record(seen, of: short) } catch {
      throw error.serviceError
    }
    unattached[short] =
      isAttached || declaration?.hasLabels != true ? nil : (container.name, container.State.Pid)
  }

  func labelProblems() async -> [String] {
    var admitted: [String] = []
    for (short, state) in known where !state.imageKeys.isEmpty {
      let paths: [String] = [state.sandbox, links.path(short)].compactMap(\.self)
      let policy: String? = await service.control.policy(admitting: paths, onlyBy: state.imageKeys)
      if let policy { admitted.append("\(state.name ?? short) by \(policy)") }
    }
    let running = unattached.values.filter { NamespaceSymlinks.lives($0.process) }
    let problems: [String?] = [
      running.map(\.name).sorted().abridged.map {
        "Weft's labels have no effect on \($0); use a network with `driver: weft`"
      },
      admitted.sorted().abridged.map {
        "containers are admitted because of a label of their image: \($0); select a label that "
          + "images do not set, or use weft.allow"
      },
    ]
    return await problems.compactMap(\.self) + aliasProblems()
  }

  /// Reports created services whose name Docker answers with a local container.
  private func aliasProblems() async -> [String] {
    var bypassed: Set<String> = []
    for state in known.values {
      guard let alias = state.composeAlias, let sandbox = state.sandbox,
        let prefix = try? await service.control.balancedService(alias.name).service.prefix,
        alias.subnets.contains(where: { $0.contains(prefix.address) }),
        await service.control.networkStack(inNamespaces: [sandbox]) != nil
      else { continue }
      bypassed.insert(alias.name)
    }
    guard !bypassed.isEmpty, let domain = await service.nameService()?.domain else { return [] }
    let zone: String = domain.split(separator: ".").joined(separator: ".")
    return bypassed.sorted().prefix(8).map {
      "Docker resolves \($0) to local containers, which bypasses the service; connect to "
        + "\($0).\(zone), or recreate those containers after `eval $(weft env)`"
    }
  }
}

extension DockerContainer {
  /// The name of a Compose service, and the subnets in which Docker's DNS answers that name.
  struct ComposeAlias {
    let name: String
    let subnets: [IPv4Prefix]
  }

  var composeAlias: ComposeAlias? {
    guard let name = Config.Labels?[ContainerDeclaration.composeServiceLabel] else { return nil }
    let subnets: [IPv4Prefix] = (NetworkSettings.Networks ?? [:]).values
      .filter { $0.Aliases?.contains(name) == true }
      .compactMap { IPv4Prefix("\($0.IPAddress ?? "")/\($0.IPPrefixLen ?? 0)") }
    return subnets.isEmpty ? nil : ComposeAlias(name: name.lowercased(), subnets: subnets)
  }
}

extension DockerPluginBackend {
  /// Applies the labels of a starting container. An error aborts the start.
  func declare(
    _ declaration: ContainerDeclaration?, in namespace: String?
  ) async throws(ServiceError) {
    guard let declaration, let namespace else { return }
    do { try await control.declare(declaration, inNamespaces: [namespace]) } catch {
      throw error.serviceError
    }
  }

  /// Registers the aliases that the proxy has withheld from Docker's DNS.
  func register(withheld aliases: [String], of container: String, at address: IPv4Prefix) async {
    guard !aliases.isEmpty, let domain = await nameService()?.domain else { return }
    for hostname in DockerContainer.qualified(aliases, in: domain) {
      // The post-start reconciliation retries and logs any failure.
      try? await addAlias(
        DNSRecordRequest(hostname: hostname, container: container, addresses: [address.address]))
      await control.prefer(address, of: hostname)
    }
  }
}
