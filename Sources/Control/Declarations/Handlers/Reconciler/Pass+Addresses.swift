// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Config
internal import HostAPI
internal import HostComponents
internal import IPAM
internal import IPAMComponents
internal import Inet
internal import Replication
internal import ServiceAPI

// Addresses for intents, and those of the host.
extension Pass {
  /// How many declarations may wait for the allocator at once.
  private static let orderCountMax: Int = 128
  /// After how many seconds a declaration's order is cancelled, to learn what it waits for.
  private static let orderSeconds: Int = 3

  /// Returns a fixed address or a subnet.
  func argument(for address: DeclaredAddress) throws(ControlPlaneError) -> AddressArgument {
    switch address {
    case .given(.defaultSubnet):
      guard let subnet = host.options.allocation?.settings.defaultSubnet else {
        throw .noAllocation(host.options.allocationBlocker)
      }
      return .subnet(subnet)
    case .given(let argument): return argument
    case .network(let name):
      // While its declaration yields, the host uses the network as the others have it.
      let isOwn: Bool =
        ledger.bySubject[DeclarationSubject("network", name)].map {
          !ledger.yields($0) || !isOpposed($0.content)
        } ?? false
      let known: IPv4Prefix? = host.networks?.network(named: name)?.subnet
      guard let subnet: IPv4Prefix = isOwn ? claimedNetworks[name] : known else {
        throw .pending("the network \(name); see `weft networks`")
      }
      return .subnet(subnet)
    }
  }

  /// Throws until the allocator has answered. See `AddressOrder.isLenient`.
  func obtain(
    _ wanted: AddressArgument, as owner: Owner, isLenient: Bool = true, for intent: Intent
  ) throws(ControlPlaneError) -> IPv4Prefix {
    // Without a ring, the allocator would let a removed host have a fixed address.
    if intent.declaration != nil { try host.checkNotRemoved() }
    let last: IntentLedger.Obstacle? = intent.declaration.flatMap { ledger.obstacles[$0.subject] }
    if !intent.orders.contains(where: { $0.wanted == wanted }) {
      // A failure is tried again at the next tick, however many passes come before.
      if let last, !last.error.isWait, intent.orderedAt == ledger.seconds { throw last.error }
      guard ordering.count < Self.orderCountMax else { throw .pending("an address") }
      place(wanted, as: owner, isLenient: isLenient, for: intent)
    }
    if let result = intent.orders.first(where: { $0.wanted == wanted })?.result {
      return try result.get().address
    }
    ordering.insert(ObjectIdentifier(intent))
    // The result of the last attempt says more.
    if let last, ledger.seconds - last.since >= Self.orderSeconds, isLenient { throw last.error }
    throw .pending("an address")
  }

  private func place(
    _ wanted: AddressArgument, as owner: Owner, isLenient: Bool, for intent: Intent
  ) {
    let seconds: Int =
      intent.declaration == nil ? Int(AttachRequest.defaultWaitSeconds) : Self.orderSeconds
    let order = AddressOrder(
      wanted, for: owner, client: intent.isCommand ? .request : .reconciler,
      timeout: .seconds(seconds), isLenient: isLenient)
    intent.orders.append(order)
    intent.orderedAt = ledger.seconds
    host.run { host.place(order, &$0) }
    order.onResult = { [unowned ledger, unowned intent] _ in ledger.schedule(intent) }
  }

  /// Cancels the orders, and gives back the addresses that have found no use.
  func endOrders(of intent: Intent) {
    for order in exchange(&intent.orders, with: []) {
      order.onResult = nil
      var used: [IPv4Prefix?] = intent.addresses + host.hostAddresses.addresses
      if case .service(let name) = order.owner { used.append(host.view.services[name]?.prefix) }
      if case .success(let grant) = order.result, used.contains(grant.address) { continue }
      host.withdraw(order)
    }
  }

  /// Gets what `Message.addressWanted` asks for.
  func allocate(
    in subnet: IPv4Prefix, to user: AddressUser, for intent: Intent
  ) throws(ControlPlaneError) -> [IPv4Prefix] {
    switch user {
    case .host: return try takeHostAddresses([.subnet(subnet)], isPinned: false, for: intent)
    case .labelService(let id), .import(let id):
      let prefix: IPv4Prefix = try obtain(.subnet(subnet), as: .service(id), for: intent)
      // Another host may have announced the service meanwhile.
      if host.view.services[id] == nil { try host.checkUnused([prefix.address]) }
      return [prefix]
    }
  }

  // MARK: The host's addresses

  /// Throws until the first tick has restored the addresses of the previous daemon.
  func requireHostAddresses() throws(ControlPlaneError) {
    if ledger.seconds == 0 { throw .pending("the addresses of this host") }
  }

  /// Returns the addresses in the order of the arguments; without any, one of the default subnet.
  @discardableResult
  func takeHostAddresses(
    _ arguments: [AddressArgument], isPinned: Bool, for intent: Intent
  ) throws(ControlPlaneError) -> [IPv4Prefix] {
    let wanted: (addresses: [IPv4Prefix], subnets: [IPv4Prefix?])
    do { wanted = try AddressListValidator.sorted(arguments) } catch { throw .request(error) }
    var all: [IPv4Prefix] = []
    for argument in AddressArgument.list(wanted.addresses, wanted.subnets) {
      // A file is content with an address that the allocator has yet to confirm.
      if intent.declaration != nil,
        let held = host.hostAddresses.addresses.first(where: argument.isMet)
      {
        all.append(held)
      } else {
        all.append(try obtain(argument, as: .host, for: intent))
      }
    }
    try host.checkFreeForHost(all)
    try host.run { outbox throws(ControlPlaneError) in
      try host.hostAddresses.add(all, isPinned: isPinned, &outbox)
    }
    areImportsUnnamed = true
    let found: [IPv4Prefix] = Array(all.dropFirst(wanted.addresses.count))
    return AddressListValidator.arranged(wanted.addresses, found, as: arguments)
  }

  /// Nil keeps a setting.
  func expose(
    _ arguments: [AddressArgument], as hostnames: [String], isGateway: Bool?, masquerades: Bool?,
    for intent: Intent
  ) throws(ControlPlaneError) -> [IPv4Prefix] {
    let prefixes: [IPv4Prefix] = try takeHostAddresses(arguments, isPinned: true, for: intent)
    setRouting(of: prefixes, isGateway: isGateway, masquerades: masquerades)
    names += hostnames.map { (.ofHost($0, at: prefixes), intent) }
    return prefixes
  }

  /// Applies `[[expose]]`, and undoes what its former version had besides.
  func expose(_ exposed: DeclaredHostAddress, for intent: Intent) throws(ControlPlaneError) {
    try requireHostAddresses()
    var wanted: AddressArgument = try argument(for: exposed.address)
    if let last: AppliedDeclaration = ledger.applied[DeclarationSubject(.expose(exposed))] {
      if let prefix: IPv4Prefix = ledger.heldAddress(of: last), wanted.isMet(by: prefix) {
        guard !intent.isConfirmed else { return }
        endNames(of: last, at: prefix, except: exposed.names)
        wanted = .address(prefix)
      } else {
        try hide(last)
      }
    }
    try host.checkNames(exposed.names)
    record(intent, at: wanted)
    saveProgress()
    let prefixes: [IPv4Prefix] = try expose(
      [wanted], as: exposed.names, isGateway: true, masquerades: exposed.masquerades, for: intent)
    record(intent, at: .address(prefixes[0]))
    intent.isConfirmed = true
  }

  func hide(_ entry: AppliedDeclaration) throws(ControlPlaneError) {
    try requireHostAddresses()
    guard let prefix: IPv4Prefix = ledger.heldAddress(of: entry) else { return }
    endNames(of: entry, at: prefix, except: [])
    var isInherited: Bool = false
    // Another spelling may now declare the same address.
    for heir in exposures {
      guard let one: Declaration = heir.declaration, case .expose(let other) = one.content,
        (try? argument(for: other.address))?.isMet(by: prefix) == true
      else { continue }
      heir.isConfirmed = false
      let held: IPv4Prefix? = ledger.applied[one.subject].flatMap(ledger.heldAddress)
      guard held ?? prefix == prefix else { continue }
      isInherited = true
      // Without this record, nothing would release the address if that declaration never applies.
      if held == nil { record(heir, at: .address(prefix)) }
    }
    guard !isInherited else { return }
    setRouting(of: [prefix], isGateway: false, masquerades: true)
    host.run { host.hostAddresses.unpin(prefix, routers: host.routers, &$0) }
  }

  private func setRouting(of prefixes: [IPv4Prefix], isGateway: Bool?, masquerades: Bool?) {
    guard let firewall = host.firewall, isGateway != nil || masquerades != nil else { return }
    host.run { outbox in
      if let masquerades { firewall.setMasquerade(masquerades, of: prefixes, &outbox) }
      if let isGateway { firewall.setGateway(isGateway, of: prefixes, &outbox) }
      firewall.syncIfStarted(&outbox)
    }
  }

  /// Removes the DNS names at once, before the caller releases the address. A daemon that restarts
  /// finds the names by that address, so a crash in the other order would leave them for ever.
  private func endNames(of entry: AppliedDeclaration, at prefix: IPv4Prefix, except kept: [String])
  {
    guard case .expose(let exposed) = entry.content else { return }
    set(exposed.names.filter { !kept.contains($0) }.map { .ofHost($0, at: [prefix]) }, exist: false)
  }
}
