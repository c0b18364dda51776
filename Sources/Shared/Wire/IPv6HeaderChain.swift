// SPDX-License-Identifier: Apache-2.0

public import Inet

/// An IPv6 header parsed together with its extension headers (RFC 8200, section 4).
public struct IPv6HeaderChain: BitwiseCopyable, Sendable {
  public let source: IPv6Address
  public let destination: IPv6Address
  /// The upper-layer protocol. For a non-first fragment, the fragment header's next header.
  public private(set) var transport: UInt8
  /// The frame offset of the upper-layer header.
  public private(set) var payload: Int
  /// The frame offset of the packet's end, capped at the available bytes.
  public let end: Int
  /// The fragment header's identification; nil without a fragment header.
  public private(set) var identification: UInt32?
  /// The more-fragments flag.
  public private(set) var hasMore: Bool = false
  /// Whether this is a non-first fragment.
  public private(set) var isLater: Bool = false
  /// Whether a routing header has segments left, so that `destination` is not final.
  public private(set) var isRouted: Bool = false

  /// The maximum number of extension headers. RFC 8200, section 4.1 needs at most 7.
  private static var headerCountMax: Int { 8 }

  /// Parses the packet at `start`. Returns nil for nested fragments or an incomplete header chain,
  /// even in a first fragment (RFC 7112).
  public init?(_ frame: Span<UInt8>, at start: Int) {
    guard start &+ IPv6Layout.length <= frame.count, frame[start] >> 4 == 6 else { return nil }
    source = Self.address(in: frame, at: start &+ IPv6Layout.source)
    destination = Self.address(in: frame, at: start &+ IPv6Layout.destination)
    transport = frame[start &+ IPv6Layout.nextHeader]
    payload = start &+ IPv6Layout.length
    let length = Int(frame.loadUInt16(at: start &+ IPv6Layout.payloadLength))
    end = min(frame.count, payload &+ length)
    for _ in 0...Self.headerCountMax {
      guard !isLater, transport == 0 || transport == 43 || transport == 44 || transport == 60
      else { return }
      guard payload &+ 8 <= end else { return nil }
      var size: Int = 8 &+ Int(frame[payload &+ 1]) &* 8
      if transport == 44 {
        guard identification == nil else { return nil }
        let word: UInt16 = frame.loadUInt16(at: payload &+ 2)
        (size, hasMore, isLater) = (8, word & 1 != 0, word >> 3 != 0)
        identification = frame.loadUInt32(at: payload &+ 4)
      } else if transport == 43, frame[payload &+ 3] != 0 {
        isRouted = true
      }
      (transport, payload) = (frame[payload], payload &+ size)
      guard payload <= end else { return nil }
    }
    return nil
  }

  @inline(__always)
  static func address(in frame: Span<UInt8>, at offset: Int) -> IPv6Address {
    IPv6Address(high: frame.loadUInt64(at: offset), low: frame.loadUInt64(at: offset &+ 8))
  }

  /// Returns the ICMPv6 type, or nil if there is no ICMPv6 header.
  public func messageType(in frame: Span<UInt8>) -> UInt8? {
    transport == 58 && !isLater && payload < end ? frame[payload] : nil
  }
}
