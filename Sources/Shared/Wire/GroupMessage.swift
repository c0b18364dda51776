// SPDX-License-Identifier: Apache-2.0

internal import Inet

/// An unfragmented IGMP or MLD message to a multicast address (RFC 3376, RFC 3810).
///
/// A snooping bridge stops forwarding a group to listeners that do not answer its queries. IPv6
/// neighbour discovery depends on such groups.
public enum GroupMessage: BitwiseCopyable, Sendable {
  case query
  /// A report that joins or leaves groups.
  case report

  /// Parses the IPv4 packet at `start`. Returns nil unless it is IGMP with a TTL of 1.
  public init?(ipv4 frame: Span<UInt8>, at start: Int) {
    guard let header = IPv4Header(frame.extracting(droppingFirst: start)),
      header.protocolNumber == 2, !header.isFragment, frame[start &+ 8] == 1,
      header.destination.bits >> 28 == 0xE, header.headerLength &+ 8 <= header.totalLength
    else { return nil }
    switch frame[start &+ header.headerLength] {
    case 0x11: self = .query
    case 0x12, 0x16, 0x17, 0x22: self = .report
    default: return nil
    }
  }

  /// Returns nil unless the packet is MLD from an address that routers do not forward.
  public init?(_ packet: IPv6HeaderChain, in frame: Span<UInt8>) {
    guard packet.destination.isMulticast, !packet.source.isUnicast, packet.identification == nil,
      let type: UInt8 = packet.messageType(in: frame)
    else { return nil }
    switch type {
    case 130: self = .query
    case 131, 132, 143: self = .report
    default: return nil
    }
  }
}
