// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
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
    fileprivate struct Entry {
      let container: ListedContainer
      /// The host interfaces at the time of listing. A newer one may belong to another container.
      let interfaces: [String]
    }

    /// If more containers than this have changed, the whole list is read instead of each one.
    private static let changedCountMax: Int = 64

    /// Whether a list has been read.
    fileprivate(set) var isInUse: Bool = false
    // Containers are named by short ID.
    /// The containers that have got their stop signal.
    fileprivate var stopping: Set<String> = []
    var details: [String: InspectedDetails] = [:]
    /// The containers to read again; nil for all.
    fileprivate var changed: Set<String>?
    fileprivate private(set) var summaries: [String: Summary] = [:]
    /// The containers that use another container's network namespace, by that container.
    fileprivate private(set) var sharers: [String: Set<String>] = [:]
    private var containersByEndpoint: [String: String] = [:]
    fileprivate var entries: [String: Entry] = [:]
    private var age: Duration = .zero
    fileprivate var onChange: (@Sendable () -> Void)?

    /// Has everything read every 5 minutes, because Docker has no event for a lost interface.
    mutating func age(by time: Duration) {
      age += time
      guard age >= .seconds(300) else { return }
      (age, changed) = (.zero, nil)
      onChange.take()?()
    }

    mutating func noteChange(of short: String, isStopping: Bool) {
      if isStopping { stopping.insert(short) } else { stopping.remove(short) }
      noteChange(of: short)
    }

    private mutating func noteChange(of short: String) {
      changed?.insert(short)
      if changed?.count ?? 0 > Self.changedCountMax { changed = nil }
      onChange.take()?()
    }

    fileprivate mutating func noteDeletion(ofEndpoint id: String) {
      if let short = containersByEndpoint[id] { noteChange(of: short) }
    }

    /// For when events may have been missed.
    mutating func reset() {
      (stopping, changed) = ([], nil)
      onChange.take()?()
    }

    fileprivate mutating func setSummary(_ new: Summary?, of short: String) {
      for id in summaries[short]?.endpoints.compactMap(\.EndpointID) ?? [] {
        containersByEndpoint[id] = nil
      }
      if let owner = summaries[short]?.namespaceOwner {
        sharers[owner]?.remove(short)
        if sharers[owner]?.isEmpty == true { sharers[owner] = nil }
      }
      summaries[short] = new
      for id in new?.endpoints.compactMap(\.EndpointID) ?? [] { containersByEndpoint[id] = short }
      if let owner = new?.namespaceOwner { sharers[owner, default: []].insert(short) }
    }
  }

  fileprivate struct Summary: Decodable {
    struct Port: Decodable {
      let PrivatePort: UInt16
      let `Type`: String
    }

    let Id: String
    let Names: [String]?
    let Image: String?
    let ImageID: String?
    let Created: Int64?
    let State: String?
    /// Like `Up 2 minutes (healthy)`.
    let Status: String?
    let Labels: [String: String]?
    let Ports: [Port]?
    let HostConfig: DockerContainer.HostConfiguration?
    let NetworkSettings: DockerContainer.Settings?

    var endpoints: [DockerContainer.Endpoint] { Array((NetworkSettings?.Networks ?? [:]).values) }

    /// The short ID of the container whose network this one shares (`--network container:ID`).
    var namespaceOwner: String? {
      guard let mode = HostConfig?.NetworkMode, mode.hasPrefix("container:") else { return nil }
      return DockerName.short(String(mode.trimmingPrefix("container:")))
    }

    var health: ListedContainer.Health? {
      let state: Substring? = Status?.split(separator: "(").dropFirst().last?.dropLast()
      return state.flatMap {
        ListedContainer.Health(rawValue: String($0.trimmingPrefix("health: ")))
      }
    }
  }

  package func takeChanges(
    onChange: @escaping @Sendable () -> Void
  ) async throws -> ContainerChanges {
    listing.onChange = onChange
    // Under socket activation, a restarting Docker accepts the request but does not answer.
    if listing.isInUse, let survivors = await containersWithoutDocker() { return survivors }
    let isWhole: Bool = listing.changed == nil
    let read: Set<String>
    do { read = try await readSummaries() } catch {
      listing.changed = nil
      guard let survivors = await containersWithoutDocker() else { throw error }
      return survivors
    }
    listing.isInUse = true
    var changes: [String: ListedContainer?] = [:]
    for short in read.union(read.flatMap { listing.sharers[$0] ?? [] }) {
      let new: Listing.Entry? = await entry(of: short)
      if let id = (new ?? listing.entries[short])?.container.id {
        changes.updateValue(new?.container, forKey: id)
      }
      listing.entries[short] = new
    }
    return isWhole ? .replaced(listing.entries.values.map(\.container)) : .updated(changes)
  }

  /// Asks Docker for the changed containers, and returns their short IDs.
  private func readSummaries() async throws -> Set<String> {
    let wanted: Set<String>? = listing.changed
    guard wanted?.isEmpty != true else { return [] }
    listing.changed = []
    var path: String = "/containers/json"
    if let wanted {
      let filters: Data = try JSONCoding.compact(["id": wanted.sorted()])
      path += "?filters=" + FormParameters.encoded(String(decoding: filters, as: UTF8.self))
    }
    let summaries: [Summary] = try await engine.fetch(path) ?? []
    let found = Dictionary(summaries.map { (DockerName.short($0.Id), $0) }) { $1 }
    let read: Set<String> = wanted ?? Set(found.keys).union(listing.summaries.keys)
    for short in read { listing.setSummary(found[short], of: short) }
    return read
  }

  private func entry(of short: String) async -> Listing.Entry? {
    guard let summary = listing.summaries[short], summary.State == "running",
      !listing.stopping.contains(short)
    else { return nil }
    // Legacy links add names like /web/db.
    let name: Substring? = summary.Names?.map { $0.dropFirst() }.first { !$0.contains("/") }
    // Docker's list omits the ports of a container that has no bridge.
    let exposed: [ListedContainer.Port] = listing.details[short]?.exposedPorts ?? []
    var container = ListedContainer(
      id: summary.Id, name: String(name ?? summary.Id[...]), image: summary.Image ?? "",
      created: summary.Created ?? 0,
      ports: exposed + (summary.Ports ?? []).map { .init($0.PrivatePort, transport: $0.`Type`) })
    (container.labels, container.health) = (summary.Labels ?? [:], summary.health)
    container.imageID = summary.ImageID
    var attachments: [AttachmentReport] = []
    if let owner: Summary = listing.summaries[summary.namespaceOwner ?? short] {
      attachments = await control.attachmentReports(
        in: reconciler.links.path(DockerName.short(owner.Id)),
        orWith: owner.endpoints.compactMap { MACAddress($0.MacAddress ?? "") })
      container.endpoints = await endpoints(of: owner, attachments)
    }
    listing.details[short]?.add(to: &container)
    return Listing.Entry(container: container, interfaces: attachments.map(\.hostInterface))
  }

  /// Docker sends no events while it shuts down.
  func noteDeletion(of endpoint: DockerPluginRequest.Endpoint) {
    listing.noteDeletion(ofEndpoint: endpoint.EndpointID)
  }

  /// Returns the containers that run on while Docker is stopped, as with `live-restore`; nil if
  /// Docker should have answered, or if its containers are unknown.
  private func containersWithoutDocker() async -> ContainerChanges? {
    guard !isEngineUp else { return nil }
    listing.changed = nil
    let attachments: [AttachmentReport] = await control.attachmentReports()
    guard listing.isInUse else {
      let hasContainers: Bool = attachments.contains {
        $0.isDockerEndpoint
      }
      return hasContainers ? nil : .replaced([])
    }
    let interfaces = Set(listing.entries.values.flatMap(\.interfaces))
    let addresses = Set(
      attachments.filter { interfaces.contains($0.hostInterface) }.flatMap(\.addresses))
    return .replaced(
      listing.entries.values.map(\.container).filter {
        $0.endpoints.compactMap(\.address).contains(where: addresses.contains)
      })
  }

  private func endpoints(
    of summary: Summary, _ attachments: [AttachmentReport]
  ) async -> [ListedContainer.Endpoint] {
    let macs: [MACAddress] = attachments.map(\.mac)
    var found: [ListedContainer.Endpoint] = []
    for (name, endpoint) in summary.NetworkSettings?.Networks ?? [:]
    where name != DockerProxyEndpointOptions.network {
      let isWeft: Bool = await networks.subnet(of: endpoint.NetworkID ?? "") != nil
      // Docker lists a container as running for a while after its interface is gone.
      if isWeft, let mac = MACAddress(endpoint.MacAddress ?? ""), !macs.contains(mac) { continue }
      var listed = ListedContainer.Endpoint(
        name, isWeft: isWeft, address: endpoint.prefix, ipv6: endpoint.ipv6)
      let network: NetworkDescription? = networkDescriptions[endpoint.NetworkID ?? ""]
      (listed.mac, listed.isInternal) = (MACAddress(endpoint.MacAddress ?? ""), network?.Internal)
      if !isWeft { listed.driver = name == "host" ? name : network?.Driver }
      found.append(listed)
    }
    // Docker does not know the addresses from the proxy and from `weft attach`.
    return found
      + attachments.filter { $0.netns == reconciler.links.path(DockerName.short(summary.Id)) }
      .flatMap {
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
      var listed = ListedContainer.Endpoint(
        name, isWeft: true, address: address, ipv6: ipv6Addresses?.dropFirst(index).first)
      listed.mac = mac
      return listed
    }
  }
}
