// SPDX-License-Identifier: Apache-2.0

/// Offsets in the parts of inner packets that only the flow hash reads.
@usableFromInline
enum FlowHashFieldOffsets {
  /// IPv4 source and destination together, eight bytes.
  @usableFromInline static let ipv4Addresses = 12
  /// The next header of IPv6 (RFC 8200, section 3).
  @usableFromInline static let ipv6NextHeader = 6
  @usableFromInline static let ipv6Addresses = 8
  @usableFromInline static let ipv6Length = 40
  /// Both ports of TCP or UDP together.
  @usableFromInline static let portsLength = 4
}

/// Odd constants taken from the fractional parts of √2, √3, √5 and √7.
@usableFromInline
enum FlowHashConstants {
  @usableFromInline static let frame: UInt64 = 0x6A09_E667_F3BC_C909
  @usableFromInline static let addresses: UInt64 = 0xBB67_AE85_84CA_A73B
  @usableFromInline static let moreAddresses: UInt64 = 0x3C6E_F372_FE94_F82B
  @usableFromInline static let transport: UInt64 = 0xA54F_F53A_5F1D_36F1
}

/// Returns a hash of an inner frame's flow, or 0 if it has no Ethernet header.
///
/// Covers the MAC addresses, the EtherType, the IP addresses and protocol, and the ports of
/// unfragmented TCP and UDP. `FragmentPorts` adds the ports for fragments.
///
/// The hash is for ECMP and is not collision-resistant, since collisions affect only the sender's
/// own flows.
public func flowHash(_ innerFrame: Span<UInt8>) -> UInt32 {
  FlowHashInput(innerFrame)?.hash ?? 0
}

/// Fast path of `flowHash` for unfragmented TCP or UDP over IPv4 without options. Returns nil for
/// other frames.
@inlinable
@inline(__always)
public func flowHash(_ words: HeaderWords) -> UInt32? {
  let protocolNumber = words.protocolNumber
  guard words.isPlainIPv4, words.isWhole, hasPorts(protocolNumber) else { return nil }
  return FlowHashInput(
    stations: words.stations, source: UInt32(truncatingIfNeeded: words.type), etherType: .ipv4,
    addresses: words.addresses >> 16 | words.ports << 48, protocolNumber: protocolNumber,
    ports: UInt32(truncatingIfNeeded: words.ports >> 16)
  ).hash
}

/// The outer UDP source port for a flow: the dynamic range, 49,152 to 65,535 (RFC 6335, section 6),
/// as RFC 7348 section 5 recommends.
@inlinable
@inline(__always)
public func outerSourcePort(_ hash: UInt32) -> UInt16 {
  0xC000 | UInt16(truncatingIfNeeded: hash >> 18)
}

/// The fields of the flow hash. Addresses and ports are loaded little-endian.
@usableFromInline
struct FlowHashInput {
  /// The destination MAC and the first two bytes of the source MAC.
  @usableFromInline let stations: UInt64
  /// The last four bytes of the source MAC.
  @usableFromInline let source: UInt32
  @usableFromInline let etherType: EtherType
  /// Both IPv4 addresses, or a hash of both IPv6 addresses.
  @usableFromInline var addresses: UInt64
  @usableFromInline var protocolNumber: UInt8
  @usableFromInline var ports: UInt32

  @inlinable
  @inline(__always)
  init(
    stations: UInt64, source: UInt32, etherType: EtherType, addresses: UInt64 = 0,
    protocolNumber: UInt8 = 0, ports: UInt32 = 0
  ) {
    self.stations = stations
    self.source = source
    self.etherType = etherType
    self.addresses = addresses
    self.protocolNumber = protocolNumber
    self.ports = ports
  }

  @inline(__always)
  init?(_ frame: Span<UInt8>) {
    guard let ethernet = EthernetHeader(frame) else { return nil }
    self.init(
      stations: frame.loadUInt64(at: 0).byteSwapped, source: frame.loadUInt32(at: 8).byteSwapped,
      etherType: ethernet.etherType)
    let packet = frame.extracting(droppingFirst: EthernetLayout.length)
    switch ethernet.etherType {
    case .ipv4: addIPv4(packet)
    case .ipv6: addIPv6(packet)
    default: break
    }
  }

  @inlinable var hash: UInt32 {
    @inline(__always) get {
      let kind = UInt64(etherType.rawValue) << 8 | UInt64(protocolNumber)
      // Multiply first, so that differences here cannot cancel differences in other fields.
      let rest = (UInt64(ports) | UInt64(source) << 32) &* FlowHashConstants.transport
      let mixed = mix(
        stations ^ rest ^ FlowHashConstants.frame,
        addresses ^ kind << 13 ^ FlowHashConstants.addresses)
      return UInt32(truncatingIfNeeded: mixed ^ mixed >> 32)
    }
  }

  mutating func addIPv4(_ packet: Span<UInt8>) {
    guard let header = IPv4Header(packet) else { return }
    addresses = packet.loadUInt64(at: FlowHashFieldOffsets.ipv4Addresses).byteSwapped
    protocolNumber = header.protocolNumber
    guard !header.isFragment else { return }
    addPorts(
      packet.extracting(first: header.totalLength).extracting(droppingFirst: header.headerLength))
  }

  mutating func addIPv6(_ packet: Span<UInt8>) {
    guard packet.count >= FlowHashFieldOffsets.ipv6Length, packet[0] >> 4 == 6 else { return }
    let first = FlowHashFieldOffsets.ipv6Addresses
    addresses =
      mix(
        packet.loadUInt64(at: first),
        packet.loadUInt64(at: first &+ 8) ^ FlowHashConstants.addresses)
      ^ mix(
        packet.loadUInt64(at: first &+ 16) ^ FlowHashConstants.transport,
        packet.loadUInt64(at: first &+ 24) ^ FlowHashConstants.moreAddresses)
    // A fragment's next header is the fragment header, 44, and not that of its transport.
    protocolNumber = packet[FlowHashFieldOffsets.ipv6NextHeader]
    addPorts(packet.extracting(droppingFirst: FlowHashFieldOffsets.ipv6Length))
  }

  mutating func addPorts(_ payload: Span<UInt8>) {
    guard hasPorts(protocolNumber), payload.count >= FlowHashFieldOffsets.portsLength else {
      return
    }
    ports = payload.loadUInt32(at: 0).byteSwapped
  }
}

@inlinable
@inline(__always)
func hasPorts(_ protocolNumber: UInt8) -> Bool {
  protocolNumber == IPProtocol.tcp || protocolNumber == IPProtocol.udp
}

/// Multiplies to 128 bits and folds the halves, so that each input bit reaches each output bit.
@inlinable
@inline(__always)
func mix(_ left: UInt64, _ right: UInt64) -> UInt64 {
  let product = left.multipliedFullWidth(by: right)
  return product.high ^ product.low
}
