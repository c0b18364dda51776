// SPDX-License-Identifier: Apache-2.0

public import Inet

/// Offsets and bits in an IPv4 header (RFC 791, section 3.1).
@usableFromInline
enum IPv4Layout {
  @usableFromInline static let versionAndLength = 0
  @usableFromInline static let dscpAndECN = 1
  @usableFromInline static let totalLength = 2
  @usableFromInline static let identification = 4
  @usableFromInline static let flagsAndOffset = 6
  @usableFromInline static let timeToLive = 8
  @usableFromInline static let protocolNumber = 9
  @usableFromInline static let headerChecksum = 10
  @usableFromInline static let source = 12
  @usableFromInline static let destination = 16
  @usableFromInline static let minimumLength = 20

  @usableFromInline static let reserved: UInt16 = 0x8000
  @usableFromInline static let dontFragment: UInt16 = 0x4000
  @usableFromInline static let moreFragments: UInt16 = 0x2000
  /// In units of eight bytes.
  @usableFromInline static let offsetMask: UInt16 = 0x1FFF
}

/// IP protocol numbers (RFC 5237).
public enum IPProtocol {
  /// ICMP (RFC 792).
  public static let icmp: UInt8 = 1
  /// TCP (RFC 9293).
  public static let tcp: UInt8 = 6
  /// UDP (RFC 768).
  public static let udp: UInt8 = 17
  /// ESP (RFC 4303).
  public static let esp: UInt8 = 50
}

/// A read-only view of an IPv4 header.
public struct IPv4Header: ~Escapable {
  @usableFromInline let bytes: Span<UInt8>

  /// Bytes of a header without options.
  public static let minimumLength = 20

  /// Returns nil unless the version is 4 and the lengths are consistent and in bounds.
  ///
  /// Trailing Ethernet padding is allowed. The checksum is not verified; see `isChecksumCorrect`.
  @inlinable
  @inline(__always)
  @_lifetime(copy bytes)
  public init?(_ bytes: Span<UInt8>) {
    guard bytes.count >= IPv4Layout.minimumLength else { return nil }
    let first = bytes[IPv4Layout.versionAndLength]
    let headerLength = Int(first & 0xF) &* 4
    let totalLength = Int(bytes.loadUInt16(at: IPv4Layout.totalLength))
    guard first >> 4 == 4, headerLength >= IPv4Layout.minimumLength,
      headerLength <= totalLength, totalLength <= bytes.count
    else { return nil }
    self.bytes = bytes
  }

  /// Bytes of the header with its options, 20 to 60.
  @inlinable public var headerLength: Int {
    @inline(__always) get { Int(bytes[IPv4Layout.versionAndLength] & 0xF) &* 4 }
  }

  /// The class of service: DSCP in the upper six bits (RFC 2474), ECN in the lower (RFC 3168).
  @inlinable public var dscpAndECN: UInt8 {
    @inline(__always) get { bytes[IPv4Layout.dscpAndECN] }
  }

  @inlinable public var totalLength: Int {
    @inline(__always) get { Int(bytes.loadUInt16(at: IPv4Layout.totalLength)) }
  }

  @inlinable public var identification: UInt16 {
    @inline(__always) get { bytes.loadUInt16(at: IPv4Layout.identification) }
  }

  @inlinable var flagsAndOffset: UInt16 {
    @inline(__always) get { bytes.loadUInt16(at: IPv4Layout.flagsAndOffset) }
  }

  @inlinable public var dontFragment: Bool {
    @inline(__always) get { flagsAndOffset & IPv4Layout.dontFragment != 0 }
  }

  @inlinable public var moreFragments: Bool {
    @inline(__always) get { flagsAndOffset & IPv4Layout.moreFragments != 0 }
  }

  /// In bytes; a multiple of 8.
  @inlinable public var fragmentOffset: Int {
    @inline(__always) get { Int(flagsAndOffset & IPv4Layout.offsetMask) &* 8 }
  }

  /// Whether this is any fragment, including the first.
  @inlinable public var isFragment: Bool {
    @inline(__always) get {
      flagsAndOffset & (IPv4Layout.moreFragments | IPv4Layout.offsetMask) != 0
    }
  }

  @inlinable public var timeToLive: UInt8 {
    @inline(__always) get { bytes[IPv4Layout.timeToLive] }
  }

  /// See `IPProtocol`.
  @inlinable public var protocolNumber: UInt8 {
    @inline(__always) get { bytes[IPv4Layout.protocolNumber] }
  }

  @inlinable public var headerChecksum: UInt16 {
    @inline(__always) get { bytes.loadUInt16(at: IPv4Layout.headerChecksum) }
  }

  @inlinable public var source: IPv4Address {
    @inline(__always) get { bytes.loadIPv4Address(at: IPv4Layout.source) }
  }

  @inlinable public var destination: IPv4Address {
    @inline(__always) get { bytes.loadIPv4Address(at: IPv4Layout.destination) }
  }

  @inlinable public var isChecksumCorrect: Bool {
    @inline(__always) get { InternetChecksum.fold(sum) == 0xFFFF }
  }

  /// The unfolded sum of the header; the part without options is five loads and no loop.
  @inlinable var sum: UInt64 {
    @inline(__always) get {
      let fixed =
        UInt64(bytes.loadUInt32(at: 0)) &+ UInt64(bytes.loadUInt32(at: 4))
        &+ UInt64(bytes.loadUInt32(at: 8)) &+ UInt64(bytes.loadUInt32(at: 12))
        &+ UInt64(bytes.loadUInt32(at: 16))
      guard headerLength > IPv4Layout.minimumLength else { return fixed }
      let options = bytes.extracting(first: headerLength)
        .extracting(droppingFirst: IPv4Layout.minimumLength)
      return fixed &+ InternetChecksum.sum(options)
    }
  }
}

/// The header of an IPv4 packet as a value; options and the reserved flag are not part of it.
public struct IPv4Fields: Hashable, Sendable, BitwiseCopyable {
  public var source: IPv4Address
  public var destination: IPv4Address
  /// The payload's IP protocol, such as `IPProtocol.udp`.
  public var protocolNumber: UInt8
  /// Bytes after the header, at most 65,515.
  public var payloadLength: Int

  /// The class of service: DSCP in the upper six bits, ECN in the lower two.
  public var dscpAndECN: UInt8 = 0
  public var identification: UInt16 = 0
  public var dontFragment = false
  public var moreFragments = false
  /// In bytes; a multiple of 8 below 65,536.
  public var fragmentOffset = 0
  public var timeToLive: UInt8 = 64

  @inlinable
  public init(
    source: IPv4Address, destination: IPv4Address, protocolNumber: UInt8, payloadLength: Int
  ) {
    self.source = source
    self.destination = destination
    self.protocolNumber = protocolNumber
    self.payloadLength = payloadLength
  }

  @inlinable
  public init(_ header: borrowing IPv4Header) {
    self.init(
      source: header.source, destination: header.destination,
      protocolNumber: header.protocolNumber,
      payloadLength: header.totalLength &- header.headerLength)
    dscpAndECN = header.dscpAndECN
    identification = header.identification
    dontFragment = header.dontFragment
    moreFragments = header.moreFragments
    fragmentOffset = header.fragmentOffset
    timeToLive = header.timeToLive
  }

  /// Writes the 20-byte header, including its checksum, at `offset`.
  @inlinable
  @_lifetime(bytes: copy bytes)
  public func encode(into bytes: inout MutableSpan<UInt8>, at offset: Int = 0) {
    precondition(
      offset >= 0 && bytes.count &- offset >= IPv4Layout.minimumLength,
      "an IPv4 header needs 20 bytes")
    precondition(
      0...65_515 ~= payloadLength && 0...65_528 ~= fragmentOffset && fragmentOffset & 7 == 0,
      "an IPv4 payload has at most 65,515 bytes and starts at a multiple of 8")
    bytes.store(UInt8(0x45), at: offset &+ IPv4Layout.versionAndLength)
    bytes.store(dscpAndECN, at: offset &+ IPv4Layout.dscpAndECN)
    bytes.store(
      UInt16(truncatingIfNeeded: payloadLength &+ IPv4Layout.minimumLength),
      at: offset &+ IPv4Layout.totalLength)
    bytes.store(identification, at: offset &+ IPv4Layout.identification)
    bytes.store(flagsAndOffset, at: offset &+ IPv4Layout.flagsAndOffset)
    bytes.store(timeToLive, at: offset &+ IPv4Layout.timeToLive)
    bytes.store(protocolNumber, at: offset &+ IPv4Layout.protocolNumber)
    bytes.store(UInt16(0), at: offset &+ IPv4Layout.headerChecksum)
    bytes.store(source, at: offset &+ IPv4Layout.source)
    bytes.store(destination, at: offset &+ IPv4Layout.destination)
    let range = offset..<(offset &+ IPv4Layout.minimumLength)
    let sum = InternetChecksum.sum(bytes.span.extracting(range))
    bytes.store(~InternetChecksum.fold(sum), at: offset &+ IPv4Layout.headerChecksum)
  }

  @inlinable var flagsAndOffset: UInt16 {
    (dontFragment ? IPv4Layout.dontFragment : 0)
      | (moreFragments ? IPv4Layout.moreFragments : 0)
      | UInt16(truncatingIfNeeded: fragmentOffset / 8)
  }
}

extension IPv4Fields: CustomStringConvertible {
  public var description: String {
    let whole = "\(source) > \(destination), protocol \(protocolNumber), \(payloadLength) bytes"
    guard moreFragments || fragmentOffset > 0 else { return whole }
    return whole + " at \(fragmentOffset)" + (moreFragments ? " of more" : ", the last")
  }
}
