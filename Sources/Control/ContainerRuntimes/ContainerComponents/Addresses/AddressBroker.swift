// SPDX-License-Identifier: Apache-2.0

package import APICore
internal import Components
package import ContainerRuntimeAPI
internal import IPAMAPI
package import Inet

/// Docker's request for the address of a new endpoint.
package struct EndpointAddressRequest: Sendable {
  let pool: NetworkPool
  let owner: Owner
  package let address: IPv4Address?
  /// The container's name, which Docker gives since version 29.
  package let name: String?
  /// The containers that may be starting with this request; nil if Docker does not tell.
  package var candidates: [ContainerFacts]?

  package init(pool: NetworkPool, mac: MACAddress, address: IPv4Address?, name: String?) {
    (self.pool, owner, self.address, self.name) = (pool, .dockerEndpoint(mac), address, name)
  }
}

/// Answers the requests of the proxy and of Docker for addresses on Weft's networks.
package final class AddressBroker {
  /// An address between Docker's request and the join of its endpoint.
  private struct Grant {
    /// The container for which the address was chosen.
    var fullID: String?
    /// False if the request may have come from a running container, of which no list tells.
    var isCertain: Bool = false
    var isAsRequested: Bool = false
    /// The refusal for an endpoint without a mark, if this is not the address that it asked for.
    var conflict: ServiceError?
  }

  /// Covers the 5 s after which a restarted host allocates, or a peer gives up a reserved address.
  /// Together with a claim, it stays below Docker's timeout.
  static let reservationTimeout: Duration = .seconds(8)

  private let host: any ContainerHost
  private let agenda: Agenda
  private let inspections: InspectionQueue
  private let statics: StaticAddresses
  private var grants: [IPv4Address: Grant] = [:]

  init(
    _ host: any ContainerHost, _ agenda: Agenda, _ inspections: InspectionQueue,
    _ statics: StaticAddresses
  ) {
    (self.host, self.agenda, self.inspections, self.statics) = (host, agenda, inspections, statics)
  }

  /// Replies with the address for the mark of a new endpoint.
  package func reserve(
    _ request: AddressReservationRequest, in pool: NetworkPool,
    _ reply: @escaping Reply<IPv4Address>
  ) {
    let applicant = Applicant(
      id: DockerName.short(request.container ?? ""), name: request.name,
      wish: AddressWish(address: request.copied), pool: pool)
    inspectPredecessor(of: applicant) { [unowned self] in
      if let due = applicant.dueEntry(in: host.history)?.prefix.address {
        let isOwn: Bool = applicant.ownEntry(in: host.history) != nil
        if isOwn || request.copied != nil || host.owner(of: due) != nil {
          return reply(.success(due))
        }
      } else if let copied = request.copied, applicant.mayAwaitName(in: host.history) {
        return reply(.success(copied))
      }
      let owner: Owner = .reservation(request.name)
      host.expect(.init(owner: "\(owner)", container: request.container, name: request.name))
      agenda.order(.subnet(pool.range), for: owner, timeout: Self.reservationTimeout) {
        reply($0.map(\.address))
      }
    }
  }

  /// The event of the predecessor's renaming or removal may be late.
  private func inspectPredecessor(of applicant: Applicant, then proceed: @escaping () -> Void) {
    let entry: AddressHistory.Entry? =
      applicant.dueEntry(in: host.history)
      ?? applicant.wish.address.flatMap { host.history.entries[$0] }
    guard let id = entry?.container?.id, id != applicant.id else { return proceed() }
    inspections.request(id, then: proceed)
  }

  package func request(_ request: EndpointAddressRequest, _ reply: @escaping Reply<IPv4Address>) {
    // The allocator would take a second user of a MAC address for the first.
    let twin: IPv4Address? = host.addresses(of: request.owner).map(\.address).first {
      request.pool.subnet.contains($0) && host.isAttached($0)
    }
    if let twin {
      let message: String = "the MAC address is in use by the container at \(twin); give another"
      return reply(.failure(ServiceError(.conflict, message)))
    }
    guard let wanted = request.address else {
      if let name = request.name { expect(request, request.candidates?.first?.id, called: name) }
      return allocate(for: request, Grant(), timeout: Agenda.orderTimeout, reply)
    }
    guard let candidates = request.candidates else {
      return answerFromHistory(request, for: wanted, reply)
    }
    if candidates.count > 1, candidates.contains(where: \.hasRun) {
      return reply(.failure(Self.ambiguity(of: wanted, among: candidates.map(\.name))))
    }
    guard candidates.count == 1, let facts = candidates.first,
      let wish = facts.endpoints.map(\.wish).first(where: { $0.address == wanted })
    else { return claim(wanted, for: request, Grant(), reply) }
    let applicant = Applicant(facts, wish, in: request.pool)
    guard applicant.isMarked(in: host.history) else {
      return statics.give(request.pool.prefix(of: wanted), to: request.owner) {
        reply($0.map(\.address))
      }
    }
    inspectPredecessor(of: applicant) { [unowned self] in
      let due: IPv4Address? = applicant.dueAddress(on: host)
      expect(request, facts.id, called: facts.name)
      let finish: Reply<IPv4Address> = { [unowned self] result in
        if case .success(let given) = result {
          // A copy of a mark's address accepts another address, although it has no mark.
          if wish.mark == nil { grants[given]?.conflict = nil }
          host.record(given, for: applicant, of: facts)
        }
        reply(result)
      }
      let grant = Grant(
        fullID: facts.fullID, isCertain: request.name != nil || !facts.hasRun && due == wanted,
        conflict: Self.conflict(over: wanted, facts.name))
      guard let due else {
        return allocate(for: request, grant, timeout: Agenda.orderTimeout, finish)
      }
      claim(due, for: request, grant, finish)
    }
  }

  /// While Docker itself starts, it starts only containers that have run, and these are known.
  private func answerFromHistory(
    _ request: EndpointAddressRequest, for wanted: IPv4Address,
    _ reply: @escaping Reply<IPv4Address>
  ) {
    var rivals: [ContainerAddress] = host.history.entries(with: .mark(wanted))
      .compactMap(\.container)
    if let fixed = host.history.entries[wanted]?.container, fixed.recognition == .runtime {
      rivals.append(fixed)
    }
    rivals.removeAll { host.isAttached($0.prefix.address) }
    if let named = rivals.first(where: { $0.name == request.name }) { rivals = [named] }
    guard let only = rivals.first else { return claim(wanted, for: request, Grant(), reply) }
    // `RestartRecovery` starts them one after the other once Docker answers.
    guard rivals.count == 1 else {
      return reply(.failure(Self.ambiguity(of: wanted, among: rivals.map(\.name))))
    }
    let grant = Grant(conflict: Self.conflict(over: wanted, only.name))
    let known: [String?] = [only.name, host.history.entries[only.prefix.address]?.name]
    if let name = request.name, only.recognition == .mark,
      !known.contains(DockerName.permanent(name))
    {
      expect(request, nil, called: name)
      return allocate(for: request, grant, timeout: Agenda.orderTimeout, reply)
    }
    claim(only.prefix.address, for: request, grant, reply)
  }

  private func expect(_ request: EndpointAddressRequest, _ id: String?, called name: String) {
    host.expect(.init(owner: "\(request.owner)", container: id, name: DockerName.permanent(name)))
  }

  /// Gives another address if this one is not to be had; see `confirm`.
  private func claim(
    _ address: IPv4Address, for request: EndpointAddressRequest, _ grant: Grant,
    _ reply: @escaping Reply<IPv4Address>
  ) {
    statics.give(request.pool.prefix(of: address), to: request.owner) { [unowned self] result in
      guard case .failure(let error) = result, [.conflict, .unavailable].contains(error.kind) else {
        return finish(request, result, grant, reply)
      }
      let substitute = Grant(fullID: grant.fullID, conflict: error)
      allocate(for: request, substitute, timeout: Self.reservationTimeout) {
        reply($0.mapError { _ in error })
      }
    }
  }

  private func allocate(
    for request: EndpointAddressRequest, _ grant: Grant, timeout: Duration,
    _ reply: @escaping Reply<IPv4Address>
  ) {
    agenda.order(.subnet(request.pool.range), for: request.owner, timeout: timeout) {
      [unowned self] in finish(request, $0, grant, reply)
    }
  }

  private func finish(
    _ request: EndpointAddressRequest, _ result: Result<IPv4Prefix, ServiceError>, _ grant: Grant,
    _ reply: Reply<IPv4Address>
  ) {
    if case .success(let prefix) = result {
      grants[prefix.address] = grant
      grants[prefix.address]?.isAsRequested = prefix.address == request.address
    }
    reply(result.map(\.address))
  }

  /// Call when Docker creates the endpoint, and so shows whether it has a mark. Throws if an `--ip`
  /// has got another address. Returns the container's full ID if that is certain.
  package func confirm(_ address: IPv4Address, hasMark: Bool) throws(ServiceError) -> String? {
    guard let grant = grants[address] else { return nil }
    if !hasMark, !grant.isAsRequested, let conflict = grant.conflict { throw conflict }
    return hasMark && grant.isCertain ? grant.fullID : nil
  }

  /// Throws if the address was chosen for another container than the one that joins with it.
  func checkJoin(of fullID: String?, with address: IPv4Address) throws(ServiceError) {
    guard let grant = grants.removeValue(forKey: address), !grant.isAsRequested,
      let meant = grant.fullID, let fullID, meant != fullID
    else { return }
    throw ServiceError(
      .conflict,
      "the stopped container \(DockerName.short(meant)) asks for the same address; try again")
  }

  /// Releases the address of an endpoint. Docker may do so twice, or long after the stop.
  package func release(_ address: IPv4Address) {
    guard let owner = host.owner(of: address), owner.isDockerEndpoint, !host.isAttached(address)
    else { return }
    grants[address] = nil
    host.release(address, of: owner)
    statics.takeBack(address)
  }

  /// Obtains an address that belongs to no container of this host, such as a gateway's.
  package func order(
    _ wanted: AddressArgument, for owner: Owner, _ reply: @escaping Reply<IPv4Prefix>
  ) {
    agenda.order(wanted, for: owner, reply)
  }

  private static func conflict(over address: IPv4Address, _ name: String) -> ServiceError {
    ServiceError(.conflict, "\(address) is in use: \(name) asks for it; give another address")
  }

  private static func ambiguity(of address: IPv4Address, among names: [String]) -> ServiceError {
    ServiceError(
      .conflict,
      "Docker does not say which of \(names.sorted().abridged ?? "") asks for \(address); start "
        + "them one after the other")
  }
}
