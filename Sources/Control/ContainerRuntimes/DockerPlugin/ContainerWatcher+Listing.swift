// SPDX-License-Identifier: Apache-2.0

import Components
package import ContainerRuntimeAPI
import ControlPlane
import DockerClient
package import HostAPI
import Inet

// Docker's containers for the cluster's Docker socket. They come from Docker's list, which is
// complete at any moment and, unlike an inspection, does not wait for a start.
extension ContainerWatcher: ContainerSource {
  struct Listing {
    /// The latest result; nil if nobody has asked.
    var last: [ListedContainer]?
    /// The host interfaces at the time of `last`. A newer one may belong to another container.
    var interfaces: Set<String> = []
    /// When each container that is being stopped got its signal, by short ID.
    var stopping: [String: ContinuousClock.Instant] = [:]
    fileprivate var onChange: (@Sendable () -> Void)?

    mutating func noteChange() { onChange.take()?() }

    /// For when events may have been missed.
    mutating func reset() {
      stopping = [:]
      noteChange()
    }
  }

  private struct Summary: Decodable {
    struct Port: Decodable {
      let PrivatePort: UInt16
      let `Type`: String
    }

    let Id: String
    let Names: [String]?
    let Image: String?
    let Created: Int64?
    let State: String?
    /// Like `Up 2 minutes (healthy)`.
    let Status: String?
    let Labels: [String: String]?
    let Ports: [Port]?
    let HostConfig: DockerContainer.HostConfiguration?
    let NetworkSettings: DockerContainer.Settings?

    var health: ListedContainer.Health? {
      let state: Substring? = Status?.split(separator: "(").dropFirst().last?.dropLast()
      return state.flatMap {
        ListedContainer.Health(rawValue: String($0.trimmingPrefix("health: ")))
      }
    }
  }

  /// After this time, a container that has survived its stop signal is listed again.
  private static let stopTime: Duration = .seconds(60)

  package func listedContainers(
    onChange: @escaping @Sendable () -> Void
  ) async throws -> [ListedContainer] {
    listing.onChange = onChange
    let summaries: [Summary]
    // Under socket activation, a restarting Docker accepts the request but does not answer.
    if listing.last != nil, let survivors = await containersWithoutDocker() { return survivors }
    do { summaries = try await engine.fetch("/containers/json") ?? [] } catch {
      guard let survivors = await containersWithoutDocker() else { throw error }
      return survivors
    }
    let attachments = Dictionary(grouping: await control.attachmentReports(), by: \.netns)
    let macs = Set(attachments.values.joined().map(\.mac))
    var listed: [ListedContainer] = []
    for summary in summaries
    where summary.State == "running" && listing.stopping[Self.short(summary.Id)] == nil {
      // Legacy links add names like /web/db.
      let name: Substring? = summary.Names?.map { $0.dropFirst() }.first { !$0.contains("/") }
      // Docker's list omits the ports of a container that has no bridge.
      let exposed: [ListedContainer.Port] = known[Self.short(summary.Id)]?.exposedPorts ?? []
      var container = ListedContainer(
        id: summary.Id, name: String(name ?? summary.Id[...]), image: summary.Image ?? "",
        created: summary.Created ?? 0,
        ports: exposed + (summary.Ports ?? []).map { .init($0.PrivatePort, transport: $0.`Type`) })
      (container.labels, container.health) = (summary.Labels ?? [:], summary.health)
      let mode: String = summary.HostConfig?.NetworkMode ?? ""
      let owner: Summary? =
        mode.hasPrefix("container:") ? summaries.first { mode == "container:\($0.Id)" } : summary
      if let owner { container.endpoints = await endpoints(of: owner, attachments, macs: macs) }
      listed.append(container)
    }
    listing.last = listed
    listing.interfaces = Set(attachments.values.joined().map(\.hostInterface))
    return listed
  }

  /// Docker sends no events while it shuts down.
  func noteEndpointDeleted() { listing.noteChange() }

  /// Lets proxies avoid a container from its stop signal on, while it still answers.
  func unlist(stopping short: String) {
    guard listing.last != nil, listing.stopping[short] == nil else { return }
    let now: ContinuousClock.Instant = .now
    listing.stopping[short] = now
    listing.noteChange()
    Task {
      try? await Task.sleep(for: Self.stopTime)
      guard listing.stopping[short] == now else { return }
      listing.stopping[short] = nil
      listing.noteChange()
    }
  }

  /// Returns the containers that run on while Docker is stopped, as with `live-restore`; nil if
  /// Docker should have answered, or if its containers are unknown.
  private func containersWithoutDocker() async -> [ListedContainer]? {
    guard await !labels.isEngineUp else { return nil }
    let attachments: [AttachmentReport] = await control.attachmentReports()
    guard let last: [ListedContainer] = listing.last else {
      let hasContainers: Bool = attachments.contains {
        $0.isDockerEndpoint || DockerName.container(linkedBy: $0.netns) != nil
      }
      return hasContainers ? nil : []
    }
    let addresses = Set(
      attachments.filter { listing.interfaces.contains($0.hostInterface) }.flatMap(\.addresses))
    return last.filter { $0.endpoints.compactMap(\.address).contains(where: addresses.contains) }
  }

  private func endpoints(
    of summary: Summary, _ attachments: [String: [AttachmentReport]], macs: Set<MACAddress>
  ) async -> [ListedContainer.Endpoint] {
    var found: [ListedContainer.Endpoint] = []
    for (name, endpoint) in summary.NetworkSettings?.Networks ?? [:]
    where name != DockerProxyEndpointOptions.network {
      let isWeft: Bool = await networks.subnet(of: endpoint.NetworkID ?? "") != nil
      // Docker lists a container as running for a while after its interface is gone.
      if isWeft, let mac = MACAddress(endpoint.MacAddress ?? ""), !macs.contains(mac) { continue }
      found.append(.init(name, isWeft: isWeft, address: endpoint.prefix, ipv6: endpoint.ipv6))
    }
    // Docker does not know the addresses from the proxy and from `weft attach`.
    return found
      + (attachments[links.path(Self.short(summary.Id))] ?? []).flatMap {
        $0.listedEndpoints(network: DockerProxyEndpointOptions.network)
      }
  }
}

extension AttachmentReport {
  /// One endpoint for each overlay address. All but the first are named by their subnets.
  package func listedEndpoints(network: String?) -> [ListedContainer.Endpoint] {
    guard vlan == nil else { return [] }
    return addresses.enumerated().map { index, address in
      let name: String = (index == 0 ? network : nil) ?? "\(address.subnet)"
      return .init(
        name, isWeft: true, address: address, ipv6: ipv6Addresses?.dropFirst(index).first)
    }
  }
}
