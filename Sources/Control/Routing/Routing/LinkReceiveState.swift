// SPDX-License-Identifier: Apache-2.0

/// The receive side of a link to a neighbour.
public struct LinkReceiveState: Sendable, Equatable {
  /// Whether packets are accepted, which may be true before the link can send.
  public var isReceiving = false
  /// The receive key's index in `FrameKeys`; nil if unencrypted.
  public var opening: UInt16?
  /// The previous receive key's index, during a rekey.
  public var previousReceiveKey: UInt16?
  /// The transmit key's index for a `ProbePath`, while the link has no path of its own.
  public var probeKey: UInt16?
  /// The ESP SPIs of the receive keys; VXLAN only.
  public var identifiers: [UInt32] = []
  /// Whether the link is in a trusted subnet: unencrypted, checked only by source and ingress port.
  public var isTrusted: Bool = false
  /// Whether the neighbour is a limited host, which may relay only envelopes.
  public var isLimited: Bool = false

  public init() {}

  public init(
    isReceiving: Bool, opening: UInt16? = nil, previousReceiveKey: UInt16? = nil,
    identifiers: [UInt32] = []
  ) {
    self.isReceiving = isReceiving
    self.opening = opening
    self.previousReceiveKey = previousReceiveKey
    self.identifiers = identifiers
  }
}
