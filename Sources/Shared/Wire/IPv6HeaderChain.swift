// SPDX-License-Identifier: Apache-2.0

public import Inet

/// A packet of IPv6, read through its extension headers (RFC 8200, section 4).
public struct IPv6HeaderChain: BitwiseCopyable, Sendable {
  /// Its sender.
  public let source: IPv6Address
  /// Its receiver.
  public let destination: IPv6Address
  /// The number of the protocol behind them; of a later fragment what its header says.
  public private(set) var transport: UInt8
  /// Where that begins in the frame.
  public private(set) var payload: Int
  /// Where the packet ends, by its own length or with the bytes that are there.
  public let end: Int
  /// The number that its fragments share; nil without a header for them.
  public private(set) var identification: UInt32?
  /// Whether fragments follow.
  public private(set) var hasMore: Bool = false
  /// Whether it is a fragment, and not the first.
  public private(set) var isLater: Bool = false
  /// Whether a routing header says that `destination` is not the last one.
  public private(set) var isRouted: Bool = false

  /// Extension headers at most; RFC 8200, section 4.1 has a use for 7.
  private static var headerCountMax: Int { 8 }

  /// Reads the packet at `start`; nil unless all its extension headers are there, which a first
  /// fragment has to have, too (RFC 7112), and for a fragment within a fragment.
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

  /// The address that starts at `offset`.
  @inline(__always)
  static func address(in frame: Span<UInt8>, at offset: Int) -> IPv6Address {
    IPv6Address(high: frame.loadUInt64(at: offset), low: frame.loadUInt64(at: offset &+ 8))
  }

  /// The type of its message of ICMPv6; nil if it shows none.
  public func messageType(in frame: Span<UInt8>) -> UInt8? {
    transport == 58 && !isLater && payload < end ? frame[payload] : nil
  }
}
