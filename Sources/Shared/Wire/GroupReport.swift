// SPDX-License-Identifier: Apache-2.0

public import Inet

/// Reads the records of an IGMP or MLD report (RFC 2236, RFC 3376, RFC 2710, RFC 3810).
public struct GroupReportReader: BitwiseCopyable {
  public struct Record: BitwiseCopyable {
    public let group: UnderlayAddress
    /// False if the sender may have stopped listening.
    public let isJoin: Bool
  }

  private let addressLength: Int
  private let end: Int
  private var place: Int
  private var recordsLeft: Int
  /// For a message of the older versions, which has one address and no record header.
  private var isPlainJoin: Bool?

  /// Returns nil if the report in the IPv4 packet at `start` is malformed.
  public init?(ipv4 frame: Span<UInt8>, at start: Int) {
    guard let header = IPv4Header(frame.extracting(droppingFirst: start)),
      header.headerLength &+ 8 <= header.totalLength
    else { return nil }
    let first: Int = start &+ header.headerLength
    (addressLength, end) = (4, start &+ header.totalLength)
    let isPlain: Bool = frame[first] != 0x22
    isPlainJoin = isPlain ? frame[first] != 0x17 : nil
    place = first &+ (isPlain ? 4 : 8)
    recordsLeft = isPlain ? 1 : Int(frame.loadUInt16(at: first &+ 6))
    guard InternetChecksum.fold(InternetChecksum.sum(frame.extracting(first..<end))) == 0xFFFF,
      isComplete(in: frame)
    else { return nil }
  }

  /// Returns nil if the report is malformed.
  public init?(_ packet: IPv6HeaderChain, in frame: Span<UInt8>) {
    let first: Int = packet.payload
    guard first &+ 8 <= packet.end else { return nil }
    (addressLength, end, place) = (16, packet.end, first &+ 8)
    let isPlain: Bool = frame[first] != 143
    isPlainJoin = isPlain ? frame[first] == 131 : nil
    recordsLeft = isPlain ? 1 : Int(frame.loadUInt16(at: first &+ 6))
    guard Self.sum(of: frame.extracting(first..<end), packet.source, packet.destination) == 0xFFFF,
      isComplete(in: frame)
    else { return nil }
  }

  /// Returns the ones' complement sum of an ICMPv6 message and its pseudo-header.
  static func sum(
    of message: Span<UInt8>, _ source: IPv6Address, _ destination: IPv6Address
  ) -> UInt16 {
    func halves(_ word: UInt64) -> UInt64 { (word >> 32) &+ (word & 0xFFFF_FFFF) }
    var sum = UInt64(InternetChecksum.fold(InternetChecksum.sum(message)))
    sum &+= halves(source.high) &+ halves(source.low)
    sum &+= halves(destination.high) &+ halves(destination.low)
    return InternetChecksum.fold(sum &+ UInt64(message.count) &+ 58)
  }

  private func isComplete(in frame: Span<UInt8>) -> Bool {
    var rest: GroupReportReader = self
    while rest.next(in: frame) != nil {}
    return rest.recordsLeft == 0
  }

  public mutating func next(in frame: Span<UInt8>) -> Record? {
    let start: Int = place &+ (isPlainJoin == nil ? 4 : 0)
    guard recordsLeft > 0, start &+ addressLength <= end else { return nil }
    var (isJoin, next): (Bool, Int) = (isPlainJoin ?? true, start &+ addressLength)
    if isPlainJoin == nil {
      let sourceCount = Int(frame.loadUInt16(at: place &+ 2))
      next &+= sourceCount &* addressLength &+ Int(frame[place &+ 1]) &* 4
      // BLOCK_OLD_SOURCES, or MODE_IS_INCLUDE and CHANGE_TO_INCLUDE without a source.
      let type: UInt8 = frame[place]
      isJoin = !(type == 6 || (type == 1 || type == 3) && sourceCount == 0)
    }
    guard next <= end else { return nil }
    (place, recordsLeft) = (next, recordsLeft &- 1)
    let group: UnderlayAddress =
      addressLength == 4
      ? UnderlayAddress(frame.loadIPv4Address(at: start))
      : UnderlayAddress(IPv6HeaderChain.address(in: frame, at: start))
    return Record(group: group, isJoin: isJoin)
  }
}
