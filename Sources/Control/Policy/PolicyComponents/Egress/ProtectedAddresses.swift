// SPDX-License-Identifier: Apache-2.0

internal import Inet
import Replication
internal import ServiceAPI

/// The addresses that a DNS response never allows, because whoever controls a name could otherwise
/// direct a container to its neighbours, its host or a cloud's metadata service.
struct ProtectedAddresses: Equatable {
  private var subnets: Set<IPv4Prefix> = [IPv4Prefix(IPv4Address(bits: 0xA9FE_0000), clamping: 16)]
  private var addresses: Set<UnderlayAddress>
  private let prefix: ContainerIPv6Prefix?

  /// `local` has the addresses of the host and of its containers' secondary interfaces.
  init(_ view: ClusterView, ranges: [IPv4Prefix], local: [UnderlayAddress]) {
    (addresses, prefix) = (Set(local), view.prefix)
    // The metadata services of AWS, Google Cloud, Alibaba Cloud and Azure that are not link-local.
    let metadata: [String] = ["fd00:ec2::254", "fd20:ce::254", "100.100.100.200", "168.63.129.16"]
    addresses.formUnion(metadata.compactMap { UnderlayAddress($0) })
    let members: [ContainerRecord] =
      view.hostEntries.flatMap(\.hostRecord.members) + view.ports.values
    let overlay: [IPv4Prefix] = members.flatMap(\.prefixes) + view.services.compactMap(\.prefix)
    subnets.formUnion((ranges + overlay).map(\.subnet))
    let others: [IPv4Address] =
      view.hostEntries.flatMap(\.hostRecord.addresses)
      + members.filter { $0.lengths == nil }.flatMap(\.addresses)
    addresses.formUnion(others.map { UnderlayAddress($0) })
  }

  func contains(_ address: UnderlayAddress) -> Bool {
    guard address.isUnicast || address.isNAT64, !addresses.contains(address) else { return true }
    if address.isNAT64 {
      return contains(UnderlayAddress(IPv4Address(bits: UInt32(address.mapped.low))))
    }
    guard let ipv4 = address.ipv4 else { return prefix?.embedded(in: address.mapped) != nil }
    return subnets.contains { $0.contains(ipv4) }
  }
}

extension UnderlayAddress {
  /// Whether the address is in 64:ff9b::/96 (RFC 6052).
  fileprivate var isNAT64: Bool { mapped.high == 0x0064_FF9B << 32 && mapped.low >> 32 == 0 }
}
