// SPDX-License-Identifier: Apache-2.0

public import Inet

/// The two ends of a possible direct path.
public struct PathRoute: Sendable, Hashable {
  public var remote: UnderlaySocketAddress
  /// A local UDP port opened for NAT traversal, or nil for the mesh port.
  public var localPort: UInt16?
}

/// What a heartbeat on a direct path carries in place of a connection ID.
///
/// The data plane has authenticated the datagram and checked it against the replay window.
struct PathProbe: Sendable, Equatable {
  enum Kind: UInt16, Sendable {
    /// Only creates a mapping in the sender's NAT.
    case opener = 1
    /// The value is 1 if the sender suspects loss.
    case ping
    /// Repeats a ping's sequence number. The value is the ping's source port.
    case pong
    /// Part of a port search. The value is the sender's local port.
    case search
    /// Acknowledges an MTU probe. The value is the probed MTU.
    case lengthVerified
    /// The receiver's frames keep getting lost (`FrameLossDetector`).
    case framesLost
  }

  let kind: Kind
  /// As `Kind` describes; otherwise 0.
  var value: UInt16 = 0
  var sequence: UInt32 = 0

  var bits: UInt64 { UInt64(kind.rawValue) << 48 | UInt64(value) << 32 | UInt64(sequence) }
}

extension PathProbe {
  init?(bits: UInt64) {
    guard let kind = Kind(rawValue: UInt16(bits >> 48)) else { return nil }
    self.init(
      kind: kind, value: UInt16(truncatingIfNeeded: bits >> 32),
      sequence: UInt32(truncatingIfNeeded: bits))
  }
}
