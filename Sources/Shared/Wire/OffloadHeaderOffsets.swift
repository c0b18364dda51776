// SPDX-License-Identifier: Apache-2.0

/// The header offsets of a TCP or UDP frame, for GSO and GRO. All are relative to the frame's
/// start.
public struct OffloadHeaderOffsets: BitwiseCopyable, Sendable, Equatable {
  /// The offset of the IP header.
  let network: Int
  /// The offset of the TCP or UDP header.
  public let transport: Int
  /// The offset of the payload.
  public let headerLength: Int
  public let isIPv6: Bool
  public let isUDP: Bool

  /// The limit on `headerLength`, which ensures that the headers fit a frame's first chunk.
  public static var headerLengthMax: Int { 1024 }

  /// Parses a frame given the transport offset from its offload metadata. Returns nil if they are
  /// inconsistent.
  public init?(_ frame: Span<UInt8>, transport: Int, isUDP: Bool) {
    let least = isUDP ? UDPLayout.headerLength : TCPLayout.length
    guard transport >= 34, transport <= frame.count &- least else { return nil }
    var network = EthernetHeader.length
    var type = frame.loadUInt16(at: network &- 2)
    // Tags of IEEE 802.1Q and 802.1ad.
    while type == 0x8100 || type == 0x88A8, network &+ 4 < transport {
      network &+= 4
      type = frame.loadUInt16(at: network &- 2)
    }
    let between = transport &- network
    let own = isUDP ? least : Int(frame[transport &+ TCPLayout.dataOffset] >> 4) &* 4
    let isIPv4 =
      type == 0x0800 && between >= IPv4Layout.minimumLength
      && between == Int(frame[network] & 15) &* 4
    guard isIPv4 || type == 0x86DD && between >= IPv6Layout.length, own >= least,
      transport &+ own <= min(frame.count, Self.headerLengthMax)
    else { return nil }
    self.network = network
    self.transport = transport
    self.isUDP = isUDP
    headerLength = transport &+ own
    isIPv6 = !isIPv4
  }

  /// Parses a frame without VLAN tags, IP options or padding. Returns nil otherwise, or if a length
  /// or the IPv4 checksum is wrong.
  public init?(plain frame: Span<UInt8>) { self.init(plain: frame, frameLength: frame.count) }

  /// Like `init(plain:)`, for a prefix of a frame of `frameLength` bytes.
  @inline(__always)
  public init?(plain frame: Span<UInt8>, frameLength: Int) {
    let network = EthernetHeader.length
    guard frame.count > network &+ IPv6Layout.length else { return nil }
    let (transport, number): (Int, UInt8)
    switch frame.loadUInt16(at: network &- 2) {
    case 0x0800:
      transport = network &+ IPv4Layout.minimumLength
      number = frame[network &+ IPv4Layout.protocolNumber]
      guard Int(frame.loadUInt16(at: network &+ IPv4Layout.totalLength)) == frameLength &- network,
        frame.loadUInt16(at: network &+ IPv4Layout.flagsAndOffset) & ~IPv4Layout.dontFragment == 0,
        InternetChecksum.fold(InternetChecksum.sum(frame.extracting(network..<transport))) == .max
      else { return nil }
    case 0x86DD:
      transport = network &+ IPv6Layout.length
      number = frame[network &+ IPv6Layout.nextHeader]
      let stated = Int(frame.loadUInt16(at: network &+ IPv6Layout.payloadLength))
      guard stated == frameLength &- transport else { return nil }
    default: return nil
    }
    guard number == IPProtocol.tcp || number == IPProtocol.udp else { return nil }
    self.init(frame, transport: transport, isUDP: number == IPProtocol.udp)
    if isUDP, Int(frame.loadUInt16(at: transport &+ UDPLayout.length)) != frameLength &- transport {
      return nil
    }
  }

  private init(plainIPv4 other: OffloadHeaderOffsets) {
    (network, transport, isIPv6) = (EthernetHeader.length, Self.defaultTransport, false)
    (headerLength, isUDP) = (other.headerLength, other.isUDP)
  }

  /// The transport offset of untagged IPv4 without options.
  private static var defaultTransport: Int { EthernetHeader.length &+ IPv4Layout.minimumLength }

  /// Returns a copy with constant offsets if this is plain IPv4 and `count` covers the fixed TCP
  /// header.
  ///
  /// Code inlined for that copy needs no bounds checks and moves whole words.
  @inline(__always)
  func usual(in count: Int) -> OffloadHeaderOffsets? {
    transport == Self.defaultTransport && count >= Self.defaultTransport &+ TCPLayout.length
      ? OffloadHeaderOffsets(plainIPv4: self) : nil
  }

  /// Validates the length fields and IPv4 checksum of an untagged frame with this layout.
  @inline(__always)
  func isSound(_ frame: Span<UInt8>) -> Bool {
    if isUDP, Int(frame.loadUInt16(at: transport &+ UDPLayout.length)) != frame.count &- transport {
      return false
    }
    guard !isIPv6 else {
      return Int(frame.loadUInt16(at: network &+ IPv6Layout.payloadLength))
        == frame.count &- transport
    }
    return Int(frame.loadUInt16(at: network &+ IPv4Layout.totalLength)) == frame.count &- network
      && InternetChecksum.fold(InternetChecksum.sum(frame.extracting(network..<transport))) == .max
  }

  /// The offset of the TCP or UDP checksum.
  public var checksumOffset: Int { transport &+ (isUDP ? UDPLayout.checksum : TCPLayout.checksum) }

  /// Returns the unfolded pseudo-header sum for a payload length (RFC 9293, section 3.1).
  @inline(__always)
  public func pseudoSum(_ frame: Span<UInt8>, dataLength: Int) -> UInt64 {
    let length = UInt64(headerLength &- transport &+ dataLength)
    let end = network &+ (isIPv6 ? IPv6Layout.length : IPv4Layout.minimumLength)
    if isIPv6, transport > end {
      // A routing header may hold the final destination, so adjust the sender's partial sum
      // instead.
      let former = frame.loadUInt16(at: network &+ IPv6Layout.payloadLength)
      return UInt64(frame.loadUInt16(at: checksumOffset))
        &+ UInt64(~(former &- UInt16(truncatingIfNeeded: transport &- end))) &+ length
    }
    let start = network &+ (isIPv6 ? IPv6Layout.source : IPv4Layout.source)
    return InternetChecksum.sum(frame.extracting(start..<end))
      &+ UInt64(isUDP ? IPProtocol.udp : IPProtocol.tcp) &+ length
  }

  /// Rewrites a copy of a GSO packet's headers for segment `piece`, which carries the range `data`
  /// of the payload. Leaves a partial checksum.
  @_lifetime(bytes: copy bytes)
  public func cut(
    _ bytes: inout MutableSpan<UInt8>, piece: Int, data: Range<Int>, of dataLength: Int
  ) {
    if let usual = usual(in: bytes.count), !isUDP {
      usual.cutInline(&bytes, piece: piece, data: data, of: dataLength)
    } else {
      cutInline(&bytes, piece: piece, data: data, of: dataLength)
    }
  }

  @inline(__always)
  @_lifetime(bytes: copy bytes)
  private func cutInline(
    _ bytes: inout MutableSpan<UInt8>, piece: Int, data: Range<Int>, of dataLength: Int
  ) {
    if !isIPv6 {
      let place = network &+ IPv4Layout.identification
      let identification = bytes.span.loadUInt16(at: place)
      bytes.store(identification &+ UInt16(truncatingIfNeeded: piece), at: place)
    }
    resize(&bytes, dataLength: data.count)
    guard !isUDP else { return }
    let number = bytes.span.loadUInt32(at: transport &+ TCPLayout.sequence)
    bytes.store(
      number &+ UInt32(truncatingIfNeeded: data.lowerBound), at: transport &+ TCPLayout.sequence)
    var flags = bytes.span[transport &+ TCPLayout.flags]
    if piece > 0 { flags &= ~TCPLayout.windowReduced }
    if data.upperBound < dataLength { flags &= ~(TCPLayout.finish | TCPLayout.push) }
    bytes.store(flags, at: transport &+ TCPLayout.flags)
  }

  /// Turns the headers of a segment into those of the next segment with the same length and flags.
  /// The partial checksum stays valid.
  @_lifetime(bytes: copy bytes)
  public func advance(_ bytes: inout MutableSpan<UInt8>, by segmentSize: Int) {
    if !isIPv6 {
      let identification: Int = network &+ IPv4Layout.identification
      let checksum: Int = network &+ IPv4Layout.headerChecksum
      let old: UInt16 = bytes.span.loadUInt16(at: identification)
      let updated: UInt16 = InternetChecksum.updated(
        bytes.span.loadUInt16(at: checksum), replacing: old, with: old &+ 1)
      bytes.store(old &+ 1, at: identification)
      bytes.store(updated, at: checksum)
    }
    guard !isUDP else { return }
    let sequence: Int = transport &+ TCPLayout.sequence
    let number: UInt32 = bytes.span.loadUInt32(at: sequence)
    bytes.store(number &+ UInt32(truncatingIfNeeded: segmentSize), at: sequence)
  }

  /// Updates the headers for a new payload length. Leaves a partial checksum.
  @inline(__always)
  @_lifetime(bytes: copy bytes)
  func resize(_ bytes: inout MutableSpan<UInt8>, dataLength: Int) {
    let pseudo = pseudoSum(bytes.span, dataLength: dataLength)
    bytes.store(InternetChecksum.fold(pseudo), at: checksumOffset)
    let end = headerLength &+ dataLength
    if isUDP {
      bytes.store(UInt16(truncatingIfNeeded: end &- transport), at: transport &+ UDPLayout.length)
    }
    guard !isIPv6 else {
      let length = UInt16(truncatingIfNeeded: end &- network &- IPv6Layout.length)
      return bytes.store(length, at: network &+ IPv6Layout.payloadLength)
    }
    bytes.store(UInt16(truncatingIfNeeded: end &- network), at: network &+ IPv4Layout.totalLength)
    bytes.store(UInt16(0), at: network &+ IPv4Layout.headerChecksum)
    let sum = InternetChecksum.sum(bytes.span.extracting(network..<transport))
    bytes.store(~InternetChecksum.fold(sum), at: network &+ IPv4Layout.headerChecksum)
  }
}
