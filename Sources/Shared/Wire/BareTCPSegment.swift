// SPDX-License-Identifier: Apache-2.0

public import Inet

/// A TCP segment without options or payload, in an untagged frame.
public struct BareTCPSegment: BitwiseCopyable, Sendable {
  public typealias End = (mac: MACAddress, address: UnderlayAddress, port: UInt16)

  /// The frame's length with IPv6.
  public static var lengthMax: Int { 74 }
  private static var synchronise: UInt8 { 2 }
  private static var reset: UInt8 { 4 }
  private static var acknowledgement: UInt8 { 16 }

  private let source: End
  private let destination: End
  private var sequence: UInt32 = 0
  private var flags: UInt8 = BareTCPSegment.synchronise | BareTCPSegment.acknowledgement

  /// A SYN-ACK, which makes a connected client send an acknowledgement (RFC 5961, section 4.2).
  /// Linux's conntrack lets it pass with any sequence number, unlike a plain ACK. The ends must
  /// have one address family.
  public init(probeFrom source: End, to destination: End) {
    (self.source, self.destination) = (source, destination)
  }

  /// The reset that ends the sender's connection (RFC 9293, section 3.5.2). Returns nil unless the
  /// frame has a TCP segment with ACK and without RST.
  public init?(resetting frame: Span<UInt8>) {
    let start: Int = EthernetHeader.length
    guard frame.count >= start else { return nil }
    let header: Int
    let addresses: (sender: UnderlayAddress, receiver: UnderlayAddress)
    if frame.loadUInt16(at: 12) == 0x0800, let ends = FlowTuple(frame, at: start) {
      guard ends.isTCP, !ends.isLater else { return nil }
      header = ends.payload
      addresses = (UnderlayAddress(ends.source.address), UnderlayAddress(ends.destination.address))
    } else if frame.loadUInt16(at: 12) == 0x86DD, let packet = IPv6HeaderChain(frame, at: start) {
      guard packet.transport == IPProtocol.tcp, !packet.isLater, packet.payload &+ 20 <= packet.end
      else { return nil }
      header = packet.payload
      addresses = (UnderlayAddress(packet.source), UnderlayAddress(packet.destination))
    } else {
      return nil
    }
    guard frame[header &+ 13] & (Self.reset | Self.acknowledgement) == Self.acknowledgement else {
      return nil
    }
    source = (frame.loadMACAddress(at: 0), addresses.receiver, frame.loadUInt16(at: header &+ 2))
    destination = (frame.loadMACAddress(at: 6), addresses.sender, frame.loadUInt16(at: header))
    (sequence, flags) = (frame.loadUInt32(at: header &+ 8), Self.reset)
  }

  /// Returns the frame's length. `frame` needs `lengthMax` bytes.
  @_lifetime(frame: copy frame)
  public func write(into frame: inout MutableSpan<UInt8>) -> Int {
    frame.store(destination.mac, at: 0)
    frame.store(source.mac, at: 6)
    var (addresses, header): (Int, Int) = (26, 34)
    if let sender = source.address.ipv4, let receiver = destination.address.ipv4 {
      frame.store(UInt16(0x0800), at: 12)
      IPv4Fields(
        source: sender, destination: receiver, protocolNumber: IPProtocol.tcp, payloadLength: 20
      ).encode(into: &frame, at: 14)
    } else {
      (addresses, header) = (22, 54)
      frame.store(UInt16(0x86DD), at: 12)
      // 20 bytes of TCP, with a hop limit of 64.
      frame.store(UInt64(0x6000_0000_0014_0640), at: 14)
      frame.store(source.address.mapped.high, at: 22)
      frame.store(source.address.mapped.low, at: 30)
      frame.store(destination.address.mapped.high, at: 38)
      frame.store(destination.address.mapped.low, at: 46)
    }
    frame.store(UInt32(source.port) << 16 | UInt32(destination.port), at: header)
    frame.store(UInt64(sequence) << 32, at: header &+ 4)
    frame.store((0x5000 | UInt64(flags)) << 48, at: header &+ 12)
    let sum: UInt64 = InternetChecksum.sum(frame.span.extracting(addresses..<header &+ 20))
    frame.store(~InternetChecksum.fold(sum &+ 20 &+ UInt64(IPProtocol.tcp)), at: header &+ 16)
    return header &+ 20
  }
}
