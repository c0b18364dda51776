// SPDX-License-Identifier: Apache-2.0

import Components
import ControlPlane
import DNSAPI
import Inet
import Policy
import ServiceAPI

// Applies the `NetworkLabels` of Docker's containers.
extension ContainerWatcher {
  /// How long a stop waits for other hosts to learn of it, and for open requests to finish.
  private static let drainTime: Duration = .seconds(1)

  /// Stops new connections to a replica that is about to be stopped. Returns its service, if any.
  package func drain(_ name: String) async throws -> [String] {
    guard await !replicas.isEmpty, DockerName.isName(name),
      let container = try await engine.container(name), container.hasNamespace,
      let service = await replicas.drain(container.shortIdentifier)
    else { return [] }
    try? await Task.sleep(for: Self.drainTime)
    return [service]
  }

  /// Covers stops that bypass the proxy. Other signals, as for a reload, change nothing.
  func handle(signal: String, to short: String) async {
    // A container without a namespace of its own has no state, and is taken to stop on SIGTERM.
    guard signal == "9" || signal == known[short]?.stopSignal ?? "15" else { return }
    unlist(stopping: short)
    _ = await replicas.drain(short)
  }

  func applyLabels(of container: DockerContainer) async throws {
    let short: String = container.shortIdentifier
    let declaration: ContainerDeclaration? = try await labels.declaration(of: container)
    let seen = ReplicaTracker.Observation(
      declaration,
      namespaces: [container.NetworkSettings.SandboxKey, links.path(short)].compactMap(\.self),
      process: container.State.Pid,
      health: container.State.Paused == true
        ? .failing : .init(health: container.State.Health?.Status))
    let isAttached: Bool = try await replicas.record(seen, of: short)
    unattached[short] =
      isAttached || declaration?.hasLabels != true ? nil : (container.name, container.State.Pid)
    let warning: String? =
      isAttached ? container.closedPortsWarning(under: declaration?.parsed) : nil
    closedPorts[short] = warning.map { ("\(container.name): \($0)", container.State.Pid) }
    guard isAttached, let networks = container.NetworkSettings.Networks, networks.count > 1 else {
      return
    }
    let names: [(String, String)] = networks.map {
      (DockerNetworkFacts.bridge(ofNetwork: $1.NetworkID ?? ""), $0)
    }
    await control.nameBridges(Dictionary(names) { $1 })
  }

  func labelProblems() async -> [Problem] {
    var admitted: [String] = []
    for (short, state) in known where !state.imageKeys.isEmpty {
      let paths: [String] = [state.sandbox, links.path(short)].compactMap(\.self)
      let policy: String? = await control.policy(admitting: paths, onlyBy: state.imageKeys)
      if let policy { admitted.append("\(state.name ?? short) by \(policy)") }
    }
    let running = unattached.values.filter { NamespaceSymlinks.lives($0.process) }
    let closed: [String] = closedPorts.values.filter { NamespaceSymlinks.lives($0.process) }
      .map(\.warning).sorted()
    let found: [Problem] = Problem.present([
      .labelsIgnored: running.map(\.name).sorted().abridged.map {
        "Weft's labels have no effect on \($0); use a network with `driver: weft`, or label the "
          + "container whose network they share"
      },
      .admittedByImageLabel: admitted.sorted().abridged.map {
        "containers are admitted because of a label of their image: \($0); select a label that "
          + "images do not set, or use weft.allow"
      },
    ])
    return found + closed.prefix(8).coded(.publishedPortClosed)
  }
}

extension ControlPlane {
  /// Applies the labels of a starting container. An error aborts the start.
  func declare(_ declaration: ContainerDeclaration?, in namespace: String?) throws {
    guard let declaration, let namespace else { return }
    try declare(declaration, inNamespaces: [namespace])
  }

  /// Registers the aliases that the proxy has withheld from Docker's DNS.
  func register(withheld aliases: [String], of container: String, at address: IPv4Prefix) async {
    guard !aliases.isEmpty, let domain = nameService()?.domain else { return }
    for hostname in DockerContainer.qualified(aliases, in: domain) {
      // The post-start reconciliation retries and logs any failure.
      try? await addAlias(
        DNSRecordRequest(hostname: hostname, container: container, addresses: [address.address]))
      prefer(address, of: hostname)
    }
  }
}
