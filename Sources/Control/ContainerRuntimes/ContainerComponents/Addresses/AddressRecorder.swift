// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import IPAMAPI
internal import Inet
internal import Logging
internal import Policy

/// Keeps the `AddressHistory` and the marks of Docker's containers in agreement with the facts.
struct AddressRecorder {
  let host: any ContainerHost
  let agenda: Agenda
  let statics: StaticAddresses

  /// Throws for a copy that got its original's address, because Docker did not say who was asking.
  func check(_ applicant: Applicant, mayUse address: IPv4Address) throws(ServiceError) {
    guard applicant.isMarked(in: host.history), applicant.dueAddress(on: host) != address,
      let other = host.history.entries[address]?.container, other.id != applicant.id,
      other.isProvisional != true
    else { return }
    throw ServiceError(
      .conflict,
      "\(address) belongs to the stopped container \(other.name); start \(applicant.name) again, "
        + "and it gets an address of its own")
  }

  /// `linked` has the addresses that weftd has attached itself.
  func record(running facts: ContainerFacts, linked: [IPv4Prefix]) {
    holdStaticAddresses(of: facts)
    var own: [ContainerAddress] = linked.map { facts.address($0, recognition: .runtime) }
    for endpoint in facts.endpoints {
      guard let prefix = endpoint.prefix, let pool = endpoint.pool else { continue }
      // The container has stopped since the inspection, and another may have the address.
      guard host.owner(of: prefix.address) == endpoint.mac.map(Owner.dockerEndpoint) else { return }
      let isKnown: Bool =
        endpoint.wish.address != nil || endpoint.hasFixedMAC || facts.isNamedInRequests
      own.append(
        Applicant(facts, endpoint.wish, in: pool).isMarked(in: host.history)
          ? facts.address(prefix, markedWith: endpoint.wish)
          : facts.address(prefix, recognition: isKnown ? .runtime : nil))
    }
    for index in own.indices where !facts.isRemovedOnExit {
      own[index].hostnames = host.hostnames(at: own[index].prefix.address)
    }
    host.assign(own, to: facts.id, areAll: true)
  }

  /// Reserves the addresses that a container will ask for. Returns the containers that lose their
  /// reservation to its `--ip`.
  func record(stopped facts: ContainerFacts) -> [String] {
    var displaced: [String?] = []
    let aliases: [String] = facts.hostnames + facts.endpoints.flatMap(\.hostnames)
    let renamed: [ContainerAddress] = host.history.addresses(of: facts.id).map {
      $0.renamed(to: DockerName.permanent(facts.name), keeping: aliases)
    }
    host.assign(renamed, to: facts.id, areAll: false)
    for (_, applicant) in facts.applicants {
      if !applicant.isMarked(in: host.history) {
        displaced.append(reserve(static: applicant, of: facts))
      } else if let due = applicant.dueAddress(on: host),
        // A container keeps its address until its replacement starts.
        [nil, facts.id].contains(host.history.entries[due]?.container?.id)
      {
        host.record(due, for: applicant, of: facts)
      }
    }
    holdStaticAddresses(of: facts)
    return displaced.compactMap(\.self)
  }

  /// Keeps marks off an `--ip` address, and takes it from a marked container that has not run yet.
  /// Compose creates all containers before it starts the first.
  private func reserve(static applicant: Applicant, of facts: ContainerFacts) -> String? {
    guard let address = applicant.wish.address, !host.isAttached(address),
      applicant.pool.subnet.contains(address), !applicant.mayBeCopy(in: host.history),
      host.history.entries[address]?.container.map({ $0.isProvisional == true }) ?? true
    else { return nil }
    let displaced: String? = host.history.entries[address]?.container?.id
    let own = facts.address(applicant.pool.prefix(of: address), recognition: .runtime)
    host.assign([own], to: facts.id, areAll: false)
    return displaced
  }

  private func holdStaticAddresses(of facts: ContainerFacts) {
    let fixed: [IPv4Prefix] = facts.applicants.compactMap { _, applicant in
      applicant.isMarked(in: host.history) ? nil : applicant.wish.address.map(applicant.pool.prefix)
    }
    statics.set(facts.hasRun ? fixed : [], of: facts.id)
  }

  /// Takes one step towards right marks for a container at rest. The reply has a command, or nil if
  /// the container has got an address. There is no reply if nothing is left to do.
  func correctMarks(of facts: ContainerFacts, _ reply: @escaping Reply<RuntimeCommand?>) {
    for (endpoint, applicant) in facts.applicants
    where applicant.pool.acceptsMarks && applicant.isMarked(in: host.history) {
      let due: IPv4Address? = applicant.dueAddress(on: host)
      if due == nil {
        if !facts.hasRun, applicant.mayAwaitName(in: host.history) { continue }
        // In a full subnet, a new reservation would only displace the next container.
        if host.hasSpareAddress(in: applicant.pool.range) {
          return reserveAddress(for: applicant, of: facts) { reply($0.map { nil }) }
        }
      }
      // Docker forgets the MAC address of an endpoint that is connected again.
      guard due != applicant.wish.address, !endpoint.hasFixedMAC else { continue }
      host.logger.notice(
        "address changed",
        metadata: [
          "container": "\(facts.name)", "network": "\(endpoint.network)",
          "before": "\(applicant.wish.address?.description ?? "any")",
          "address": "\(due?.description ?? "any")",
        ])
      return reply(.success(.mark(network: endpoint.network, name: applicant.name, due)))
    }
  }

  private func reserveAddress(
    for applicant: Applicant, of facts: ContainerFacts, _ reply: @escaping Reply<Void>
  ) {
    let owner: Owner = .reservation(facts.fullID)
    host.expect(ContainerStartRequest(owner: "\(owner)", container: nil, name: facts.fullID))
    let timeout: Duration = AddressBroker.reservationTimeout
    agenda.order(.subnet(applicant.pool.range), for: owner, timeout: timeout) { [host] result in
      // The container may have started meanwhile.
      if case .success(let prefix) = result, applicant.ownEntry(in: host.history) == nil {
        host.record(prefix.address, for: applicant, of: facts)
      }
      reply(result.map { _ in })
    }
  }
}

extension ContainerHost {
  /// Makes `address` the one of a marked endpoint.
  func record(
    _ address: IPv4Address, for applicant: Applicant, of facts: ContainerFacts,
    isUsed: Bool = false
  ) {
    let old: ContainerAddress? = applicant.ownEntry(in: history)?.container
    var new = facts.address(applicant.pool.prefix(of: address), markedWith: applicant.wish)
    new.isProvisional = isUsed ? nil : old?.prefix == new.prefix ? old?.isProvisional : true
    // The facts about a starting container lack its declaration.
    new.service = new.service ?? old?.service
    assign(history.addresses(of: facts.id).filter { $0 != old } + [new], to: facts.id, areAll: true)
  }
}

extension ContainerFacts {
  fileprivate var applicants: [(Endpoint, Applicant)] {
    endpoints.compactMap { one in one.pool.map { (one, Applicant(self, one.wish, in: $0)) } }
  }

  func address(
    _ prefix: IPv4Prefix, recognition: ContainerAddress.Recognition?
  ) -> ContainerAddress {
    var address = ContainerAddress(
      id: id, name: DockerName.permanent(name), prefix: prefix, recognition: recognition)
    address.service = declaration?.service
    return address
  }

  fileprivate func address(_ prefix: IPv4Prefix, markedWith wish: AddressWish) -> ContainerAddress {
    var marked: ContainerAddress = address(prefix, recognition: .mark)
    if !hasProxySettings || wish.isFixed { marked.image = image }
    if wish.address != prefix.address {
      marked.outdatedMark = wish.address ?? ContainerAddress.emptyMark
    }
    return marked
  }
}
