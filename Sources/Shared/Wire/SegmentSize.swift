// SPDX-License-Identifier: Apache-2.0

/// Offsets and bits in a TCP header (RFC 9293, section 3.1).
enum TCPLayout {
  static let sequence = 4
  static let dataOffset = 12
  static let flags = 13
  static let checksum = 16
  static let length = 20

  static let finish: UInt8 = 0x01
  static let synchronize: UInt8 = 0x02
  static let reset: UInt8 = 0x04
  static let push: UInt8 = 0x08
  static let urgent: UInt8 = 0x20
  static let windowReduced: UInt8 = 0x80
  static let endOfOptions: UInt8 = 0
  static let noOperation: UInt8 = 1
  static let segmentSize: UInt8 = 2
  static let segmentSizeLength = 4
}

extension HeaderWords {
  /// A quick test for whether a frame may be a TCP SYN. `next` is bytes 40 to 47, which end with
  /// the TCP flags of plain IPv4.
  ///
  /// True for all TCP over IPv6 or with IPv4 options, and false for VLAN-tagged frames.
  @inlinable
  @inline(__always)
  public func mayBeSYN(_ next: UInt64) -> Bool {
    if isPlainIPv4 { return protocolNumber == IPProtocol.tcp && next & 1 << 57 != 0 }
    return mayBeOtherTCP
  }

  /// Whether this is TCP in IPv6, or in IPv4 with options.
  @inlinable var mayBeOtherTCP: Bool {
    @inline(__always) get {
      // The EtherType is byte-swapped. The IPv6 next header is byte 20.
      let etherType = UInt16(truncatingIfNeeded: type >> 32)
      if etherType == 0xDD86 {
        return UInt8(truncatingIfNeeded: middle >> 32) == IPProtocol.tcp
      }
      return etherType == 0x0008 && protocolNumber == IPProtocol.tcp
    }
  }
}

/// Clamps a TCP SYN's MSS option to `mtu` and updates the checksum. Returns whether it changed the
/// frame.
///
/// - `frame` may be a prefix of `frameLength` bytes.
/// - `mtu` excludes the untagged Ethernet header.
///
/// This avoids oversized segments even where ICMP is filtered. A SYN with no MSS option or
/// malformed options is left unchanged.
@_lifetime(frame: copy frame)
public func clampSegmentSize(
  of frame: inout MutableSpan<UInt8>, frameLength: Int? = nil, mtu: Int
) -> Bool {
  let packet = InnerPacketMTUInfo(frame.span, frameLength: frameLength ?? frame.count)
  guard let start = synHeaderOffset(of: frame.span, packet) else { return false }
  let end = min(packet.offset &+ packet.length, frame.count)
  let overhead = packet.headerLength &+ TCPLayout.length
  // The MSS does not account for IPv4 options (RFC 6691, section 2).
  let fixed = packet.kind == .ipv6 ? overhead : IPv4Layout.minimumLength &+ TCPLayout.length
  let segmentSize = packet.room(at: mtu) &- fixed
  guard segmentSize > 0, let place = mssOptionOffset(in: frame.span.extracting(start..<end)) else {
    return false
  }
  let old = frame.span.loadUInt16(at: start &+ place)
  guard segmentSize < Int(old) else { return false }
  let new = UInt16(truncatingIfNeeded: segmentSize)
  frame.store(new, at: start &+ place)
  let checksum = frame.span.loadUInt16(at: start &+ TCPLayout.checksum)
  // A value at an odd offset contributes to the checksum byte-swapped (RFC 1071, section 2).
  let isOdd = place & 1 != 0
  let updated = InternetChecksum.updated(
    checksum, replacing: isOdd ? old.byteSwapped : old, with: isOdd ? new.byteSwapped : new)
  frame.store(updated, at: start &+ TCPLayout.checksum)
  return true
}

/// Returns the offset of the TCP header if the packet is a SYN.
private func synHeaderOffset(of frame: Span<UInt8>, _ packet: InnerPacketMTUInfo) -> Int? {
  let protocolNumber: UInt8
  switch packet.kind {
  case .fragmentable, .unfragmentable:
    let flags = frame.loadUInt16(at: packet.offset &+ IPv4Layout.flagsAndOffset)
    guard flags & IPv4Layout.offsetMask == 0 else { return nil }
    protocolNumber = frame[packet.offset &+ IPv4Layout.protocolNumber]
  case .ipv6: protocolNumber = frame[packet.offset &+ IPv6Layout.nextHeader]
  case .other: return nil
  }
  let start = packet.offset &+ packet.headerLength
  guard protocolNumber == IPProtocol.tcp,
    min(packet.offset &+ packet.length, frame.count) &- start >= TCPLayout.length,
    frame[start &+ TCPLayout.flags] & TCPLayout.synchronize != 0
  else { return nil }
  return start
}

/// Returns the offset of the MSS option's value. Nil if it is absent or duplicated, or any option
/// is malformed.
private func mssOptionOffset(in segment: Span<UInt8>) -> Int? {
  let end = Int(segment[TCPLayout.dataOffset] >> 4) &* 4
  guard TCPLayout.length <= end, end <= segment.count else { return nil }
  var found: Int?
  var place = TCPLayout.length
  while place < end {
    let kind = segment[place]
    if kind == TCPLayout.endOfOptions { break }
    if kind == TCPLayout.noOperation {
      place &+= 1
      continue
    }
    guard place &+ 1 < end else { return nil }
    let length = Int(segment[place &+ 1])
    guard length >= 2, place &+ length <= end else { return nil }
    if kind == TCPLayout.segmentSize {
      guard found == nil, length == TCPLayout.segmentSizeLength else { return nil }
      found = place &+ 2
    }
    place &+= length
  }
  return found
}
