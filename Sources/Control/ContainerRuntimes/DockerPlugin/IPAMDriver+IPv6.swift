// SPDX-License-Identifier: Apache-2.0

import ContainerComponents
import ControlPlane
import IPAMAPI
import Inet

// Docker requests IPv6 pools and addresses after the IPv4 ones. They are derived from the IPv4
// allocation, so no state is stored.
extension IPAMDriver {
  /// The pool ID for the cluster prefix. For any other subnet, a space and the subnet follow.
  static let ipv6Pool: String = "ipv6"

  private func prefix() async throws -> ContainerIPv6Prefix {
    guard let prefix: ContainerIPv6Prefix = await control.allocationReport()?.ipv6Prefix else {
      throw ServiceError(
        .invalidRequest, "IPv6 is not enabled in weftd: launch it with --ipv6 first")
    }
    return prefix
  }

  /// Defaults to the whole cluster prefix, because the request does not identify its IPv4 subnet.
  func ipv6Pool(_ request: DockerPluginRequest.Pool) async throws -> DockerPluginResponse.Pool {
    let prefix: ContainerIPv6Prefix = try await prefix()
    guard request.AddressSpace != DockerPluginResponse.AddressSpaces.global else {
      throw ServiceError(
        .invalidRequest, "omit --ipv6 for a swarm network: its containers get IPv6 anyway")
    }
    var (identifier, pool): (String, String) = (Self.ipv6Pool, "\(prefix)")
    if let typed: String = request.Pool, !typed.isEmpty {
      guard let network = IPv6Prefix(typed), network.address.isUnicast,
        prefix.embedded(in: network) != nil
          || OnLinkIPv6.address(of: IPv4Address(bits: 0), in: network) != nil
      else {
        throw ServiceError(
          .invalidRequest,
          "IPv6 addresses come from \(prefix), not from '\(typed.prefix(64))': leave that --subnet "
            + "out, or give one in fd00::/8 with a length of up to \(OnLinkIPv6.prefixLengthMax)")
      }
      pool = "\(network.network)/\(network.length)"
      if prefix.embedded(in: network) == nil { identifier += " \(pool)" }
    }
    return DockerPluginResponse.Pool(
      PoolID: identifier, Pool: pool, Data: ["com.docker.network.gateway": pool])
  }

  /// Returns the IPv6 address derived from the endpoint's IPv4 address.
  func ipv6Address(
    _ request: DockerPluginRequest.Address, among networks: [IPv4Prefix]
  ) async throws -> DockerPluginResponse.Address {
    let prefix: ContainerIPv6Prefix = try await prefix()
    let typed: IPv6Address? = request.Address.flatMap { IPv6Address($0) }
    let subnet = IPv6Prefix(String(request.PoolID.dropFirst(Self.ipv6Pool.count + 1)))
    guard let mac: MACAddress = request.Options?.mac.flatMap({ MACAddress($0) }) else {
      // A request without a MAC address is for the unused gateway or an auxiliary address.
      return DockerPluginResponse.Address(
        Address: "\(typed ?? subnet?.network ?? prefix.base)/\(subnet?.length ?? 96)")
    }
    guard let own: IPv4Prefix = await control.addresses(of: .dockerEndpoint(mac)).last
    else {
      throw ServiceError(.invalidRequest, "a Weft network needs IPv4: omit --ipv4=false")
    }
    let length: UInt8 = networks.first { $0.contains(own.address) }?.length ?? own.length
    let address: IPv6Prefix =
      subnet.flatMap { OnLinkIPv6.address(of: own.address, in: $0) }
      ?? prefix.prefix(of: IPv4Prefix(own.address, clamping: length))
    if let typed, typed != address.address {
      // Docker does not release the IPv4 address after this failure.
      await watcher.reconciler.tell { $0.addresses.release(own.address) }
      throw ServiceError(
        .invalidRequest,
        "the IPv6 address is derived from the IPv4 address, here \(address.address): use --ip, and "
          + "leave --ip6 out")
    }
    return DockerPluginResponse.Address(Address: "\(address)")
  }
}
