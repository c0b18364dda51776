// SPDX-License-Identifier: Apache-2.0

internal import APICore
package import Components
package import ContainerRuntimeAPI
package import DNSAPI
package import HostAPI
package import Inet
package import Policy

/// What can be learnt of a container while it starts, when Docker blocks its inspection.
package struct StartingContainer: Sendable {
  package enum Labels: Sendable {
    case read(ContainerDeclaration?)
    /// Docker has not answered.
    case unknown
  }

  /// Nil if unknown or if the endpoint has no container, as in a build step.
  package var fullID: String?
  package var labels: Labels
  /// From Docker's files, if they were found.
  package var facts: ContainerFacts?
  /// The stored settings of the joining endpoint, which a running container lacks.
  package var endpoint: ContainerFacts.Endpoint?
  package var networking: DockerNetworking?
  package var withheldAliases: [String] = []

  package init(fullID: String? = nil, labels: Labels) {
    (self.fullID, self.labels) = (fullID, labels)
  }
}

// Sets a container up before its process runs.
extension DockerContainers {
  /// Returns the short ID of the container that is known to start with this address.
  package func container(startingWith address: IPv4Address) -> String? {
    host.history.entries[address]?.container.flatMap { $0.recognition == nil ? nil : $0.id }
  }

  package func declaration(of id: String) -> ContainerDeclaration? { declarations[id] }

  /// Creates the interface on one of Weft's networks, under the container's policy. The names thus
  /// reach other hosts ahead of the first packet, and the first query is answered rightly.
  package func join(
    _ endpoint: DockerEndpoint, _ request: AttachRequest, mtu: Int?, as container: StartingContainer
  ) throws {
    guard let sandbox = request.netns, let prefix = request.addresses.first?.certain else {
      throw ServiceError(.invalidRequest, "the endpoint has no sandbox or no address")
    }
    try addresses.checkJoin(of: container.fullID, with: prefix.address)
    var applicant: Applicant?
    if let facts = container.facts, let own = container.endpoint, let pool = own.pool {
      applicant = Applicant(facts, own.wish, in: pool)
    }
    if let applicant { try recorder.check(applicant, mayUse: prefix.address) }
    try host.join(endpoint, request, mtu: mtu)
    let declaration: ContainerDeclaration? = declaration(ofJoining: container)
    if let declaration { host.declare(declaration, in: [sandbox]) }
    guard let fullID = container.fullID else { return }
    let id: String = DockerName.short(fullID)
    inspections.discardRunning(of: id)
    names.add(withheld: container.withheldAliases, of: fullID, at: prefix)
    if var facts = container.facts, let own = container.endpoint {
      names.add(names.all(own.hostnames, of: facts), of: fullID, at: [prefix])
      facts.declaration = declaration
      // A short-lived container may be gone before it can be inspected.
      if let applicant, applicant.isMarked(in: host.history) {
        host.record(prefix.address, for: applicant, of: facts, isUsed: true)
      }
    }
    guard var networking = container.networking else { return }
    networking.names = localNames(of: container, in: sandbox)
    host.setNetworking(networking, of: id, in: [sandbox, linked.path(id)])
    inspectUnlessNotified(id)
  }

  /// Returns the names that Docker resolves in the networks that the container has joined so far.
  ///
  /// Neighbours have an nftables rule for each name that Docker's DNS server cannot resolve
  /// (`InterceptedNames`). Without this list, each start would add such rules to every neighbour,
  /// and remove them again once the container has been inspected.
  private func localNames(
    of container: StartingContainer, in sandbox: String
  ) -> [String: Set<String>] {
    guard let facts: ContainerFacts = container.facts else { return [:] }
    guard facts.process == 0 else { return facts.networking.names }
    let attached: [IPv4Address] = host.attachments(in: [sandbox]).flatMap(\.addresses)
      .map(\.address)
    let joined: [DockerNetworking.Network] = (container.networking?.networks ?? []).filter {
      $0.subnet.map { attached.contains(where: $0.contains) } == true
    }
    return facts.networking.names.filter { network, _ in
      network == container.endpoint?.network || joined.contains { $0.name == network }
    }
  }

  private func declaration(ofJoining container: StartingContainer) -> ContainerDeclaration? {
    guard case .read(let declaration) = container.labels else {
      // The endpoint may belong to any restricted container.
      let isNew: Bool = isConnected && container.fullID != nil
      return isNew || declarations.all.values.contains(where: \.hasPolicy) ? .unknown : nil
    }
    if let fullID = container.fullID { remember(declaration, of: DockerName.short(fullID)) }
    return declaration
  }

  /// While Docker itself starts, a container without a record has no labels.
  private func declaration(
    ofLinked id: String, _ labels: StartingContainer.Labels
  ) -> ContainerDeclaration? {
    guard case .read(let declaration) = labels else {
      return declarations[id] ?? (isConnected ? .unknown : nil)
    }
    remember(declaration, of: id)
    return declaration
  }

  // MARK: The proxy's network

  /// Replies once the endpoint has its addresses.
  package func prepare(_ arrival: ProxyEndpoint, _ reply: @escaping Reply<ProxyEndpoint>) {
    linked.prepare(arrival, name: name(of: arrival), reply)
  }

  /// Nil unless the endpoint is on the proxy's network and has yet to join.
  package func arrival(at endpoint: DockerEndpoint) -> ProxyEndpoint? { linked.arrivals[endpoint] }

  /// Call if an endpoint is deleted before it joins, or turns out to be a copy of another.
  package func cancelArrival(at endpoint: DockerEndpoint) {
    guard let arrival = linked.arrivals.removeValue(forKey: endpoint) else { return }
    if linked.isIdle(arrival.id) { host.release(nil, of: linked.owner(arrival.id)) }
  }

  package func join(
    _ arrival: ProxyEndpoint, in sandbox: String, labels: StartingContainer.Labels,
    _ reply: @escaping Reply<ProxyJoin>
  ) {
    let id: String = arrival.id
    linked.afterAttachment(of: id) { [unowned self] in
      linked.arrivals[arrival.endpoint] = nil
      inspections.discardRunning(of: id)
      do {
        guard let join = try linked.join(arrival, in: sandbox, declaration(ofLinked: id, labels))
        else { return reply(.success(ProxyJoin())) }
        var own: [String] = names.hostnames(of: id)
        if own.isEmpty { own = [name(of: arrival), arrival.options.hosts.hostname] }
        addEarlyNames(own, of: arrival.options.container)
        relist(id)
        reply(.success(join))
      } catch {
        reply(.failure(ServiceError(error)))
      }
    }
  }

  private func name(of arrival: ProxyEndpoint) -> String {
    arrival.name ?? known[arrival.id]?.name ?? arrival.options.name
  }

  private func addEarlyNames(_ own: [String], of fullID: String) {
    let id: String = DockerName.short(fullID)
    let all: [String] = linked.records[id]?.names ?? names.qualified(own.filter { $0 != id })
    names.add(all, of: fullID, at: linked.addresses(of: id))
  }

  // MARK: The OCI hook

  package func attach(
    _ request: DockerAttachRequest, starting process: Int32, labels: StartingContainer.Labels,
    _ reply: @escaping Reply<AttachmentReport>
  ) {
    let id: String = DockerName.short(request.container)
    linked.afterAttachment(of: id) { [unowned self] in
      inspections.discardRunning(of: id)
      // Docker may already have attached the container through the proxy's network.
      if let report = linked.attachment(of: id, inProcess: process) {
        return reply(.success(report))
      }
      let wanted: [AddressArgument] = linked.wishes(ofStarting: id, request.addresses)
      linked.attach(id, process: process, wanted) { [unowned self] result in
        guard case .success(let report) = result else { return reply(result) }
        if let own = declaration(ofLinked: id, labels) { host.declare(own, in: [report.netns]) }
        addEarlyNames(request.names ?? [], of: request.container)
        reply(result)
      }
    }
  }
}
