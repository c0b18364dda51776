// SPDX-License-Identifier: Apache-2.0

public import Inet
public import Sealing

extension OverlaySelector {
  /// The connection parameters from which the overlays are set up.
  public struct Options: Sendable {
    public var own: PeerName
    public var remote: PeerName
    /// The connection UID, identical at both ends.
    public var connectionUID: UInt64
    public var isOutbound: Bool
    public var remoteAddress: UnderlaySocketAddress
    public var localAddress: UnderlaySocketAddress
    /// The local mesh port.
    public var port: UInt16 = 6783
    /// The session key; nil if frames are not encrypted.
    public var key: SessionKey?
    /// The negotiated ciphers. If nil while `key` is set, sleeve uses secretbox and VXLAN is off.
    public var terms: EncryptionParameters?
    public var underlayMTU: Int
    /// The MTU of container interfaces.
    public var overlayMTU = 1376
    /// Whether both ends send heartbeats every 2 s for fast failure detection.
    public var hasFastHeartbeats = false
    /// Whether both ends accept short VXLAN heartbeats.
    public var isQuiet: Bool = false
    /// Whether an idle link sends only keepalives, and keeps VXLAN silent while sleeve works.
    public var rests: Bool = false
    /// The overlay that carries no frames while the other works, and may then be probed rarely.
    public var standby: OverlayKind?
    /// Whether both peers have short IDs, which VXLAN requires.
    public var hasShortIDs = true
    /// The peer's data plane worker count; nil unless both ends accept parallel senders (lanes).
    public var remoteWorkerCount: Int?

    public init(
      own: PeerName, remote: PeerName, connectionUID: UInt64, isOutbound: Bool,
      remoteAddress: UnderlaySocketAddress, localAddress: UnderlaySocketAddress, key: SessionKey?,
      underlayMTU: Int
    ) {
      self.own = own
      self.remote = remote
      self.connectionUID = connectionUID
      self.isOutbound = isOutbound
      self.remoteAddress = remoteAddress
      self.localAddress = localAddress
      self.key = key
      self.underlayMTU = underlayMTU
    }

    /// The options to keep. A later copy of the memory must not reveal the first session key.
    var withoutKey: Options {
      var options: Options = self
      options.key = nil
      return options
    }
  }

  /// Counters of ignored control frames and control messages.
  public struct Counts: Sendable, Equatable {
    /// Probes with a non-zero payload, and heartbeats with a wrong length field.
    public var malformed: UInt64 = 0
    /// Heartbeats that belong to a different connection.
    public var foreignSpecials: UInt64 = 0
    /// Control messages with an unknown index or sub-tag.
    public var badControls: UInt64 = 0
    /// Probes left unacknowledged by the rate limit.
    public var unansweredTests: UInt64 = 0
    /// Changes of the peer's source address ignored by the rate limit.
    public var unfollowedAddresses: UInt64 = 0

    public init() {}
  }
}

extension OverlaySelector.Counts {
  mutating func add(_ other: Self) {
    malformed &+= other.malformed
    foreignSpecials &+= other.foreignSpecials
    badControls &+= other.badControls
    unansweredTests &+= other.unansweredTests
    unfollowedAddresses &+= other.unfollowedAddresses
  }
}

/// Why two peers cannot exchange frames.
public enum OverlayError: Error, Equatable, Sendable, CustomStringConvertible {
  /// The peers support no common overlay.
  case nothingInCommon(ours: [String], theirs: [String])
  /// The peer is too old to advertise its overlays.
  case notAdvertised
  case noCommonSuite(ours: [String], theirs: [String])
  /// The only common overlay is unusable, for the given reason.
  case notUsable(String)

  public var description: String {
    switch self {
    case .nothingInCommon(let ours, let theirs):
      return
        "no common overlay: the peer offers \(Self.list(theirs)), this host \(Self.list(ours)); "
        + "enable a common one"
    case .noCommonSuite(let ours, let theirs):
      return
        "no common cipher: the peer offers \(Self.list(theirs)), this host \(Self.list(ours)); "
        + "enable a common one"
    case .notAdvertised:
      return "the peer is too old to advertise its overlays: upgrade it to Weave Net 2.8 or Weft"
    case .notUsable(let reason):
      return "\(reason): enable sleeve on both peers"
    }
  }

  /// Formats untrusted names for an error message, limiting their count and length.
  private static func list(_ names: [String]) -> String {
    let names = names.prefix(8).map { "\"\($0.prefix(16))\"" }.joined(separator: ", ")
    return names.isEmpty ? "none" : names
  }
}
