// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Wire

// Support for outer IPv6 headers, mainly the mandatory UDP checksum (RFC 8200, section 8.1).

extension FrameMemory {
  /// Returns whether a frame has the IPv6 EtherType and no VLAN tag.
  @inline(__always)
  func isIPv6(_ frame: Frame) -> Bool {
    frame.length >= 16 && UInt16(truncatingIfNeeded: word(of: frame, at: 8) >> 32) == 0xDD86
  }

  /// Prepends VXLAN-over-IPv6 headers.
  @inline(__always)
  mutating func encapsulate(
    _ frame: inout Frame, overIPv6 record: EndpointRecord, sourcePort: UInt16
  ) {
    let (inner, length): (Frame, Int) = (
      frame, VXLANTemplate.length + OuterIPv6Addresses.extraLength
    )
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

  /// Rewrites the source short ID in the VNI and updates the UDP checksum.
  @inline(never)
  mutating func setSource(_ source: ShortID, overIPv6 packet: Frame) {
    var head = mutableBytes(
      at: packet.address &+ UInt32(OuterIPv6Addresses.checksumOffset), length: 10)
    let old: UInt32 = head.span.loadUInt32(at: 6)
    let new: UInt32 =
      VirtualNetwork(from: source, to: VirtualNetwork(bits: old >> 8).destination).bits << 8
    let sum: UInt64 = UInt64(~head.span.loadUInt16(at: 0)) &+ UInt64(~old) &+ UInt64(new)
    head.store(finishedChecksum(of: sum), at: 0)
    head.store(new, at: 6)
  }

  /// Computes the outer UDP checksum of a packet of either address family. The field must be 0.
  @inline(never)
  mutating func finishOuterChecksum(of packet: Frame) {
    // In both families, the UDP header directly follows the two addresses.
    let (addresses, udp): (Int, Int) =
      isIPv6(packet)
      ? (OuterIPv6Addresses.addressesOffset, OuterIPv6Addresses.headerLength) : (26, 34)
    let sum: UInt64 =
      sum(of: packet, addresses..<Int(packet.length))
      &+ UInt64(IPProtocol.udp) &+ UInt64(packet.length) &- UInt64(truncatingIfNeeded: udp)
    var field = mutableBytes(at: packet.address &+ UInt32(truncatingIfNeeded: udp &+ 6), length: 2)
    field.store(finishedChecksum(of: sum), at: 0)
  }

  /// Stores the pseudo-header sum for checksum offload. Returns false unless the packet is IPv6 UDP
  /// with a zero checksum.
  mutating func prepareOuterChecksumOffload(of packet: Frame) -> Bool {
    guard packet.length >= 62, isIPv6(packet) else { return false }
    var head = mutableBytes(at: packet.address, length: 62)
    guard head[20] == IPProtocol.udp,
      head.span.loadUInt16(at: OuterIPv6Addresses.checksumOffset) == 0
    else {
      return false
    }
    let addresses: UInt64 = InternetChecksum.sum(
      head.span.extracting(OuterIPv6Addresses.addressesOffset..<OuterIPv6Addresses.headerLength))
    head.store(
      InternetChecksum.fold(addresses &+ Self.pseudoRest(of: packet)),
      at: OuterIPv6Addresses.checksumOffset)
    return true
  }

  /// The sum of the pseudo-header's protocol and length fields.
  private static func pseudoRest(of packet: Frame) -> UInt64 {
    UInt64(IPProtocol.udp) &+ UInt64(packet.length) &- UInt64(OuterIPv6Addresses.headerLength)
  }
}
