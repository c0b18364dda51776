// SPDX-License-Identifier: Apache-2.0

public import Inet

/// An IPv6 neighbour solicitation or advertisement (RFC 4861, sections 4.3 and 4.4).
public struct NDPMessage: BitwiseCopyable, Sendable {
  /// True for a neighbour solicitation, false for an advertisement.
  public let isSolicitation: Bool
  /// The address being resolved or advertised.
  public let target: IPv6Address
  /// The link-layer address option, if present.
  public private(set) var station: MACAddress?

  /// The length of a frame with a link-layer address option.
  public static var frameLength: Int { 86 }

  /// Returns nil for other messages, fragments (RFC 6980), malformed options or several link-layer
  /// addresses.
  public init?(_ packet: IPv6HeaderChain, in frame: Span<UInt8>) {
    guard let type: UInt8 = packet.messageType(in: frame), type == 135 || type == 136,
      packet.identification == nil, packet.payload &+ 24 <= packet.end
    else { return nil }
    isSolicitation = type == 135
    target = IPv6HeaderChain.address(in: frame, at: packet.payload &+ 8)
    var option: Int = packet.payload &+ 24
    while option < packet.end {
      guard option &+ 8 <= packet.end, frame[option &+ 1] != 0 else { return nil }
      if frame[option] == 1 || frame[option] == 2 {
        guard station == nil else { return nil }
        station = frame.loadMACAddress(at: option &+ 2)
      }
      option &+= Int(frame[option &+ 1]) &* 8
    }
  }

  /// Writes a neighbour advertisement to `asker`, or to all nodes if nil.
  ///
  /// If `frame` is shorter than `frameLength`, writes 78 bytes without the link-layer option, which
  /// is valid only in reply to a unicast solicitation.
  @_lifetime(frame: copy frame)
  public static func advertise(
    _ address: IPv6Address, at station: MACAddress, to asker: (IPv6Address, MACAddress)? = nil,
    into frame: inout MutableSpan<UInt8>
  ) {
    let end: Int = frame.count >= frameLength ? frameLength : frameLength &- 8
    let receiver: IPv6Address = asker?.0 ?? IPv6Address(high: 0xFF02 << 48, low: 1)
    frame.store(asker?.1 ?? MACAddress(bits: 0x3333_0000_0001), at: 0)
    frame.store(station, at: 6)
    frame.store(UInt16(0x86DD), at: 12)
    frame.store(0x6000_0000_0000_3AFF | UInt64(end &- 54) << 16, at: 14)
    frame.store(address.high, at: 22)
    frame.store(address.low, at: 30)
    frame.store(receiver.high, at: 38)
    frame.store(receiver.low, at: 46)
    // Always set the Override flag, and the Solicited flag in replies.
    frame.store(UInt32(136) << 24, at: 54)
    frame.store(UInt32(asker == nil ? 0x20 : 0x60) << 24, at: 58)
    frame.store(address.high, at: 62)
    frame.store(address.low, at: 70)
    if end == frameLength { frame.store(0x0201 << 48 | station.bits, at: 78) }
    let sum: UInt16 = InternetChecksum.fold(InternetChecksum.sum(frame.span.extracting(22..<end)))
    frame.store(~InternetChecksum.fold(UInt64(sum) &+ UInt64(end &- 54) &+ 58), at: 56)
  }
}
