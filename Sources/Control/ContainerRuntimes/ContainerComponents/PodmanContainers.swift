// SPDX-License-Identifier: Apache-2.0

package import APICore
internal import Components
package import ContainerRuntimeAPI
internal import HostAPI
internal import Inet
internal import Logging
internal import Policy

/// The part of the reconciler that follows podman, whose plugins name and attach a container
/// themselves.
package final class PodmanContainers {
  private let host: any ContainerHost
  private let replicas: ReplicaTracker
  /// The running replicas, by full container ID.
  private var followed: StoredRecords<PodmanLabelsRequest>
  /// The error of each database whose last reading failed, by path.
  private var readErrors: [String: String] = [:]
  /// The containers whose database was not found, by namespace path.
  private var unread: [String: PodmanLabelsRequest] = [:]
  /// Warnings of published ports that `weft.allow` closes, by namespace path.
  private var closedPorts: [String: String] = [:]

  init(_ host: any ContainerHost, _ replicas: ReplicaTracker, saved: SavedContainers) {
    (self.host, self.replicas) = (host, replicas)
    followed = StoredRecords(all: saved.podmanReplicas, kind: .podmanReplica, host: host)
  }

  /// The replicas whose state the adapter is to report, by full container ID.
  package var runningReplicas: [String: PodmanLabelsRequest] { followed.all }

  /// The databases of the containers that have addresses.
  package var databases: Set<String> { Set(host.history.containers.compactMap(\.database)) }

  package func containers(in database: String) -> Set<String> {
    Set(host.history.containers.filter { $0.database == database }.map(\.id))
  }

  /// Returns the labels that apply. Throws for invalid ones, after closing the container.
  package func apply(
    _ facts: ContainerFacts, from database: String, for request: PodmanLabelsRequest
  ) throws(ServiceError) -> [String: String] {
    let attachments: [AttachmentReport] = host.attachments(in: [request.netns])
    unread[request.netns] = nil
    for attachment in attachments { record(attachment, of: facts, from: database) }
    guard let declaration = facts.declaration else { return [:] }
    guard !attachments.isEmpty else {
      throw ControlPlaneError.notAttached(request.netns).serviceError
    }
    replicas.record(facts, in: [request.netns])
    closedPorts[request.netns] = facts.closedPortsWarning.map { "\(facts.name): \($0)" }
    if let error = declaration.error { throw ServiceError(.invalidRequest, error) }
    if declaration.service != nil { followed[request.container] = request }
    return declaration.labels ?? [:]
  }

  private func record(_ report: AttachmentReport, of facts: ContainerFacts, from database: String) {
    if facts.declaration?.service != nil, let name = host.memberName(of: facts.name) {
      do { try host.addName(name, to: report) } catch {
        host.logger.info("no name", metadata: ["container": "\(facts.id)", "reason": "\(error)"])
      }
    }
    let addresses: [ContainerAddress] = report.addresses.map {
      var address: ContainerAddress = facts.address($0, recognition: .runtime)
      (address.name, address.database) = (facts.name, database)
      address.hostnames = host.hostnames(at: $0.address)
      return address
    }
    // podman connects one network at a time, so the other networks' addresses must stay reserved.
    host.assign(addresses, to: facts.id, areAll: false)
  }

  package func update(replica facts: ContainerFacts, for request: PodmanLabelsRequest) {
    if followed[request.container] == request { replicas.record(facts, in: [request.netns]) }
  }

  package func forget(_ ids: Set<String>) {
    for id in ids.sorted() { host.assign([], to: id, areAll: true) }
  }

  package func recordMissingDatabase(of request: PodmanLabelsRequest) {
    unread[request.netns] = request
  }

  package func setReadError(_ error: String?, of database: String) { readErrors[database] = error }

  /// Drops what is known of the containers that have lost their last interface.
  package func forgetDetached() {
    unread = unread.filter { host.hasInterface(in: $0.key) }
    closedPorts = closedPorts.filter { host.hasInterface(in: $0.key) }
    for (fullID, request) in followed.all where !host.hasInterface(in: request.netns) {
      followed[fullID] = nil
      replicas.forget(DockerName.short(fullID))
    }
  }

  var problems: [Problem] {
    let unreadable: [Problem] = readErrors.sorted(by: <).map {
      "the labels of containers that join a pod have no effect until weftd can read \($0): \($1); "
        + "check that file with 'podman ps'"
    }.coded(.podmanUnreadable)
    let remedy: String =
      unread.values.compactMap(\.database).min().map { "let weftd read \($0)" }
      ?? "set graphroot in storage.conf and let weftd read that directory"
    let missing: [Problem] = Problem.present([
      .podmanUnreadable: unread.values.map { DockerName.short($0.container) }.sorted().abridged.map
      {
        "Weft's labels have no effect on \($0), because podman's database was not found; "
          + "\(remedy), then restart those containers"
      }
    ])
    return unreadable + missing + closedPorts.values.sorted().prefix(8).coded(.publishedPortClosed)
  }

  var isEmpty: Bool { unread.isEmpty && closedPorts.isEmpty && followed.all.isEmpty }
}
