// SPDX-License-Identifier: Apache-2.0

import Policy
import Inet
import Components
import APICore
import IPAMComponents
import ControlPlane
import FoundationEssentials

extension ContainerWatcher {
  /// Finds the container of a joining endpoint. Throws for a clone with another container's mark.
  func identify(
    joining request: DockerPluginRequest.Endpoint
  ) async throws -> DockerLabelReader.StartingContainer {
    var found: DockerLabelReader.StartingContainer = await labels.container(joining: request)
    guard let address = await networks.address(of: request)?.address else { return found }
    let entry: AddressHistory.Entry? = await control.historyEntry(at: address)
    if found.identifier == nil {
      // While Docker itself starts, its API does not answer, but the address identifies the
      // container.
      guard await !labels.isEngineUp, let owner = entry?.container, owner.recognition != nil else {
        return found
      }
      found.stored = await directories(of: nil).first { $0.suffix(64).hasPrefix(owner.id) }.flatMap(
        DockerContainer.init(directory:))
      (found.identifier, found.endpoints) = (
        found.stored?.Id, found.stored?.NetworkSettings.Networks ?? [:]
      )
      found.network = found.endpoints.first { $1.NetworkID == request.NetworkID }?.key
      return found
    }
    found.stored = await directories(of: found.identifier).first.flatMap(
      DockerContainer.init(directory:))
    if let stored = found.stored, found.endpoint?.value.recognition == .mark,
      let owner = entry?.container,
      owner.id != stored.shortIdentifier, !owner.hostnames.isEmpty,
      entry?.isMeant(forName: DockerName.permanent(stored.name)) == false
    {
      Task { await reconcile(at: stored.shortIdentifier) }
      throw ServiceError(
        .conflict,
        "\(address) belongs to the stopped container \(owner.name); start \(stored.name) again, "
          + "and it gets an address of its own")
    }
    return found
  }

  /// Registers a joined container's names, which thus reach other hosts ahead of its first packet.
  func announce(
    _ container: DockerLabelReader.StartingContainer, joining request: DockerPluginRequest.Endpoint
  ) async {
    guard let stored = container.stored, let endpoint = container.endpoint,
      let prefix = await networks.address(of: request)
    else { return }
    if let domain = await control.nameService()?.domain {
      let memberName: String? = await control.memberName(of: DockerName.permanent(stored.name))
      await control.registerEarly(
        stored.names(on: endpoint, in: domain, memberName: memberName), of: stored.Id,
        at: prefix.address)
    }
    // A short-lived container may be gone before it can be inspected.
    guard endpoint.value.recognition == .mark,
      await control.historyEntry(at: prefix.address)?.container?.id != stored.shortIdentifier
    else { return }
    await control.assign(
      stored.address(prefix, recognition: .mark, service: container.declaration?.service))
  }

  /// Keeps Docker from starting a joining container before its DNS queries are redirected.
  ///
  /// While Docker itself starts, its API does not answer and `identifier` is nil.
  func holdStart(of identifier: String?, in namespace: String?) async {
    guard let namespace, await control.awaitsDNSRedirect(inNamespace: namespace) else {
      return
    }
    await resolver.readSettings()
    let found: [String] = await directories(of: identifier)
    // The error for a missing directory is logged.
    let expected: String = "\(await resolver.dataRoot)/containers/\(identifier ?? "")"
    await control.holdStart(ofContainerIn: found.isEmpty ? [expected] : found)
  }

  /// Returns the directory with a container's files or, for nil, those of all containers.
  func directories(of identifier: String?) async -> [String] {
    let root: String = await resolver.dataRoot
    // With userns-remap, Docker uses a subdirectory called UID.GID.
    let remapped: [String] = Self.paths(in: root) { $0.allSatisfy { $0.isNumber || $0 == "." } }
    return ([root] + remapped).flatMap { base in
      guard let identifier else { return Self.paths(in: "\(base)/containers") { _ in true } }
      return ["\(base)/containers/\(identifier)"].filter {
        FileManager.default.fileExists(atPath: $0)
      }
    }
  }

  private static func paths(in directory: String, named isWanted: (String) -> Bool) -> [String] {
    let names: [String] = (try? FileManager.default.contentsOfDirectory(atPath: directory)) ?? []
    return names.filter(isWanted).map { "\(directory)/\($0)" }
  }
}

extension DockerLabelReader.StartingContainer {
  /// The stored settings of the joining endpoint, which lack one that a running container is
  /// adding.
  fileprivate var endpoint: (key: String, value: DockerContainer.Endpoint)? {
    let all: [String: DockerContainer.Endpoint] = stored?.NetworkSettings.Networks ?? [:]
    // Before the first start, a network may be listed by its ID.
    return all.first { $0.key == network }
      ?? (all.count == 1 && stored?.State.Pid == 0 ? all.first : nil)
  }
}
