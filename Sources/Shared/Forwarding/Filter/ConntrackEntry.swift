// SPDX-License-Identifier: Apache-2.0

public import Inet

/// The direction of a frame from the container's point of view.
public enum FlowDirection: BitwiseCopyable, Sendable {
  /// Sent by the container.
  case egress
  /// Received by the container.
  case ingress
}

/// A connection's 5-tuple in local/remote order, so that both directions have the same key.
public struct ConnectionKey: BitwiseCopyable, Sendable, Hashable {
  /// The local address in the high half and the remote address in the low half.
  public let addresses: UInt64
  /// From the most significant bit: local port, remote port, protocol and 24 zero bits.
  public let ports: UInt64

  /// The pseudo-protocol of fragment entries, whose port fields identify the packet.
  public static var fragments: UInt8 { 44 }
  /// The pseudo-protocol of entries that pin a client to a replica.
  ///
  /// The local port holds the frontend's protocol, and the entry's `receiver` the timeout in
  /// seconds.
  public static var affinity: UInt8 { 255 }

  @inlinable
  public init(addresses: UInt64, ports: UInt64) {
    self.addresses = addresses
    self.ports = ports
  }

  public init(local: SocketAddress, remote: SocketAddress, transport: UInt8) {
    addresses = UInt64(local.address.bits) << 32 | UInt64(remote.address.bits)
    ports = UInt64(local.port) << 48 | UInt64(remote.port) << 32 | UInt64(transport) << 24
  }

  /// The container's address and port.
  public var local: SocketAddress { Self.end(addresses >> 32, ports >> 48) }
  public var remote: SocketAddress { Self.end(addresses, ports >> 32) }
  /// The IPv4 protocol number, or an `IPv6ConntrackProtocol` value.
  public var transport: UInt8 { UInt8(truncatingIfNeeded: ports >> 24) }
  /// Whether the connection is IPv6, with addresses mapped by `ConntrackTable.shorten`.
  public var isIPv6: Bool { IPv6ConntrackProtocol.includes(transport) }
  /// The IP protocol number, for either address family.
  public var protocolNumber: UInt8 {
    transport == IPv6ConntrackProtocol.other
      ? UInt8(truncatingIfNeeded: local.port) : IPv6ConntrackProtocol.number(of: transport)
  }
  /// Whether NAT can change the ports, which is the case for TCP and UDP.
  public var hasTranslatablePorts: Bool { protocolNumber == 6 || protocolNumber == 17 }
  /// The key with local and remote swapped.
  public var reversed: Self { Self(local: remote, remote: local, transport: transport) }

  private static func end(_ address: UInt64, _ port: UInt64) -> SocketAddress {
    SocketAddress(
      IPv4Address(bits: UInt32(truncatingIfNeeded: address)), port: UInt16(truncatingIfNeeded: port)
    )
  }

  /// Returns a hash whose high bits depend on the whole key.
  @inlinable
  @inline(__always)
  public func hash(seed: UInt64) -> UInt64 {
    let first = (addresses ^ seed) &* 0x9E37_79B9_7F4A_7C15
    let second = (first ^ first >> 32 ^ ports >> 24) &* 0xD6E8_FEB8_6659_FD93
    return (second ^ second >> 32) &* 0x9E37_79B9_7F4A_7C15
  }
}

/// A decoded copy of a `ConntrackTable` entry.
///
/// A translated connection has a second entry, its partner, for the reply direction.
public struct ConntrackEntry: BitwiseCopyable, Sendable {
  /// The bits of `flags`, in table layout.
  public enum Flag {
    /// The entry matches frames in this direction.
    @inlinable
    public static func passes(_ direction: FlowDirection) -> UInt64 {
      direction == .egress ? 1 << 23 : 1 << 22
    }
    /// The connection is subject to NAT.
    @inlinable public static var translated: UInt64 { 1 << 21 }
    /// The client is its own replica. Frames return to it with the frontend as their source.
    public static var hairpin: UInt64 { 1 << 20 }
    /// The local container opened the connection.
    public static var openedHere: UInt64 { 1 << 19 }
    /// The mask for the port and policy version under which the connection was allowed.
    @inlinable public static var stamp: UInt64 { 1 << 19 - 1 }
  }

  /// The connection state bits of `marks`, in table layout.
  public enum Mark {
    /// A frame has passed since the last sweep.
    @inlinable public static var seen: UInt64 { 1 }
    /// One bit per direction, set by any packet or, for TCP, by an ACK.
    public static var answered: UInt64 { 2 | 4 }
    /// Both ends have sent a FIN; one bit for each direction.
    public static var closed: UInt64 { 8 | 16 }
    /// The last packet was an RST. Any other packet clears this, because the endpoints may have
    /// ignored the reset (RFC 7857, section 2).
    @inlinable public static var reset: UInt64 { 32 }
    /// The replica is lost, so the client gets a reset. Takes effect with the next policy version.
    public static var aborted: UInt64 { 64 }
    /// Returns the marks that a packet sets. Pass the ACK flag for non-TCP packets.
    @inlinable
    @inline(__always)
    public static func of(tcpFlags: UInt8, _ direction: FlowDirection) -> UInt64 {
      let flags = UInt64(tcpFlags)
      let own: UInt64 = (flags & 16) >> 3 | (flags & 1) << 3
      return seen | (direction == .egress ? own : own << 1) | (flags & 4) << 3
    }
  }

  /// The tuple before NAT.
  public let key: ConnectionKey
  /// The tuple after NAT.
  public let translation: ConnectionKey
  /// The entry's properties, such as the directions that it matches, as `Flag` bits.
  public let flags: UInt64
  /// The destination MAC of translated egress frames: a replica or a return path gateway.
  public internal(set) var receiver: MACAddress
  /// The connection state that packets have shown so far, as `Mark` bits.
  public internal(set) var marks: UInt64 = 0
  /// The entry's index in the table.
  public internal(set) var slot: Int = 0

  public init(
    _ key: ConnectionKey, as translation: ConnectionKey, flags: UInt64, receiver: MACAddress
  ) {
    self.key = key
    self.translation = translation
    self.flags = flags
    self.receiver = receiver
  }

  public func has(_ flag: UInt64) -> Bool { flags & flag != 0 }

  /// Whether this is an inbound connection whose replies return through its ingress gateway.
  public var hasReturnPath: Bool {
    flags & (Flag.translated | Flag.hairpin | Flag.openedHere) == Flag.translated
  }

  /// The entry for the opposite direction of a translated connection.
  public var inverse: ConntrackEntry {
    guard has(Flag.hairpin) else {
      let both = Flag.passes(.egress) | Flag.passes(.ingress)
      return ConntrackEntry(translation, as: key, flags: flags ^ both, receiver: receiver)
    }
    return ConntrackEntry(
      translation.reversed, as: key.reversed, flags: flags ^ Flag.openedHere, receiver: receiver)
  }
}

/// A connection found in a container's own network stack.
public struct ExistingConnection: Sendable, Equatable {
  /// The container is the local end.
  public let key: ConnectionKey
  /// Whether the container opened the connection.
  public let isOpenedHere: Bool
  /// The full addresses of an IPv6 connection. The key's addresses are then unused.
  public var ipv6: Addresses?
  /// Where the host's NAT has directed the connection, if Weft has to go on translating it.
  public var replica: SocketAddress?

  public struct Addresses: Sendable, Equatable {
    public let local: IPv6Address
    public let remote: IPv6Address

    public init(local: IPv6Address, remote: IPv6Address) {
      (self.local, self.remote) = (local, remote)
    }
  }

  public init(_ key: ConnectionKey, isOpenedHere: Bool) {
    self.key = key
    self.isOpenedHere = isOpenedHere
  }
}
