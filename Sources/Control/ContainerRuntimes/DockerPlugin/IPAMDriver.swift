// SPDX-License-Identifier: Apache-2.0

import ControlPlane
import HostAPI
import IPAMAPI
import Inet

/// The Docker IPAM driver, which allocates addresses that are unique across the cluster.
struct IPAMDriver: Sendable {
  let control: ControlPlane
  let fixed: StaticIPReservations
  let random: @Sendable () -> UInt64

  /// Handles `RequestPool`. Rejects a subnet that overlaps one of `networks` without being equal to
  /// it.
  func pool(
    _ request: DockerPluginRequest.Pool, in scope: DockerPluginDispatcher.Scope,
    beside networks: [IPv4Prefix]
  ) async throws -> DockerPluginResponse.Pool {
    if request.V6 == true { return try await ipv6Pool(request) }
    guard let allocation = await control.allocationReport(), allocation.phase != .off else {
      throw ServiceError(
        .notFound, "weftd cannot allocate addresses; see `weft status ipam`")
    }
    let isManager = request.AddressSpace == DockerPluginResponse.AddressSpaces.global
    let named = try Self.subnet(request.Pool)
    var subnet: IPv4Prefix = named ?? allocation.defaultSubnet
    if scope == .local, let name = request.Options?[NetworkRequest.option] {
      try NetworkNaming.check(name)
      subnet = try await control.claimNetwork(NetworkRequest(name: name, subnet: named))
    } else if !allocation.range.covers(subnet) {
      let advice: String =
        ", so the network needs a name in the cluster: run `eval $(weft env)` first, or "
        + NetworkNaming.advice
      throw ServiceError(
        .invalidRequest,
        "\(subnet) is not within \(allocation.range), Weft's allocation range"
          + (scope == .local ? advice : ""))
    }
    let range = try Self.subnet(request.SubPool) ?? subnet
    guard subnet.covers(range) else {
      throw ServiceError(.invalidRequest, "\(range) is not within \(subnet)")
    }
    try await control.checkNoOverlap(of: subnet, with: networks)
    let pool = AddressPool(
      subnet: subnet, range: range,
      requester: scope == .local ? .engine : isManager ? .manager : .node,
      isOutside: !allocation.range.covers(subnet))
    // Without --subnet, Docker rejects a pool that overlaps a host route and retries forever.
    let isRouted: Bool = named == nil && !isManager ? await control.hasRoute(into: subnet) : false
    // Supply a dummy gateway so that Docker does not allocate one.
    return DockerPluginResponse.Pool(
      PoolID: pool.identifier, Pool: isRouted ? AddressPool.anySubnet : "\(subnet)",
      Data: ["com.docker.network.gateway": "\(subnet)"])
  }

  /// Parses a subnet. Returns nil for a missing or empty string.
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

  /// Handles `RequestAddress`: claims the requested address, or allocates one from the pool.
  func address(
    _ request: DockerPluginRequest.Address, among networks: [IPv4Prefix]
  ) async throws -> DockerPluginResponse.Address {
    if request.PoolID.hasPrefix(Self.ipv6Pool) {
      return try await ipv6Address(request, among: networks)
    }
    let pool = try AddressPool(identifier: request.PoolID)
    // Without a ring, a claim would succeed without asking the other hosts.
    if pool.isOutside, await !control.allocationRanges.contains(where: { $0.covers(pool.subnet) }) {
      throw ServiceError(
        .unavailable,
        "the network with the subnet \(pool.subnet) is blocked or not yet restored; see "
          + "`weft networks`")
    }
    let holder = request.Options?.mac.flatMap { MACAddress($0) }.map(AddressOwnerReport.docker)
    guard let text = request.Address, !text.isEmpty else {
      guard let holder = pool.requester == .manager ? keeper(pool) : holder else {
        throw ServiceError(.invalidRequest, "the address request has no owner")
      }
      let found = try await fixed.allocate(pool.range, for: holder)
      return DockerPluginResponse.Address(Address: "\(pool.prefix(of: found.address))")
    }
    guard let address = IPv4Address(text), pool.subnet.contains(address) else {
      throw ServiceError(.invalidRequest, "'\(text)' is not an address within \(pool.subnet)")
    }
    let wanted = pool.prefix(of: address)
    if pool.requester == .engine, let holder {
      let given: IPv4Address = try await fixed.give(wanted, orAnyOf: pool.range, to: holder)
      return DockerPluginResponse.Address(Address: "\(pool.prefix(of: given))")
    } else if pool.requester != .node, address != pool.subnet.network {
      // Conflicts are expected: every host claims the same gateway and auxiliary addresses, and a
      // new manager reclaims the old one's addresses. The first claim keeps them reserved.
      do {
        try await withAllocationTimeout { try await control.claim(wanted, holder: keeper(pool)) }
      } catch  where ServiceError(error).kind == .conflict || pool.requester == .manager {}
    }
    return DockerPluginResponse.Address(Address: "\(wanted)")
  }

  /// Returns the IPAM owner for an address requested without a container MAC address.
  private func keeper(_ pool: AddressPool) -> String {
    pool.requester == .manager
      ? SwarmAddressReclaimer.holder(in: pool.subnet, number: random())
      : Self.keeper(of: pool.subnet)
  }

  /// Returns the IPAM owner of a network's gateway and auxiliary addresses.
  static func keeper(of subnet: IPv4Prefix) -> String { "docker \(subnet)" }

  /// Handles `ReleaseAddress`. Docker may release the same address twice.
  func release(_ request: DockerPluginRequest.Address) async throws {
    guard !request.PoolID.hasPrefix(Self.ipv6Pool) else { return }
    let pool = try AddressPool(identifier: request.PoolID)
    guard pool.requester != .node, let address = request.Address.flatMap({ IPv4Address($0) })
    else { return }
    guard let holder = await control.holder(of: address) else { return }
    if pool.requester == .manager {
      guard SwarmAddressReclaimer.subnet(of: holder) == pool.subnet else { return }
    } else if holder != keeper(pool) {
      let used = await control.attachmentReports().filter { $0.vlan == nil }.flatMap(\.addresses)
        .map(
          \.address)
      guard AddressOwnerReport.isDockerEndpoint(holder), !used.contains(address) else { return }
    }
    _ = try await withAllocationTimeout { try await control.release(address, of: holder) }
    await fixed.keep(address)
  }
}
