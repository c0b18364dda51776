// SPDX-License-Identifier: Apache-2.0

import Inet
public import Sealing

/// The frame encryption parameters of one connection, negotiated in the handshake.
public struct EncryptionParameters: Sendable {
  /// The default key lifetime.
  public static let rekeyInterval = Duration.seconds(3600)

  /// The cipher suite for sleeve datagrams.
  public var suite = CipherSuite.secretbox
  /// Whether the peer supports rekeying, which Weave Net does not.
  public var isRenewable = false
  /// Whether this host can encrypt VXLAN with ESP, which requires AES.
  public var canUseESP = true
  /// The lifetime of the keys that we offer.
  public var rekeyInterval = EncryptionParameters.rekeyInterval
  /// The KDF context prefix for sleeve keys. It binds both suite lists, so a tampered negotiation
  /// yields mismatched keys.
  var info: [UInt8] = []
  /// The identifier after which those of our sleeve keys begin.
  var lastSleeveIdentifier: UInt32 = 0
  /// The secret from which nonces are derived.
  let seed: SessionKey
  /// The upper 16 bits of this connection's SPIs; non-zero and unique on this host.
  let identifierPrefix: UInt16

  /// Creates Weave Net-compatible parameters. `seed` must be 32 cryptographically random bytes.
  public init(seed: [UInt8], identifierPrefix: UInt16) {
    guard let seed = SessionKey(bytes: seed) else { preconditionFailure("a seed has 32 bytes") }
    precondition(identifierPrefix != 0, "SPIs below 256 are not for use")
    self.seed = seed
    self.identifierPrefix = identifierPrefix
  }

  /// Negotiates the cipher suite: the initiator's first choice that the responder supports.
  /// `theirs` is nil for a Weave Net peer, which keeps the defaults.
  ///
  /// - Throws: `OverlayError` if there is no common suite.
  public mutating func agree(
    ours: [CipherSuite], theirs: [String]?, isOutbound: Bool
  ) throws(OverlayError) {
    let names = ours.map(\.name)
    guard let theirs, !ours.isEmpty else { return }
    let (first, second) = isOutbound ? (names, theirs) : (theirs, names)
    guard
      let suite = first.lazy.filter(second.contains).compactMap({ CipherSuite(name: $0) }).first
    else { throw .noCommonSuite(ours: names, theirs: theirs) }
    self.suite = suite
    isRenewable = true
    info = Array("weft sleeve".utf8) + Array(suite.name.utf8) + [0]
    for list in [first, second] { info += Array(list.joined(separator: " ").utf8) + [0] }
  }

  /// Returns the KDF context for the key that protects packets sent to `receiver`.
  func info(_ layout: FrameKey.Layout, receiver: PeerName) -> [UInt8] {
    (layout == .sleeve ? info : []) + receiver.bits.bigEndianBytes
  }
}
