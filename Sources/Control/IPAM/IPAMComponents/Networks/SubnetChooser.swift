// SPDX-License-Identifier: Apache-2.0

internal import IPAM
internal import Inet
internal import Mesh

/// Derives a subnet from a network's name, so that concurrent proposals normally agree.
struct SubnetChooser {
  let range: IPv4Prefix
  let defaultSubnet: IPv4Prefix

  /// Returns a subnet that lies within `space` and overlaps nothing in `taken`.
  func subnet(for name: String, in space: [AddressRange], taken: Set<IPv4Prefix>) -> IPv4Prefix? {
    // A /24, or a sixteenth of a small range.
    let length: UInt8 = max(24, range.length + 4)
    guard length <= 29 else { return nil }
    let count: UInt32 = 1 << UInt32(length - range.length)
    let irregular: [IPv4Prefix] =
      taken.filter { $0.length != length } + (defaultSubnet == range ? [] : [defaultSubnet])
    var hash = GossipHash()
    hash.add(bytes: name.utf8)
    // An odd stride visits every block once.
    let (start, stride) = (UInt32(truncatingIfNeeded: hash.value), UInt32(hash.value >> 32) | 1)
    var fallback: IPv4Prefix?
    for step in 0..<count {
      let offset: UInt32 = ((start &+ step &* stride) % count) << UInt32(32 - length)
      let subnet = IPv4Prefix(IPv4Address(bits: range.network.bits | offset), clamping: length)
      let block = AddressRange(subnet)
      guard !taken.contains(subnet), !irregular.contains(where: subnet.intersects),
        space.contains(where: { $0.start <= block.start && block.end <= $0.end })
      else { continue }
      // Users' own subnets and the first addresses of a host's share tend to be at a /16's start.
      if offset & 0xF000 != 0 { return subnet }
      fallback = fallback ?? subnet
    }
    return fallback
  }
}
