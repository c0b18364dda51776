// SPDX-License-Identifier: Apache-2.0

/// How relayed unicast frames to and from a peer are protected against the relays.
public struct EndToEndState: Sendable, Equatable {
  /// The bytes that end-to-end encryption adds to a frame.
  @inlinable public static var overhead: Int { 38 }

  public var rules: EndToEndRules
  /// The `FrameKeys` index of the transmit key; nil without one.
  public var sealing: UInt16?
  /// The `FrameKeys` indices of up to two receive keys.
  public var openings: [UInt16]
  /// The longest frame, including `overhead`, on the peer's own link to its relay.
  public var remoteFrameLengthMax: Int

  public init(
    rules: EndToEndRules = [], sealing: UInt16? = nil, openings: [UInt16] = [],
    remoteFrameLengthMax: Int = .max
  ) {
    self.rules = rules
    self.sealing = sealing
    self.openings = openings
    self.remoteFrameLengthMax = remoteFrameLengthMax
  }
}

public struct EndToEndRules: OptionSet, BitwiseCopyable, Sendable {
  public let rawValue: UInt8

  @inlinable
  public init(rawValue: UInt8) { self.rawValue = rawValue }

  /// This host's unicast frames to the peer are encrypted end to end, or dropped without a key.
  @inlinable public static var encrypts: EndToEndRules { EndToEndRules(rawValue: 1) }
  /// The peer's unicast frames must arrive on the peer's own link or be encrypted end to end.
  @inlinable public static var verifies: EndToEndRules { EndToEndRules(rawValue: 2) }
  /// The peer has a receive key. `EndpointRecord.apply` sets this rule.
  @inlinable public static var decrypts: EndToEndRules { EndToEndRules(rawValue: 4) }
  /// For a snapshot: all peers have keys, so unknown unicast causes a MAC query and no flood.
  @inlinable public static var resolves: EndToEndRules { EndToEndRules(rawValue: 8) }
  /// The peer has a direct path, but floods reach the peer through relays, which skip unicast.
  @inlinable public static var needsUnicastCopy: EndToEndRules { EndToEndRules(rawValue: 16) }
  /// No broadcast tree leads to the peer, which gets its own copy of each flood of this host.
  @inlinable public static var isOutsideTrees: EndToEndRules { EndToEndRules(rawValue: 32) }
  /// The peer, or a link's neighbour, is a limited host.
  @inlinable public static var isLimited: EndToEndRules { EndToEndRules(rawValue: 64) }
}

extension EndpointRecord {
  /// Adds the end-to-end state to a peer's record, whose path must be set.
  public mutating func apply(_ state: EndToEndState) {
    endToEnd = state.effectiveRules
    endToEndKey = state.sealing ?? Self.noKey
    opening = state.openings.first ?? Self.noKey
    previousReceiveKey = state.openings.dropFirst().first ?? Self.noKey
    endToEndLengthMax = UInt16(
      clamping: min(Int(frameLengthMax), state.remoteFrameLengthMax) - EndToEndState.overhead)
  }

  /// The longest unicast frame that this host itself can send to the endpoint.
  @inlinable
  public var ownFrameLengthMax: UInt32 {
    endToEnd.contains(.encrypts) ? UInt32(endToEndLengthMax) : frameLengthMax
  }
}

extension EndToEndState {
  public var effectiveRules: EndToEndRules { openings.isEmpty ? rules : rules.union(.decrypts) }
}
