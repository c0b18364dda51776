// SPDX-License-Identifier: Apache-2.0

import ControlAPI
import Inet
import Reports

/// Docker's IPAM driver: gives out addresses that nobody else in the cluster has.
struct IPAMDriver: Sendable {
  let service: any DockerService
  let fixed: StaticIPReservations
  private let random: @Sendable () -> UInt64

  init(
    _ service: any DockerService, _ fixed: StaticIPReservations,
    random: @escaping @Sendable () -> UInt64
  ) {
    self.service = service
    self.fixed = fixed
    self.random = random
  }

  /// Agrees to a subnet that is in no way of the `networks` that there are.
  func pool(
    _ request: DockerRequest.Pool, in scope: DockerDriver.Scope, beside networks: [IPv4Prefix]
  ) async throws -> DockerResponse.Pool {
    if request.isIPv6 == true { return try await ipv6Pool(request) }
    guard let allocation = await service.allocation(), allocation.phase != .off else {
      throw ServiceError(
        .notFound, "weftd cannot allocate addresses; see `weft status ipam`")
    }
    let isManager = request.addressSpace == DockerResponse.AddressSpaces.global
    let named = try Self.subnet(request.pool)
    let subnet = named ?? allocation.defaultSubnet
    guard allocation.range.covers(subnet) else {
      throw ServiceError(
        .invalidRequest,
        "\(subnet) is not within \(allocation.range), Weft's allocation range")
    }
    let range = try Self.subnet(request.subPool) ?? subnet
    guard subnet.covers(range) else {
      throw ServiceError(.invalidRequest, "\(range) is not within \(subnet)")
    }
    try subnet.checkApart(from: networks)
    let pool = AddressPool(
      subnet: subnet, range: range, asker: scope == .local ? .engine : isManager ? .manager : .node)
    // Unasked, Docker takes no subnet to which the host has a route, and asks again without end.
    let isRouted: Bool = named == nil && !isManager ? await service.hasRoute(into: subnet) : false
    // Docker would have a gateway of its own; containers need none here.
    return DockerResponse.Pool(
      PoolID: pool.identifier, Pool: isRouted ? AddressPool.anySubnet : "\(subnet)",
      Data: ["com.docker.network.gateway": "\(subnet)"])
  }

  /// Nil for an empty text.
  private static func subnet(_ text: String?) throws -> IPv4Prefix? {
    guard let text, !text.isEmpty else { return nil }
    guard let prefix = IPv4Prefix(text) else {
      throw ServiceError(.invalidRequest, "'\(text)' is not an IPv4 subnet")
    }
    if let problem = AddressArgument.problem(ofSubnet: prefix) {
      throw ServiceError(.invalidRequest, "\(prefix) \(problem)")
    }
    return prefix
  }

  /// Gives the address that is named, or any of the pool.
  func address(
    _ request: DockerRequest.Address, among networks: [IPv4Prefix]
  ) async throws -> DockerResponse.Address {
    if request.poolID == Self.ipv6Pool { return try await ipv6Address(request, among: networks) }
    let pool = try AddressPool(identifier: request.poolID)
    let holder = request.options?.mac.flatMap { MACAddress($0) }.map(AddressOwnerReport.docker)
    guard let text = request.address, !text.isEmpty else {
      guard let holder = pool.asker == .manager ? keeper(pool) : holder else {
        throw ServiceError(.invalidRequest, "the address request has no owner")
      }
      let found = try await fixed.allocate(pool.range, for: holder)
      return DockerResponse.Address(Address: "\(pool.prefix(of: found.address))")
    }
    guard let address = IPv4Address(text), pool.subnet.contains(address) else {
      throw ServiceError(.invalidRequest, "'\(text)' is not an address within \(pool.subnet)")
    }
    let wanted = pool.prefix(of: address)
    if pool.asker == .engine, let holder {
      try await fixed.give(wanted, to: holder)
    } else if pool.asker != .node, address != pool.subnet.network {
      // Each host asks for the same gateway and for the same addresses that a network leaves out,
      // and a new manager for all that the last one has. The first keeps them free.
      do {
        try await withAllocationTimeout { try await service.claim(wanted, for: keeper(pool)) }
      } catch let error as ServiceError where error.kind == .conflict || pool.asker == .manager {}
    }
    return DockerResponse.Address(Address: "\(wanted)")
  }

  /// Who holds an address that was asked for without a container's hardware address.
  private func keeper(_ pool: AddressPool) -> String {
    pool.asker == .manager
      ? SwarmAddresses.holder(in: pool.subnet, number: random()) : Self.keeper(of: pool.subnet)
  }

  /// Who holds the gateway of a network, and the addresses that it leaves out.
  static func keeper(of subnet: IPv4Prefix) -> String { "docker \(subnet)" }

  /// Takes an address back; Docker may release what it has released already.
  func release(_ request: DockerRequest.Address) async throws {
    guard request.poolID != Self.ipv6Pool else { return }
    let pool = try AddressPool(identifier: request.poolID)
    guard pool.asker != .node, let address = request.address.flatMap({ IPv4Address($0) })
    else { return }
    let holder = await service.holders().first { $0.addresses.contains { $0.address == address } }
    guard let holder = holder?.holder else { return }
    if pool.asker == .manager {
      guard SwarmAddresses.subnet(of: holder) == pool.subnet else { return }
    } else if holder != keeper(pool) {
      let used = await service.attachments().filter { $0.vlan == nil }.flatMap(\.addresses).map(
        \.address)
      guard AddressOwnerReport.isDockers(holder), !used.contains(address) else { return }
    }
    _ = try await withAllocationTimeout { try await service.release(address, of: holder) }
    await fixed.keep(address)
  }
}
