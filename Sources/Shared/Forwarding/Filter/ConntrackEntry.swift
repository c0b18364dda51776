// SPDX-License-Identifier: Apache-2.0

public import Inet

/// The way in which a frame passes a station's port.
public enum FlowDirection: BitwiseCopyable, Sendable {
  /// The station sends it.
  case egress
  /// The station receives it.
  case ingress
}

/// Both ends of a connection as a port sees them, which is the same for both directions.
public struct ConnectionKey: BitwiseCopyable, Sendable, Equatable {
  /// The station's address above that of the other end.
  public let addresses: UInt64
  /// From the top: their ports in the same order, the protocol's number, and 24 zeros.
  public let ports: UInt64

  /// Stands for the protocol of later fragments, whose "ports" tell of which packet they are.
  public static var fragments: UInt8 { 44 }
  /// Stands for the protocol of what is no connection, but a client's affinity to a replica.
  ///
  /// The local "port" is the frontend's protocol, and the "receiver" the timeout in seconds.
  public static var affinity: UInt8 { 255 }

  /// Takes both words.
  @inlinable
  public init(addresses: UInt64, ports: UInt64) {
    self.addresses = addresses
    self.ports = ports
  }

  /// Pairs two ends.
  public init(local: SocketAddress, remote: SocketAddress, transport: UInt8) {
    addresses = UInt64(local.address.bits) << 32 | UInt64(remote.address.bits)
    ports = UInt64(local.port) << 48 | UInt64(remote.port) << 32 | UInt64(transport) << 24
  }

  /// The station's end.
  public var local: SocketAddress { Self.end(addresses >> 32, ports >> 48) }
  /// The other end.
  public var remote: SocketAddress { Self.end(addresses, ports >> 32) }
  /// The protocol's number in IPv4, or an `IPv6Transport`.
  public var transport: UInt8 { UInt8(truncatingIfNeeded: ports >> 24) }
  /// Whether it is one of IPv6; `ConntrackTable.shorten` says what its addresses are then.
  public var isIPv6: Bool { IPv6Transport.includes(transport) }
  /// The protocol's number, in either family.
  public var protocolNumber: UInt8 {
    transport == IPv6Transport.other
      ? UInt8(truncatingIfNeeded: local.port) : IPv6Transport.number(of: transport)
  }
  /// As the other end sees it.
  public var reversed: Self { Self(local: remote, remote: local, transport: transport) }

  private static func end(_ address: UInt64, _ port: UInt64) -> SocketAddress {
    SocketAddress(
      IPv4Address(bits: UInt32(truncatingIfNeeded: address)), port: UInt16(truncatingIfNeeded: port)
    )
  }

  /// A number whose upper bits depend on all of it.
  @inlinable
  @inline(__always)
  public func hash(seed: UInt64) -> UInt64 {
    let first = (addresses ^ seed) &* 0x9E37_79B9_7F4A_7C15
    let second = (first ^ first >> 32 ^ ports >> 24) &* 0xD6E8_FEB8_6659_FD93
    return (second ^ second >> 32) &* 0x9E37_79B9_7F4A_7C15
  }
}

/// An entry of the `ConntrackTable`, as it was read or is to be written.
///
/// One that is translated has a second entry, its partner, for the answers.
public struct ConntrackEntry: BitwiseCopyable, Sendable {
  /// The bits of `flags`, as they lie in the table.
  public enum Flag {
    /// It holds for frames in a direction.
    @inlinable
    public static func passes(_ direction: FlowDirection) -> UInt64 {
      direction == .egress ? 1 << 23 : 1 << 22
    }
    /// Its frames get other addresses.
    @inlinable public static var translated: UInt64 { 1 << 21 }
    /// The station is its own replica: frames go back to it, as if from the frontend.
    public static var hairpin: UInt64 { 1 << 20 }
    /// The station opened it.
    public static var openedHere: UInt64 { 1 << 19 }
    /// The stamp: for which port and which version of the rules it was admitted.
    @inlinable public static var stamp: UInt64 { 1 << 19 - 1 }
  }

  /// The bits of `marks`, as they lie in the table.
  public enum Mark {
    /// A frame has passed since the last sweep.
    @inlinable public static var seen: UInt64 { 1 }
    /// Both ends have spoken, in TCP with an ACK; one bit for each direction.
    public static var answered: UInt64 { 2 | 4 }
    /// Both ends have sent a FIN; one bit for each direction.
    public static var closed: UInt64 { 8 | 16 }
    /// The last frame was a reset; any other takes this away, as the ends may have ignored that
    /// reset (RFC 7857, section 2).
    @inlinable public static var reset: UInt64 { 32 }

    /// Those that a frame leaves; the flags of what is not TCP are those of an ACK.
    @inlinable
    @inline(__always)
    public static func of(tcpFlags: UInt8, _ direction: FlowDirection) -> UInt64 {
      let flags = UInt64(tcpFlags)
      let own: UInt64 = (flags & 16) >> 3 | (flags & 1) << 3
      return seen | (direction == .egress ? own : own << 1) | (flags & 4) << 3
    }
  }

  /// What its frames have when they come.
  public let key: ConnectionKey
  /// What they have when they go on.
  public let translation: ConnectionKey
  /// See `Flag`.
  public let flags: UInt64
  /// Whom translated frames of the station go to: a replica, or the gateway of a return path.
  public let receiver: MACAddress
  /// See `Mark`.
  public internal(set) var marks: UInt64 = 0
  /// Its place in the table.
  public internal(set) var slot: Int = 0

  /// One that is in no table yet.
  public init(
    _ key: ConnectionKey, as translation: ConnectionKey, flags: UInt64, receiver: MACAddress
  ) {
    self.key = key
    self.translation = translation
    self.flags = flags
    self.receiver = receiver
  }

  /// Whether it has a flag.
  public func has(_ flag: UInt64) -> Bool { flags & flag != 0 }

  /// Whether somebody else opened it, and answers go back by the gateway that it came through.
  public var hasReturnPath: Bool {
    flags & (Flag.translated | Flag.hairpin | Flag.openedHere) == Flag.translated
  }

  /// The partner that it needs if it is translated.
  public var inverse: ConntrackEntry {
    guard has(Flag.hairpin) else {
      let both = Flag.passes(.egress) | Flag.passes(.ingress)
      return ConntrackEntry(translation, as: key, flags: flags ^ both, receiver: receiver)
    }
    return ConntrackEntry(
      translation.reversed, as: key.reversed, flags: flags ^ Flag.openedHere, receiver: receiver)
  }
}

/// A connection that a station's own kernel knows of.
public struct ExistingConnection: Sendable, Equatable {
  /// Its ends, of which the station's is the local one.
  public let key: ConnectionKey
  /// Whether the station opened it.
  public let isOpenedHere: Bool
  /// For IPv6 its addresses, of which the key says nothing.
  public var ipv6: Addresses?

  /// Those of both ends.
  public struct Addresses: Sendable, Equatable {
    /// The station's.
    public let local: IPv6Address
    /// The other one.
    public let remote: IPv6Address

    /// Pairs them.
    public init(local: IPv6Address, remote: IPv6Address) {
      (self.local, self.remote) = (local, remote)
    }
  }

  /// Describes one.
  public init(_ key: ConnectionKey, isOpenedHere: Bool) {
    self.key = key
    self.isOpenedHere = isOpenedHere
  }
}
