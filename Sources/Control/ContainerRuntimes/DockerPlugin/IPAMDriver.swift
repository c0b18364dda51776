// SPDX-License-Identifier: Apache-2.0

import ContainerComponents
import ControlPlane
import HostAPI
import IPAMAPI
import Inet

/// The Docker IPAM driver, which allocates addresses that are unique across the cluster.
struct IPAMDriver: Sendable {
  let watcher: ContainerWatcher
  let random: @Sendable () -> UInt64

  var control: ControlPlane { watcher.control }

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
    let text: String = request.Address ?? ""
    guard text.isEmpty || IPv4Address(text).map(pool.subnet.contains) == true else {
      throw ServiceError(.invalidRequest, "'\(text)' is not an address within \(pool.subnet)")
    }
    let given: IPv4Address = try await obtain(IPv4Address(text), from: pool, request.Options)
    return DockerPluginResponse.Address(Address: "\(pool.prefix(of: given))")
  }

  private func obtain(
    _ wanted: IPv4Address?, from pool: AddressPool,
    _ options: DockerPluginRequest.Address.AddressOptions?
  ) async throws -> IPv4Address {
    if let wanted, pool.requester == .node { return wanted }
    if pool.requester != .manager, let mac = MACAddress(options?.mac ?? "") {
      var request = EndpointAddressRequest(
        pool: NetworkPool(subnet: pool.subnet, range: pool.range), mac: mac, address: wanted,
        name: options?.name)
      request.candidates = await watcher.candidates(for: request)
      return try await watcher.reconciler.ask { [request] in $0.addresses.request(request, $1) }
    }
    guard let wanted else {
      guard pool.requester == .manager else {
        throw ServiceError(.invalidRequest, "the address request has no owner")
      }
      return try await order(.subnet(pool.range), for: pool).address
    }
    guard wanted != pool.subnet.network else { return wanted }
    do { _ = try await order(.address(pool.prefix(of: wanted)), for: pool) } catch {
      // Conflicts are expected: every host claims the same gateway and auxiliary addresses, and a
      // new manager reclaims the old one's addresses. The first claim keeps them reserved.
      guard ServiceError(error).kind == .conflict || pool.requester == .manager else { throw error }
    }
    return wanted
  }

  /// Obtains an address that belongs to the network or to Swarm.
  private func order(_ wanted: AddressArgument, for pool: AddressPool) async throws -> IPv4Prefix {
    let owner: Owner =
      pool.requester == .manager
      ? .swarm(pool.subnet, tag: String(random(), radix: 36)) : .dockerNetwork(pool.subnet)
    return try await watcher.reconciler.ask { $0.addresses.order(wanted, for: owner, $1) }
  }

  /// Handles `ReleaseAddress`. Docker may release the same address twice.
  func release(_ request: DockerPluginRequest.Address) async throws {
    guard !request.PoolID.hasPrefix(Self.ipv6Pool) else { return }
    let pool = try AddressPool(identifier: request.PoolID)
    guard pool.requester != .node, let address = request.Address.flatMap({ IPv4Address($0) })
    else { return }
    guard let owner = await control.owner(of: address) else { return }
    switch (owner, pool.requester) {
    case (.swarm(pool.subnet, _), .manager), (.dockerNetwork(pool.subnet), .engine):
      try await control.takeBack(address, of: owner)
    case (_, .engine): try await watcher.reconciler.change { $0.addresses.release(address) }
    default: break
    }
  }
}
