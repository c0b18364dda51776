// SPDX-License-Identifier: Apache-2.0

package import ControlAPI
import ControlPlane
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

  var labelProblems: [String] {
    let names: [String] = unattached.values.filter { NamespaceSymlinks.lives($0.process) }.map(
      \.name)
    guard let list = names.sorted().abridged else { return [] }
    return ["Weft's labels have no effect on \(list); use a network with `driver: weft`"]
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
  func register(withheld aliases: [String], of container: String, at address: IPv4Address) async {
    guard !aliases.isEmpty, let domain = await nameService()?.domain else { return }
    for hostname in DockerContainer.qualified(aliases, in: domain) {
      // The post-start reconciliation retries and logs any failure.
      try? await addAlias(
        DNSRecordRequest(hostname: hostname, container: container, addresses: [address]))
      await control.prefer(address, of: hostname)
    }
  }
}
