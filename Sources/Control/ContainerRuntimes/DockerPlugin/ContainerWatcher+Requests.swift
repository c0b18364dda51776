// SPDX-License-Identifier: Apache-2.0

package import APICore
import ContainerComponents
import ContainerRuntimeAPI
import ControlPlane
package import DNSAPI
import DockerClient
package import HostAPI
import Inet

// The requests of weftd's API that concern Docker's containers.
extension ContainerWatcher: ContainerRuntime {
  package static let routes: [APIRoute<ContainerWatcher>] = [
    .on(API.attachDocker) { try await $0.attach($1) },
    .on(API.detachDocker) { try await $0.detach($1) },
    .on(API.drainDocker) { try await $0.prepareStop(of: $1) },
    .on(API.reserveDockerAddress) { try await $0.reserve($1) },
  ]

  private func attach(_ request: DockerAttachRequest) async throws -> AttachmentReport {
    if let pid = request.pid {
      let labels: StartingContainer.Labels = await labels(ofStarting: request.container)
      return try await reconciler.ask { $0.attach(request, starting: pid, labels: labels, $1) }
    }
    let facts: ContainerFacts = try await running(request.container)
    try await control.checkNames(request.names ?? [])
    var (report, edit): (AttachmentReport, HostsEdit?) = try await reconciler.ask {
      $0.attach(request, to: facts, $1)
    }
    if let edit { perform(edit) }
    try await control.saveContainers()
    report.pid = facts.process
    return report
  }

  private func detach(_ request: DockerAttachRequest) async throws -> [AttachmentReport] {
    let facts: ContainerFacts = try await running(request.container)
    let taken: [AttachmentReport] = try await reconciler.ask { $0.detach(request, from: facts, $1) }
    try await control.saveContainers()
    return taken
  }

  private func running(_ name: String) async throws -> ContainerFacts {
    guard let container = try await engine.container(name) else {
      throw ServiceError(
        .notFound,
        "Docker has no container \(name); `docker ps` lists them, and --netns names a namespace")
    }
    guard container.hasNamespace else {
      throw ServiceError(
        .conflict,
        "\(name) is not running, or has no network namespace of its own; start it without "
          + "--network host")
    }
    return try await facts(of: container)
  }

  private func prepareStop(of name: String) async throws -> [String] {
    guard await reconciler.read({ $0.followsStops }), DockerName.isName(name),
      let id = try await engine.container(name)?.shortIdentifier
    else { return [] }
    return try await reconciler.ask { $0.prepareStop(of: id, $1) }
  }

  private func reserve(_ request: AddressReservationRequest) async throws -> [IPv4Address] {
    guard let pool = try await pool(of: request.network, id: ""), pool.acceptsMarks else {
      return []
    }
    return [try await reconciler.ask { $0.addresses.reserve(request, in: pool, $1) }]
  }

  /// Fills in the full ID and addresses if the request names an attached Docker container.
  package func resolved(_ request: DNSRecordRequest) async -> DNSRecordRequest {
    guard let name = request.container, DockerName.isName(name),
      // Without Docker, the name can only be that of a namespace.
      let container = try? await engine.container(name)
    else { return request }
    let facts = ContainerFacts(container, domain: nil)
    let held: [IPv4Address] = await reconciler.read { $0.overlayAddresses(of: facts) }
    guard !held.isEmpty else { return request }
    return DNSRecordRequest(
      hostname: request.hostname, container: container.Id,
      addresses: request.addresses.isEmpty ? held : request.addresses)
  }

  package func identified(_ attachments: [AttachmentReport]) async -> [AttachmentReport] {
    await reconciler.read { $0.identified(attachments) }
  }

  /// Returns the problems with Docker's networks and daemon.json.
  package func problems() async -> [Problem] {
    await networks.problems + unnamedNetworkProblems() + resolverProblems()
  }

  private func resolverProblems() async -> [Problem] {
    guard let first = await reconciler.read({ $0.containerNeedingDefaultResolver }),
      let exposed = await control.nameService()?.addresses
    else { return [] }
    do { _ = try JSONValue(file: files.settingsPath) } catch {
      return [Problem(.dockerSettingsUnreadable, "\(error)")]
    }
    await readSettings()
    let ours: [IPv4Address] = [OverlayDNS.resolverAddress] + exposed.map(\.address)
    guard !files.servers.compactMap(\.ipv4).contains(where: ours.contains) else { return [] }
    return [
      Problem(
        .dockerResolverMissing,
        "Docker does not ask weftd for the names of other hosts' containers, as for \(first);"
          + " create containers after `eval $(weft env)` (with compose: up --force-recreate), or"
          + " run `weft env --install` and restart Docker")
    ]
  }
}
