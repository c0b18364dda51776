// SPDX-License-Identifier: Apache-2.0

public import Inet

/// A packet's 5-tuple and the other header fields that connection tracking needs.
///
/// For IPv6 the protocol is an `IPv6ConntrackProtocol` and the addresses are conntrack's 32-bit
/// forms.
public struct FlowTuple: BitwiseCopyable, Sendable {
  /// The offset of the IP header in the frame.
  public let start: Int
  /// The offset of the transport header.
  public let payload: Int
  /// The IPv4 protocol number, or an `IPv6ConntrackProtocol` value.
  public let transport: UInt8
  /// The fragment identification.
  public let identification: UInt32
  /// The more-fragments flag.
  public let hasMore: Bool
  /// Whether this is a non-first fragment.
  public let isLater: Bool
  /// The source address and port, 0 if the packet has none. For ICMP echo, the requester's port is
  /// the identifier and the responder's is its complement.
  public private(set) var source: SocketAddress
  /// The destination address and port. As in `source`, the port is 0 if the packet has none.
  public private(set) var destination: SocketAddress
  /// The TCP header's flags byte, or ACK (16) for other protocols.
  public private(set) var tcpFlags: UInt8 = 16
  /// Whether this is a TCP SYN without ACK, or an echo request.
  public private(set) var isOpening: Bool = false
  /// Whether this is an ICMP error, which quotes a packet after its 8-byte header (RFC 792).
  public private(set) var isError: Bool = false

  /// Parses the IPv4 packet at `start`. Returns nil if its headers are truncated.
  ///
  /// A packet quoted in an ICMP error needs only 8 bytes of transport header.
  public init?(_ frame: Span<UInt8>, at start: Int, isQuoted: Bool = false) {
    guard start &+ 20 <= frame.count, frame[start] >> 4 == 4, frame[start] & 15 >= 5 else {
      return nil
    }
    self.start = start
    payload = start &+ Int(frame[start] & 15) &* 4
    transport = frame[start &+ IPv4Layout.protocolNumber]
    identification = UInt32(frame.loadUInt16(at: start &+ 4))
    let flags = frame.loadUInt16(at: start &+ IPv4Layout.flagsAndOffset)
    hasMore = flags & IPv4Layout.moreFragments != 0
    isLater = flags & IPv4Layout.offsetMask != 0
    source = SocketAddress(frame.loadIPv4Address(at: start &+ IPv4Layout.source), port: 0)
    destination = SocketAddress(frame.loadIPv4Address(at: start &+ IPv4Layout.destination), port: 0)
    let (isTCP, isICMP) = (transport == IPProtocol.tcp, transport == IPProtocol.icmp)
    guard !isLater, isTCP || isICMP || transport == IPProtocol.udp || transport == 132 else {
      if IPv6ConntrackProtocol.includes(transport) { return nil }
      return
    }
    // Use the IP length, so that padding cannot be mistaken for a header (RFC 1858, section 3).
    let end = min(frame.count, start &+ Int(frame.loadUInt16(at: start &+ 2)))
    guard payload &+ (isTCP && !isQuoted ? 20 : 8) <= end else { return nil }
    var ports = (frame.loadUInt16(at: payload), frame.loadUInt16(at: payload &+ 2))
    if isTCP, !isQuoted { tcpFlags = frame[payload &+ 13] }
    isOpening = isICMP ? frame[payload] == 8 : tcpFlags & 0x12 == 2
    if isICMP {
      let (type, echo) = (frame[payload], frame.loadUInt16(at: payload &+ 4))
      isError = type == 3 || type == 11 || type == 12
      ports = type == 8 ? (echo, ~echo) : type == 0 ? (~echo, echo) : (0, 0)
    }
    source = SocketAddress(source.address, port: ports.0)
    destination = SocketAddress(destination.address, port: ports.1)
  }

  /// Parses the IPv6 packet at `start`. Returns nil if it is truncated or source-routed.
  public init?(
    _ packet: IPv6HeaderChain, in frame: Span<UInt8>, at start: Int,
    as addresses: (source: IPv4Address, destination: IPv4Address), isQuoted: Bool = false
  ) {
    guard !packet.isRouted else { return nil }
    (self.start, payload) = (start, packet.payload)
    (transport, identification) = (
      IPv6ConntrackProtocol.of(packet.transport), packet.identification ?? 0
    )
    (hasMore, isLater) = (packet.hasMore, packet.isLater)
    var ports: (UInt16, UInt16) = (UInt16(packet.transport), UInt16(packet.transport))
    if !isLater, transport != IPv6ConntrackProtocol.other {
      let hasFlags: Bool = transport == IPv6ConntrackProtocol.tcp && !isQuoted
      guard payload &+ (hasFlags ? 20 : 8) <= packet.end else { return nil }
      ports = (frame.loadUInt16(at: payload), frame.loadUInt16(at: payload &+ 2))
      if hasFlags { tcpFlags = frame[payload &+ 13] }
      isOpening = tcpFlags & 0x12 == 2
      if transport == IPv6ConntrackProtocol.icmp {
        let (type, echo): (UInt8, UInt16) = (frame[payload], frame.loadUInt16(at: payload &+ 4))
        (isOpening, isError) = (type == 128, type < 128)
        ports = type == 128 ? (echo, ~echo) : type == 129 ? (~echo, echo) : (0, 0)
      }
    }
    source = SocketAddress(addresses.source, port: ports.0)
    destination = SocketAddress(addresses.destination, port: ports.1)
  }

  public var isIPv6: Bool { IPv6ConntrackProtocol.includes(transport) }

  public var isTCP: Bool { transport == IPProtocol.tcp || transport == IPv6ConntrackProtocol.tcp }

  /// Whether this is ICMP or ICMPv6.
  public var isICMP: Bool {
    transport == IPProtocol.icmp || transport == IPv6ConntrackProtocol.icmp
  }

  /// Applies NAT to an IPv6 packet and updates its checksum. Returns the checksum delta of the
  /// addresses.
  @_lifetime(frame: copy frame)
  @discardableResult
  public func rewrite(
    ipv6 frame: inout MutableSpan<UInt8>, source new: (address: IPv6Address, port: UInt16),
    destination other: (address: IPv6Address, port: UInt16), within error: FlowTuple? = nil
  ) -> UInt64 {
    let addresses: UInt64 =
      Self.replace(&frame, at: start &+ IPv6Layout.source, new.address)
      &+ Self.replace(&frame, at: start &+ IPv6Layout.destination, other.address)
    var change: UInt64 = addresses
    let isUDP: Bool = transport == IPv6ConntrackProtocol.udp
    if !isLater, isTCP || isUDP {
      change &+= Self.replace(&frame, at: payload, UInt32(new.port) << 16 | UInt32(other.port))
    }
    if let error {
      Self.repair(&frame, at: error.payload &+ 2, by: change)
    } else if !isLater, isTCP || isICMP || isUDP && frame.span.loadUInt16(at: payload &+ 6) != 0 {
      let place: Int = payload &+ (isTCP ? 16 : isUDP ? 6 : 2)
      Self.repair(&frame, at: place, by: change)
      if isUDP, frame.span.loadUInt16(at: place) == 0 { frame.store(UInt16.max, at: place) }
    }
    return addresses
  }

  /// Applies NAT to an IPv4 packet and updates its checksums (RFC 3022, section 4.2).
  ///
  /// Only TCP and UDP ports are rewritten. `error` is the enclosing ICMP error of a quoted packet.
  @_lifetime(frame: copy frame)
  public func rewrite(
    _ frame: inout MutableSpan<UInt8>, source new: SocketAddress, destination other: SocketAddress,
    within error: FlowTuple? = nil
  ) {
    let addresses =
      Self.replace(&frame, at: start &+ IPv4Layout.source, new.address.bits)
      &+ Self.replace(&frame, at: start &+ IPv4Layout.destination, other.address.bits)
    Self.repair(&frame, at: start &+ 10, by: addresses)
    guard !isLater, transport == IPProtocol.tcp || transport == IPProtocol.udp else { return }
    let ports = Self.replace(&frame, at: payload, UInt32(new.port) << 16 | UInt32(other.port))
    if let error { return Self.repair(&frame, at: error.payload &+ 2, by: ports) }
    guard transport == IPProtocol.udp else {
      return Self.repair(&frame, at: payload &+ 16, by: addresses &+ ports)
    }
    // A UDP checksum of 0 means none (RFC 768).
    let place = payload &+ 6
    guard frame.span.loadUInt16(at: place) != 0 else { return }
    Self.repair(&frame, at: place, by: addresses &+ ports)
    if frame.span.loadUInt16(at: place) == 0 { frame.store(UInt16.max, at: place) }
  }

  /// Stores `value` and returns the checksum delta.
  @_lifetime(frame: copy frame)
  private static func replace(
    _ frame: inout MutableSpan<UInt8>, at place: Int, _ value: UInt32
  ) -> UInt64 {
    let old = frame.span.loadUInt32(at: place)
    frame.store(value, at: place)
    return UInt64(~old) &+ UInt64(value)
  }

  @_lifetime(frame: copy frame)
  private static func replace(
    _ frame: inout MutableSpan<UInt8>, at place: Int, _ value: IPv6Address
  ) -> UInt64 {
    replace(&frame, at: place, UInt32(value.high >> 32))
      &+ replace(&frame, at: place &+ 4, UInt32(truncatingIfNeeded: value.high))
      &+ replace(&frame, at: place &+ 8, UInt32(value.low >> 32))
      &+ replace(&frame, at: place &+ 12, UInt32(truncatingIfNeeded: value.low))
  }

  @_lifetime(frame: copy frame)
  private static func repair(_ frame: inout MutableSpan<UInt8>, at place: Int, by change: UInt64) {
    let old = frame.span.loadUInt16(at: place)
    frame.store(~InternetChecksum.fold(UInt64(~old) &+ change), at: place)
  }
}
