// SPDX-License-Identifier: Apache-2.0

public import Inet
public import Wire

/// The outer headers and key of a sleeve probe to an address other than its link's.
public struct ProbePath: BitwiseCopyable, Sendable, Equatable {
  public let template: VXLANTemplate
  /// The outer addresses, if the template is IPv6.
  public let ipv6: OuterIPv6Addresses
  /// The `FrameKeys` index of the transmit key, or `EndpointRecord.noKey` if unencrypted.
  public let sealing: UInt16
  public let port: PortIndex

  public init(_ record: EndpointRecord) {
    (template, ipv6, sealing, port) = (record.template, record.ipv6, record.sealing, record.port)
  }
}

/// The local UDP ports, besides the mesh port, of sleeve links through NATs with random mappings.
public enum TraversalPorts {
  /// Between Linux's ephemeral ports and the ports of lanes.
  @inlinable public static var range: Range<UInt16> { 61_184..<62_208 }

  /// Sleeve sends no VNI, so a template stores two things in that field: the source port and, in
  /// the top bit, whether datagrams over IPv4 get a UDP checksum.
  public static func network(sourcePort: UInt16, hasChecksum: Bool = false) -> VirtualNetwork {
    VirtualNetwork(
      bits: (range.contains(sourcePort) ? UInt32(sourcePort) : 0) | (hasChecksum ? 1 << 23 : 0))
  }

  @inlinable
  @inline(__always)
  public static func hasChecksum(_ template: VXLANTemplate) -> Bool {
    template.network.bits & 1 << 23 != 0
  }

  @inlinable
  @inline(__always)
  public static func sourcePort(of template: VXLANTemplate, meshPort: UInt16) -> UInt16 {
    let bits: UInt32 = template.network.bits
    return bits & 0xFF00 == 0 ? meshPort : UInt16(truncatingIfNeeded: bits)
  }
}
