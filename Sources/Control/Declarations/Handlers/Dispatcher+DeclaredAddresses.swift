// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import Config
internal import DNSAPI
internal import DNSComponents
internal import HostComponents
internal import HostNetwork
internal import IPAM
internal import IPAMAPI
internal import IPAMComponents
internal import Inet
internal import Mesh
internal import MeshComponents
internal import Replication
internal import ServiceAPI

// Addresses for declarations, and `[[expose]]`.
extension Dispatcher {
  private static let orderCountMax: Int = 128
  /// After how many seconds an order is cancelled, to learn what it waits for.
  private static let orderSeconds: Int = 3

  /// Returns a fixed address or a subnet.
  func argument(
    for address: DeclaredAddress, _ batch: DeclarationBatch
  ) throws(ControlPlaneError) -> AddressArgument {
    switch address {
    case .given(.defaultSubnet):
      guard let subnet = options.allocation?.settings.defaultSubnet else {
        throw .noAllocation(options.allocationBlocker)
      }
      return .subnet(subnet)
    case .given(let argument): return argument
    case .network(let name):
      // While its declaration yields, the host uses the network as the others have it.
      let isOwn: Bool =
        declarations.bySubject[DeclarationSubject("network", name)].map {
          !declarations.yields($0) || !isOpposed($0.content)
        } ?? false
      guard
        let subnet = isOwn ? batch.claimedNetworks[name] : networks?.network(named: name)?.subnet
      else {
        throw .pending("the network \(name); see `weft networks`")
      }
      return .subnet(subnet)
    }
  }

  /// Throws until the allocator has answered. Unless it `needsConsent`, a fixed address is used
  /// although its owner does not answer, as commands use it.
  func obtain(
    _ argument: AddressArgument, for subject: DeclarationSubject, holder: String,
    needsConsent: Bool = false,
    _ batch: inout DeclarationBatch
  ) throws(ControlPlaneError) -> IPv4Prefix {
    try checkNotRemoved()
    let typed: IPv4Prefix? = argument.certain.flatMap { prefix in
      needsConsent || addresses?.needsConsent(for: prefix.address) == true ? nil : prefix
    }
    if let typed, addresses?.hasRing != true { return typed }
    if declarations.orders[subject]?.argument != argument {
      try order(argument, for: subject, holder: holder)
    }
    guard let order = declarations.orders[subject] else { throw .pending("an address") }
    var result: Result<AddressGrant, ControlPlaneError>? = declarations.grants[order.number] ?? nil
    if result == nil, declarations.seconds - order.since >= Self.orderSeconds {
      result = .failure(.addressAwaited(cancel(order.number)))
    }
    switch result {
    case .success(let grant): return grant.address
    case .failure(let error):
      guard let typed, IPAMController.isUsable(despite: error) else { throw error }
      return typed
    case nil:
      batch.ordering.insert(subject)
      // The result of the last attempt says more.
      if let last = declarations.obstacles[subject],
        declarations.seconds - last.since >= Self.orderSeconds, !needsConsent
      {
        throw last.error
      }
      throw .pending("an address")
    }
  }

  private func order(
    _ argument: AddressArgument, for subject: DeclarationSubject, holder: String
  ) throws(ControlPlaneError) {
    endOrder(of: subject)
    try members?.checkMayCreateRing()
    // A failure is tried again at the next tick, however many passes come before.
    if let last = declarations.obstacles[subject], !last.error.isWait,
      declarations.lastOrdered[subject] == declarations.seconds
    {
      throw last.error
    }
    guard declarations.orders.count < Self.orderCountMax else { return }
    let number: UInt64 = try nextAllocationID()
    declarations.orders[subject] = .init(
      number: number, argument: argument, holder: holder, since: declarations.seconds)
    declarations.lastOrdered[subject] = declarations.seconds
    declarations.grants.updateValue(nil, forKey: number)
    run { addresses?.order(number, argument, for: holder, at: dependencies.clock(), &$0) }
  }

  func endOrders(except waiting: Set<DeclarationSubject>) {
    let ended: [DeclarationSubject] = declarations.orders.keys.filter { !waiting.contains($0) }
    if !ended.isEmpty, declarations.orders.count == Self.orderCountMax {
      declarations.schedule(from: dependencies.clock())
    }
    for subject in ended.sorted() { endOrder(of: subject) }
  }

  /// Gives back an address that has found no use.
  private func endOrder(of subject: DeclarationSubject) {
    guard let order = declarations.orders.removeValue(forKey: subject) else { return }
    switch declarations.grants.removeValue(forKey: order.number) ?? nil {
    case nil: _ = cancel(order.number)
    case .success(let grant) where grant.isNew:
      let isUsed: Bool =
        order.holder == AddressOwnerReport.host
        ? hostAddresses.addresses.contains(grant.address)
        : cluster.replicator.currentView.services[subject.name]?.prefix == grant.address
      if !isUsed { _ = try? release(grant.address.address, of: order.holder) }
    default: break
    }
  }

  /// Keeps the allocator from offering an address again for which another station has answered.
  func setAside(
    _ prefix: IPv4Prefix, of subject: DeclarationSubject, after error: ControlPlaneError
  ) {
    guard case .addressTaken(let claim, _) = error, let order = declarations.orders[subject],
      order.argument.certain == nil
    else { return }
    run {
      addresses?.setAside(
        prefix, of: order.holder, usedBy: claim.mac, at: dependencies.clock(), &$0)
    }
  }

  // MARK: The host's addresses

  /// Throws until the first tick has restored the addresses of the previous daemon.
  func requireHostAddresses() throws(ControlPlaneError) {
    if declarations.seconds == 0 { throw .pending("the addresses of this host") }
  }

  func takeHostAddress(
    _ argument: AddressArgument, for subject: DeclarationSubject, isPinned: Bool,
    _ batch: inout DeclarationBatch
  ) throws(ControlPlaneError) -> IPv4Prefix {
    let prefix: IPv4Prefix
    if let held: IPv4Prefix = hostAddresses.addresses.first(where: argument.isMet) {
      prefix = held
    } else {
      prefix = try obtain(argument, for: subject, holder: AddressOwnerReport.host, &batch)
      do { try checkFreeForHost([prefix]) } catch {
        setAside(prefix, of: subject, after: error)
        throw error
      }
    }
    try run { outbox throws(ControlPlaneError) in
      try hostAddresses.add([prefix], isPinned: isPinned, &outbox)
    }
    try nameImports()
    return prefix
  }

  func expose(
    _ exposed: DeclaredHostAddress, _ batch: inout DeclarationBatch
  ) throws(ControlPlaneError) {
    try requireHostAddresses()
    let content: Declaration.Content = .expose(exposed)
    let subject = DeclarationSubject(content)
    var wanted: AddressArgument = try argument(for: exposed.address, batch)
    if let last: AppliedDeclaration = declarations.applied[subject] {
      if let prefix: IPv4Prefix = heldAddress(of: last), wanted.isMet(by: prefix) {
        guard !declarations.confirmed.contains(subject) else { return }
        removeNames(of: last, at: prefix, except: exposed.names)
        wanted = .address(prefix)
      } else {
        try hide(last)
      }
    }
    try checkNames(exposed.names)
    record(content, at: wanted, &batch)
    saveProgress(&batch)
    let prefix: IPv4Prefix = try takeHostAddress(wanted, for: subject, isPinned: true, &batch)
    record(content, at: .address(prefix), &batch)
    setRouting(of: prefix, isGateway: true, masquerades: exposed.masquerades)
    for name in exposed.names { _ = try addNames(Self.hostName(name, at: prefix)) }
    declarations.confirmed.insert(subject)
  }

  func hide(_ entry: AppliedDeclaration) throws(ControlPlaneError) {
    try requireHostAddresses()
    guard let prefix: IPv4Prefix = heldAddress(of: entry) else { return }
    removeNames(of: entry, at: prefix, except: [])
    // Another spelling may now declare the same address.
    let heirs: [DeclarationSubject] = declarations.wanted.filter {
      guard case .expose(let other) = $0.content else { return false }
      return (try? argument(for: other.address, DeclarationBatch()))?.isMet(by: prefix) == true
    }.map(\.subject)
    declarations.confirmed.subtract(heirs)
    guard
      heirs.allSatisfy({
        declarations.applied[$0].flatMap(heldAddress).map { $0 != prefix } == true
      })
    else { return }
    setRouting(of: prefix, isGateway: false, masquerades: true)
    run { hostAddresses.unpin(prefix, routers: routers, &$0) }
  }

  /// The addresses that the host has for `[[expose]]`.
  var declaredHostAddresses:
    [(declaration: Declaration, exposed: DeclaredHostAddress, prefix: IPv4Prefix)]
  {
    declarations.wanted.compactMap { one in
      guard case .expose(let exposed) = one.content else { return nil }
      return declarations.applied[one.subject].flatMap(heldAddress).map { (one, exposed, $0) }
    }
  }

  private func heldAddress(of entry: AppliedDeclaration) -> IPv4Prefix? {
    hostAddresses.addresses.first { entry.address?.isMet(by: $0) == true }
  }

  private func setRouting(of prefix: IPv4Prefix, isGateway: Bool, masquerades: Bool) {
    run { outbox in
      firewall?.setMasquerade(masquerades, of: [prefix], &outbox)
      firewall?.setGateway(isGateway, of: [prefix], &outbox)
      firewall?.syncIfStarted(&outbox)
    }
  }

  private func removeNames(
    of entry: AppliedDeclaration, at prefix: IPv4Prefix, except kept: [String]
  ) {
    guard case .expose(let exposed) = entry.content else { return }
    for name in exposed.names where !kept.contains(name) {
      _ = run { try? names?.remove(Self.hostName(name, at: prefix), &$0) }
    }
  }

  private static func hostName(_ name: String, at prefix: IPv4Prefix) -> DNSRecordRequest {
    DNSRecordRequest(
      hostname: name, container: AddressOwnerReport.host, addresses: [prefix.address])
  }
}

extension AddressArgument {
  /// Unlike `means`, compares the prefix length of a fixed address too.
  func isMet(by prefix: IPv4Prefix) -> Bool {
    self == .address(prefix) || self == .subnet(prefix.subnet)
  }
}
