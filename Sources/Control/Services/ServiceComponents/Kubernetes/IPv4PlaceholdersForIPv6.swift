// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import KubernetesAPI

/// Maps IPv6 addresses outside the cluster prefix to placeholders in 240.0.0.0/4, so that the IPv4
/// planning code serves both families.
///
/// Placeholders are derived by hashing, because nftables chains are named after them and outlive a
/// restart. They never appear in packets.
struct IPv4PlaceholdersForIPv6 {
  /// The size at which the map is reset, as most entries then belong to deleted Services.
  static let countMax: Int = 1 << 20

  /// The IPv6 address that each placeholder stands for.
  private(set) var addresses: [IPv4Address: IPv6Address] = [:]

  private mutating func placeholder(for address: IPv6Address) -> IPv4Address {
    let rest: UInt64 =
      (address.high &* 0x9E37_79B9_7F4A_7C15 ^ address.low >> 28) &* 0xD6E8_FEB8_6659_FD93
    var number = UInt32(truncatingIfNeeded: address.low &+ rest >> 36)
    while true {
      let found = IPv4Address(bits: 0xF000_0000 | number)
      if addresses[found, default: address] == address {
        addresses[found] = address
        return found
      }
      number &+= 1
    }
  }

  /// Returns a Service's IPv6 configuration expressed as an IPv4 Service, or nil if it has none.
  mutating func part(
    of service: KubernetesService, in prefix: ContainerIPv6Prefix
  ) -> KubernetesService? {
    guard let part: KubernetesService.IPv6Settings = service.ipv6 else { return nil }
    func short(_ address: IPv6Address) -> IPv4Address {
      prefix.embedded(in: address).flatMap { $0.isUnicast ? $0 : nil } ?? placeholder(for: address)
    }
    var copy: KubernetesService = service
    (copy.clusterIP, copy.externalIPs) = (short(part.clusterIP), part.externalIPs.map(short))
    copy.restriction =
      part.restricted.isEmpty
      ? nil : .init(of: part.restricted.map(short), to: part.sources.compactMap(prefix.embedded))
    copy.ports = part.ports.map { port in
      var port: KubernetesService.Port = port
      for (place, one) in port.endpoints.enumerated() {
        port.endpoints[place].address.address = short(one.ipv6 ?? .unspecified)
      }
      return port
    }
    return copy
  }
}
