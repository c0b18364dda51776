// SPDX-License-Identifier: Apache-2.0

/// Consecutive frames that can be coalesced into one GSO packet (GRO).
///
/// They share a flow, headers and payload size, though the last may be shorter. The caller must
/// verify TCP and UDP checksums, which are lost by coalescing.
public struct CoalescedSegments: BitwiseCopyable, Sendable {
  public let layout: OffloadHeaderOffsets
  /// The payload length of every segment but the last.
  public let size: Int
  public private(set) var count: Int = 1
  /// The total payload length.
  public private(set) var dataLength: Int
  /// The FIN and PSH flags seen. FIN ends the run, as does PSH unless `passesPush`.
  private var lastFlags: UInt8 = 0
  /// Whether coalescing continues past a segment with PSH, moving the flag to the last segment.
  private let passesPush: Bool

  /// Linux's UDP_MAX_SEGMENTS.
  public static var countMax: Int { 64 }
  /// The size below which coalescing is not worthwhile.
  public static var sizeMin: Int { 256 }
  private static var endFlags: UInt8 { TCPLayout.finish | TCPLayout.push }

  /// Starts a run, or returns nil if the frame cannot be coalesced.
  public init?(_ first: Span<UInt8>, passesPush: Bool = false) {
    guard first.count > Self.sizeMin, first[0] & 1 == 0,
      let layout = OffloadHeaderOffsets(plain: first)
    else { return nil }
    if !layout.isUDP {
      let flags: UInt8 = first[layout.transport &+ TCPLayout.flags]
      lastFlags = passesPush ? flags & TCPLayout.push : 0
      // ACK, and perhaps ECE.
      guard flags & ~(0x40 | lastFlags) == 0x10 else { return nil }
    }
    self.passesPush = passesPush
    self.layout = layout
    size = first.count &- layout.headerLength
    dataLength = size
  }

  /// Returns the run extended by `next`, or nil if that frame does not continue it.
  public func continued(by next: Span<UInt8>, after first: Span<UInt8>) -> CoalescedSegments? {
    if let usual = layout.usual(in: min(next.count, first.count)) {
      return continued(by: next, after: first, usual)
    }
    return continued(by: next, after: first, layout)
  }

  @inline(__always)
  private func continued(
    by next: Span<UInt8>, after first: Span<UInt8>, _ layout: OffloadHeaderOffsets
  ) -> CoalescedSegments? {
    let length = next.count &- layout.headerLength
    guard count < Self.countMax, lastFlags & ~(passesPush ? TCPLayout.push : 0) == 0,
      dataLength == count &* size, length > 0, length <= size,
      next.count &+ dataLength <= UInt16.max, hasSameFlow(next, first, isIPv6: layout.isIPv6),
      layout.isSound(next)
    else { return nil }
    var run = self
    run.count &+= 1
    run.dataLength &+= length
    guard !layout.isUDP else { return run }
    let (sequence, flags) =
      (layout.transport &+ TCPLayout.sequence, layout.transport &+ TCPLayout.flags)
    guard next.loadUInt32(at: sequence) &- first.loadUInt32(at: sequence) == dataLength,
      (next[flags] ^ first[flags]) & ~Self.endFlags == 0,
      Self.areEqual(next, first, (sequence &+ 4)..<flags),
      Self.areEqual(next, first, (flags &+ 1)..<layout.checksumOffset),
      Self.areEqual(next, first, (layout.checksumOffset &+ 2)..<layout.headerLength)
    else { return nil }
    run.lastFlags |= next[flags] & Self.endFlags
    return run
  }

  /// Rewrites the first frame's headers for the whole run, leaving a partial checksum.
  @_lifetime(bytes: copy bytes)
  public func join(_ bytes: inout MutableSpan<UInt8>) {
    layout.resize(&bytes, dataLength: dataLength)
    if !layout.isUDP { bytes[layout.transport &+ TCPLayout.flags] |= lastFlags }
  }

  /// Compares the headers up to the ports, ignoring per-packet fields.
  @inline(__always)
  private func hasSameFlow(_ next: Span<UInt8>, _ first: Span<UInt8>, isIPv6: Bool) -> Bool {
    guard !isIPv6 else {
      return Self.areEqual(next, first, 0..<18) && Self.areEqual(next, first, 20..<58)
    }
    // The identification means nothing with don't-fragment (RFC 6864, section 4.1).
    let isNumbered =
      first.loadUInt16(at: 20) == IPv4Layout.dontFragment
      || next.loadUInt16(at: 18) &- first.loadUInt16(at: 18) == count
    return isNumbered && Self.areEqual(next, first, 0..<16) && Self.areEqual(next, first, 20..<24)
      && Self.areEqual(next, first, 26..<38)
  }

  @inline(__always)
  private static func areEqual(_ left: Span<UInt8>, _ right: Span<UInt8>, _ at: Range<Int>) -> Bool
  {
    var left = left.extracting(at)
    var right = right.extracting(at)
    var difference: UInt32 = 0
    // Shortening the spans keeps the offsets constant, so that four bytes are one load.
    while left.count >= 4, right.count >= 4 {
      difference |= left.loadUInt32(at: 0) ^ right.loadUInt32(at: 0)
      left = left.extracting(droppingFirst: 4)
      right = right.extracting(droppingFirst: 4)
    }
    for index in left.indices { difference |= UInt32(left[index] ^ right[index]) }
    return difference == 0
  }
}
