// SPDX-License-Identifier: Apache-2.0

public import Inet

/// Offsets in an ARP packet for Ethernet and IPv4 (RFC 826).
@usableFromInline
enum ARPLayout {
  @usableFromInline static let hardwareType = 0
  @usableFromInline static let protocolType = 2
  @usableFromInline static let addressLengths = 4
  @usableFromInline static let operation = 6
  @usableFromInline static let senderMAC = 8
  @usableFromInline static let senderAddress = 14
  @usableFromInline static let targetMAC = 18
  @usableFromInline static let targetAddress = 24
  @usableFromInline static let length = 28

  /// Hardware type 1, Ethernet, and protocol type 0x0800, IPv4.
  @usableFromInline static let types: UInt32 = 0x0001_0800
  /// A hardware address of 6 bytes and a protocol address of 4.
  @usableFromInline static let lengths: UInt16 = 0x0604
}

/// The ARP opcode.
public struct ARPOperation: RawRepresentable, Hashable, Sendable, BitwiseCopyable {
  public let rawValue: UInt16

  @inlinable
  @inline(__always)
  public init(rawValue: UInt16) {
    self.rawValue = rawValue
  }

  @inlinable public static var request: ARPOperation { ARPOperation(rawValue: 1) }
  @inlinable public static var reply: ARPOperation { ARPOperation(rawValue: 2) }
}

/// A read-only view of an ARP packet.
public struct ARPHeader: ~Escapable {
  @usableFromInline let bytes: Span<UInt8>

  public static let length = 28

  /// Returns nil unless `bytes` holds a complete Ethernet/IPv4 ARP packet. Accepts any opcode.
  @inlinable
  @inline(__always)
  @_lifetime(copy bytes)
  public init?(_ bytes: Span<UInt8>) {
    guard bytes.count >= ARPLayout.length,
      bytes.loadUInt32(at: ARPLayout.hardwareType) == ARPLayout.types,
      bytes.loadUInt16(at: ARPLayout.addressLengths) == ARPLayout.lengths
    else { return nil }
    self.bytes = bytes
  }

  @inlinable public var operation: ARPOperation {
    @inline(__always) get { ARPOperation(rawValue: bytes.loadUInt16(at: ARPLayout.operation)) }
  }

  @inlinable public var senderMAC: MACAddress {
    @inline(__always) get { bytes.loadMACAddress(at: ARPLayout.senderMAC) }
  }

  /// 0.0.0.0 in a probe (RFC 5227).
  @inlinable public var senderAddress: IPv4Address {
    @inline(__always) get { bytes.loadIPv4Address(at: ARPLayout.senderAddress) }
  }

  /// Unused in a request.
  @inlinable public var targetMAC: MACAddress {
    @inline(__always) get { bytes.loadMACAddress(at: ARPLayout.targetMAC) }
  }

  @inlinable public var targetAddress: IPv4Address {
    @inline(__always) get { bytes.loadIPv4Address(at: ARPLayout.targetAddress) }
  }
}

/// An ARP packet as a value.
public struct ARPPacket: Hashable, Sendable, BitwiseCopyable {
  public var operation: ARPOperation
  public var senderMAC: MACAddress
  public var senderAddress: IPv4Address
  public var targetMAC: MACAddress
  public var targetAddress: IPv4Address

  /// Bytes of an Ethernet frame with an ARP packet, without padding to Ethernet's minimum.
  public static let frameLength = 42

  /// Creates a request with a zero `targetMAC`.
  @inlinable
  public init(request targetAddress: IPv4Address, from mac: MACAddress, address: IPv4Address) {
    operation = .request
    senderMAC = mac
    senderAddress = address
    targetMAC = .zero
    self.targetAddress = targetAddress
  }

  /// Creates a reply stating that the requested address is at `mac`.
  @inlinable
  public init(replyTo request: ARPPacket, from mac: MACAddress) {
    operation = .reply
    senderMAC = mac
    senderAddress = request.targetAddress
    targetMAC = request.senderMAC
    targetAddress = request.senderAddress
  }

  @inlinable
  public init(_ header: borrowing ARPHeader) {
    operation = header.operation
    senderMAC = header.senderMAC
    senderAddress = header.senderAddress
    targetMAC = header.targetMAC
    targetAddress = header.targetAddress
  }

  /// Writes 28 bytes at `offset`.
  @inlinable
  @_lifetime(bytes: copy bytes)
  public func encode(into bytes: inout MutableSpan<UInt8>, at offset: Int = 0) {
    precondition(
      offset >= 0 && bytes.count &- offset >= ARPLayout.length, "an ARP packet needs 28 bytes")
    bytes.store(ARPLayout.types, at: offset &+ ARPLayout.hardwareType)
    bytes.store(ARPLayout.lengths, at: offset &+ ARPLayout.addressLengths)
    bytes.store(operation.rawValue, at: offset &+ ARPLayout.operation)
    bytes.store(senderMAC, at: offset &+ ARPLayout.senderMAC)
    bytes.store(senderAddress, at: offset &+ ARPLayout.senderAddress)
    bytes.store(targetMAC, at: offset &+ ARPLayout.targetMAC)
    bytes.store(targetAddress, at: offset &+ ARPLayout.targetAddress)
  }

  /// Writes a 42-byte gratuitous ARP frame: a broadcast request with `address` as both sender and
  /// target (RFC 5227, section 3; RFC 5944, section 4.6).
  @inlinable
  @_lifetime(frame: copy frame)
  public static func gratuitous(
    sender: MACAddress, address: IPv4Address, into frame: inout MutableSpan<UInt8>
  ) {
    precondition(frame.count >= frameLength, "a frame with an ARP packet needs 42 bytes")
    EthernetFields(destination: .broadcast, source: sender, etherType: .arp).encode(into: &frame)
    ARPPacket(request: address, from: sender, address: address)
      .encode(into: &frame, at: EthernetLayout.length)
  }
}

extension ARPOperation: CustomStringConvertible {
  public var description: String {
    switch self {
    case .request: "request"
    case .reply: "reply"
    default: "operation \(rawValue)"
    }
  }
}

extension ARPPacket: CustomStringConvertible {
  public var description: String {
    "ARP \(operation): \(senderAddress) at \(senderMAC), for \(targetAddress) at \(targetMAC)"
  }
}
