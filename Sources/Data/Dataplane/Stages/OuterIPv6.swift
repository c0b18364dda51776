// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Wire

// What outer packets of IPv6 need beyond those of IPv4: above all UDP's checksum, without which
// other receivers drop them (RFC 8200, section 8.1).

extension FrameMemory {
  /// Whether a frame says that it has IPv6, without a tag.
  @inline(__always)
  func isIPv6(_ frame: Frame) -> Bool {
    frame.length >= 16 && UInt16(truncatingIfNeeded: word(of: frame, at: 8) >> 32) == 0xDD86
  }

  /// Puts headers of VXLAN over IPv6 in front of a frame.
  @inline(__always)
  mutating func encapsulate(
    _ frame: inout Frame, overIPv6 record: EndpointRecord, sourcePort: UInt16
  ) {
    let (inner, length): (Frame, Int) = (frame, VXLANTemplate.length + IPv6AddressPair.extraLength)
    let sum: UInt64 =
      inner.isChained ? sum(of: inner, 0..<Int(inner.length)) : longSum(bytes(of: inner))
    frame.address &-= UInt32(length)
    frame.length &+= UInt32(length)
    var header = mutableBytes(at: frame.address, length: length)
    record.ipv6.writeVXLAN(
      record.template, into: &header, innerLength: Int(inner.length), innerSum: sum,
      sourcePort: sourcePort)
    guard mayPassClass(inner, by: record.template) else { return }
    copyClass(record.template.copiedClass, outwardsOf: frame, headerLength: length)
  }

  /// Names another peer as the source in such headers.
  @inline(never)
  mutating func setSource(_ source: ShortID, overIPv6 packet: Frame) {
    var head = mutableBytes(
      at: packet.address &+ UInt32(IPv6AddressPair.checksumOffset), length: 10)
    let old: UInt32 = head.span.loadUInt32(at: 6)
    let new: UInt32 =
      VirtualNetwork(from: source, to: VirtualNetwork(bits: old >> 8).destination).bits << 8
    let sum: UInt64 = UInt64(~head.span.loadUInt16(at: 0)) &+ UInt64(~old) &+ UInt64(new)
    head.store(finishedChecksum(of: sum), at: 0)
    head.store(new, at: 6)
  }

  /// Puts in the checksum of an outer datagram over IPv6, which is 0 so far.
  @inline(never)
  mutating func finishOuterChecksum(of packet: Frame) {
    let sum: UInt64 =
      sum(of: packet, IPv6AddressPair.addressesOffset..<Int(packet.length))
      &+ Self.pseudoRest(of: packet)
    var field = mutableBytes(
      at: packet.address &+ UInt32(IPv6AddressPair.checksumOffset), length: 2)
    field.store(finishedChecksum(of: sum), at: 0)
  }

  /// Readies an outer packet for a NIC that is to put in its checksum; false, with nothing done,
  /// unless it is a datagram over IPv6 without one.
  mutating func leaveOuterChecksum(of packet: Frame) -> Bool {
    guard packet.length >= 62, isIPv6(packet) else { return false }
    var head = mutableBytes(at: packet.address, length: 62)
    guard head[20] == IPProtocol.udp, head.span.loadUInt16(at: IPv6AddressPair.checksumOffset) == 0
    else {
      return false
    }
    let addresses: UInt64 = InternetChecksum.sum(
      head.span.extracting(IPv6AddressPair.addressesOffset..<IPv6AddressPair.headerLength))
    head.store(
      InternetChecksum.fold(addresses &+ Self.pseudoRest(of: packet)),
      at: IPv6AddressPair.checksumOffset)
    return true
  }

  /// The sum of what the pseudo-header has beside the addresses.
  private static func pseudoRest(of packet: Frame) -> UInt64 {
    UInt64(IPProtocol.udp) &+ UInt64(packet.length) &- UInt64(IPv6AddressPair.headerLength)
  }
}
