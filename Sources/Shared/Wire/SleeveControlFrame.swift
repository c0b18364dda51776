// SPDX-License-Identifier: Apache-2.0

public import Inet

/// Offsets and lengths of sleeve control frames, whose Ethernet header is all zero.
@usableFromInline
enum SleeveControlLayout {
  @usableFromInline static let connectionUID = 14
  @usableFromInline static let heartbeatLength = 22
  @usableFromInline static let fragmentationTestLength = 60_001
}

/// A heartbeat or probe on a sleeve link. Valid only between direct neighbours.
public enum SleeveControlFrame: Hashable, Sendable, BitwiseCopyable {
  /// A keepalive for the mesh connection with this ID.
  case heartbeat(connectionUID: UInt64)
  /// Tests whether the underlay delivers fragmented datagrams.
  case fragmentationTest
  /// A fragmentation probe with nonzero bytes, which must not be acknowledged.
  case damagedFragmentationTest
  /// A path MTU probe with `mtu` bytes after the Ethernet header.
  case mtuTest(mtu: UInt16)

  public static let heartbeatLength = 22

  /// Returns whether the Ethernet header is all zero, which is never true of container traffic.
  @inlinable
  @inline(__always)
  public static func isControlFrame(_ frame: Span<UInt8>) -> Bool {
    guard let header = EthernetHeader(frame) else { return false }
    // Ordinary frames fail at the first comparison.
    return header.destination == .zero && header.source == .zero && header.etherType.rawValue == 0
  }

  /// Classifies a control frame by its length, which must be below 65,536. Returns nil for other
  /// frames.
  public init?(_ frame: Span<UInt8>) {
    guard SleeveControlFrame.isControlFrame(frame) else { return nil }
    switch frame.count {
    case SleeveControlLayout.heartbeatLength:
      self = .heartbeat(connectionUID: frame.loadUInt64(at: SleeveControlLayout.connectionUID))
    case SleeveControlLayout.fragmentationTestLength:
      self = isZero(frame) ? .fragmentationTest : .damagedFragmentationTest
    default:
      self = .mtuTest(mtu: UInt16(clamping: frame.count &- EthernetLayout.length))
    }
  }
}

private func isZero(_ bytes: Span<UInt8>) -> Bool {
  var all: UInt8 = 0
  for index in bytes.indices { all |= bytes[index] }
  return all == 0
}
