// SPDX-License-Identifier: Apache-2.0

import ControlAPI
import Inet
import Reports

// Docker asks for a pool and an address of IPv6 after those of IPv4, and is told the ones that
// stand for them. Nothing is kept.
extension IPAMDriver {
  /// What Docker calls the one pool of IPv6.
  static let ipv6Pool: String = "ipv6"

  private func prefix() async throws(ServiceError) -> ClusterPrefix {
    guard let prefix: ClusterPrefix = await service.allocation()?.ipv6Prefix else {
      throw ServiceError(
        .invalidRequest, "IPv6 is not enabled in weftd: launch it with --ipv6 first")
    }
    return prefix
  }

  /// The cluster's prefix, as the request does not say which subnet of IPv4 it belongs to.
  func ipv6Pool(_ request: DockerRequest.Pool) async throws -> DockerResponse.Pool {
    let prefix: ClusterPrefix = try await prefix()
    guard request.addressSpace != DockerResponse.AddressSpaces.global else {
      throw ServiceError(
        .invalidRequest, "omit --ipv6 for a swarm network: its containers get IPv6 anyway")
    }
    var pool: String = "\(prefix)"
    if let typed: String = request.pool, !typed.isEmpty {
      guard let network = IPv6Prefix(typed), prefix.embedded(in: network) != nil else {
        throw ServiceError(
          .invalidRequest,
          "IPv6 addresses come from \(prefix), not from '\(typed.prefix(64))': leave that --subnet "
            + "out")
      }
      pool = "\(network.network)/\(network.length)"
    }
    return DockerResponse.Pool(
      PoolID: Self.ipv6Pool, Pool: pool, Data: ["com.docker.network.gateway": pool])
  }

  /// The one that stands for the address which the same endpoint has in one of the `networks`.
  func ipv6Address(
    _ request: DockerRequest.Address, among networks: [IPv4Prefix]
  ) async throws -> DockerResponse.Address {
    let prefix: ClusterPrefix = try await prefix()
    let typed: IPv6Address? = request.address.flatMap { IPv6Address($0) }
    guard let mac: MACAddress = request.options?.mac.flatMap({ MACAddress($0) }) else {
      // A gateway, which containers do not use, or an address that is left out.
      return DockerResponse.Address(Address: "\(typed ?? prefix.base)/96")
    }
    let holder: AddressOwnerReport? = await service.holders().first {
      $0.holder == AddressOwnerReport.docker(mac)
    }
    guard let own: IPv4Prefix = holder?.addresses.last else {
      throw ServiceError(.invalidRequest, "a Weft network needs IPv4: omit --ipv4=false")
    }
    let length: UInt8 = networks.first { $0.contains(own.address) }?.length ?? own.length
    let address: IPv6Prefix = prefix.prefix(of: IPv4Prefix(own.address, clamping: length))
    if let typed, typed != address.address {
      // Docker does not give back what it has got so far.
      try? await service.takeBack(own.address, of: AddressOwnerReport.docker(mac))
      await fixed.keep(own.address)
      throw ServiceError(
        .invalidRequest,
        "the IPv6 address is derived from the IPv4 address, here \(address.address): use --ip, and "
          + "leave --ip6 out")
    }
    return DockerResponse.Address(Address: "\(address)")
  }
}
