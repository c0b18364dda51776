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
    if signal == "9" || signal == known[short]?.stopSignal { _ = await replicas.drain(short) }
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
  }

  func labelProblems() async -> [String] {
    var admitted: [String] = []
    for (short, state) in known where !state.imageKeys.isEmpty {
      let paths: [String] = [state.sandbox, links.path(short)].compactMap(\.self)
      let policy: String? = await control.policy(admitting: paths, onlyBy: state.imageKeys)
      if let policy { admitted.append("\(state.name ?? short) by \(policy)") }
    }
    let running = unattached.values.filter { NamespaceSymlinks.lives($0.process) }
    let problems: [String?] = [
      running.map(\.name).sorted().abridged.map {
        "Weft's labels have no effect on \($0); use a network with `driver: weft`, or label the "
          + "container whose network they share"
      },
      admitted.sorted().abridged.map {
        "containers are admitted because of a label of their image: \($0); select a label that "
          + "images do not set, or use weft.allow"
      },
    ]
    return await problems.compactMap(\.self) + aliasProblems()
  }

  /// Reports services whose name Docker answers with a local container.
  private func aliasProblems() async -> [String] {
    var bypassed: [String: DockerContainer.DockerResolvedName] = [:]
    for state in known.values {
      for name in state.dockerNames where await isService(name) {
        guard let sandbox = state.sandbox,
          await control.networkStack(inNamespaces: [sandbox]) != nil
        else { continue }
        bypassed[name.text] = name
      }
    }
    guard !bypassed.isEmpty, let domain = await control.nameService()?.domain else { return [] }
    let zone: String = domain.split(separator: ".").joined(separator: ".")
    return bypassed.sorted { $0.key < $1.key }.prefix(8).map {
      "Docker resolves \($0) to local containers, which bypasses the service; connect to "
        + "\($0).\(zone), or \($1.remedy)"
    }
  }

  private func isService(_ name: DockerContainer.DockerResolvedName) async -> Bool {
    for id in ["\(name.text)@\(name.subnet)"] + (name.isComposeService ? [name.text] : []) {
      let prefix: IPv4Prefix? = try? await control.balancedService(id).service.prefix
      if let prefix, name.subnet.contains(prefix.address) { return true }
    }
    return false
  }
}

extension DockerContainer {
  /// A name that Docker's DNS answers in a network without asking Weft.
  struct DockerResolvedName {
    let text: String
    let subnet: IPv4Prefix
    let isComposeService: Bool
    /// Advice for the user on how to stop Docker from answering the name.
    let remedy: String
  }

  var dockerNames: [DockerResolvedName] {
    let composed: String? = Config.Labels?[ContainerDeclaration.composeServiceLabel]
    return (NetworkSettings.Networks ?? [:]).values.flatMap { endpoint -> [DockerResolvedName] in
      guard let address = endpoint.prefix else { return [] }
      var remedies: [String: String] = [:]
      for alias in endpoint.Aliases ?? [] {
        remedies[alias] = "recreate those containers after `eval $(weft env)`"
      }
      for alias in endpoint.Links?.compactMap({ $0.split(separator: ":").last }) ?? [] {
        remedies[String(alias)] = "remove that link of \(name)"
      }
      remedies[Config.Hostname ?? name] = "give \(name) another hostname"
      remedies[name] = "give the container \(name) another name"
      remedies[shortIdentifier] = nil
      return remedies.map {
        DockerResolvedName(
          text: $0.lowercased(), subnet: address.subnet,
          isComposeService: $0 == composed, remedy: $1)
      }
    }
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
