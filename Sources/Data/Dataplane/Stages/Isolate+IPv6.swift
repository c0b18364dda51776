// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Wire

// An address with the cluster's prefix is judged as the IPv4 address in it. A link-local one is in
// no subnet, so it serves to ask for neighbours and for nothing else.
extension IsolateStage {
  /// Why a container may not send a packet; nil if it may.
  static func objection(
    toIPv6 bytes: Span<UInt8>, _ own: PortGuard, _ snapshot: ForwardingSnapshot
  ) -> DropReason? {
    guard let packet: IPv6Chain = IPv6Chain(bytes, at: 0) else { return .addressSpoofed }
    // Who has no address yet asks groups without one (RFC 4862, section 5.4.2).
    let isAsking: Bool = packet.source == .unspecified && packet.destination.isMulticast
    guard isAsking || isOwn(packet.source, own, snapshot) else { return .addressSpoofed }
    guard packet.transport == 58, !packet.isLater else { return nil }
    // It is nobody's router: no advertisement of one, and no redirect.
    guard let type: UInt8 = packet.messageType(in: bytes), type != 134, type != 137 else {
      return .addressSpoofed
    }
    guard type == 135 || type == 136 else { return nil }
    guard let message: NeighbourMessage = NeighbourMessage(packet, in: bytes) else {
      return .addressSpoofed
    }
    if let named = message.station, SnapshotKey.station(named) != own.station { return .macSpoofed }
    guard message.isSolicitation else {
      return isOwn(message.target, own, snapshot) ? nil : .addressSpoofed
    }
    // Who gets such a one cannot tell from which subnet it is.
    guard !packet.source.isUnicast,
      let sought: IPv4Address = snapshot.guardTerms.prefix?.embedded(in: message.target)
    else { return nil }
    // A router may be in another subnet; it is asked again by a packet's own source.
    return snapshot.isNear(sought.bits, to: own) ? nil : .otherSubnet
  }

  /// Whether a container may receive a packet that is not its own host's.
  static func hears(
    ipv6 bytes: Span<UInt8>, _ own: PortGuard, _ snapshot: ForwardingSnapshot
  )
    -> Bool
  {
    guard let prefix: ClusterPrefix = snapshot.guardTerms.prefix, bytes.count >= 40 else {
      return true
    }
    let source = IPv6Address(high: bytes.loadUInt64(at: 8), low: bytes.loadUInt64(at: 16))
    if let short = prefix.embedded(in: source) { return snapshot.isNear(short.bits, to: own) }
    if source.isUnicast { return true }
    guard let packet: IPv6Chain = IPv6Chain(bytes, at: 0),
      let message: NeighbourMessage = NeighbourMessage(packet, in: bytes), message.isSolicitation,
      let sought: IPv4Address = prefix.embedded(in: message.target)
    else { return false }
    return snapshot.has(sought.bits, own.addresses)
  }

  private static func isOwn(
    _ address: IPv6Address, _ own: PortGuard, _ snapshot: ForwardingSnapshot
  ) -> Bool {
    if let short: IPv4Address = snapshot.guardTerms.prefix?.embedded(in: address) {
      return snapshot.has(short.bits, own.addresses)
    }
    // Modified EUI-64 (RFC 4291, appendix A).
    let mac: UInt64 = MACAddress(bits: own.station).bits
    let identifier: UInt64 = (mac >> 24 ^ 0x02_0000) << 40 | 0xFF_FE00_0000 | mac & 0xFF_FFFF
    if address == IPv6Address(high: 0xFE80 << 48, low: identifier) { return true }
    return snapshot.matches(address.high, snapshot.guardTerms.ipv6Prefixes)
  }
}
