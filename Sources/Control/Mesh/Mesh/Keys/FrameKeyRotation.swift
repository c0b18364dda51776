// SPDX-License-Identifier: Apache-2.0

import Inet
import Sealing
import Telemetry

/// Frame key negotiation and rotation for one overlay of one connection.
///
/// The receiver picks a nonce and key ID, installs the derived key and offers it; the sender
/// switches to it immediately. Weft peers confirm offers and rekey periodically, and the previous
/// key stays valid briefly for packets in flight. At most two receive keys exist at a time. An
/// unconfirmed key is replaced after a timeout.
struct FrameKeyRotation: Sendable {
  /// The maximum time that the previous key stays valid after a rekey.
  static let overlapMax = Duration.seconds(10)
  /// The timeout for the confirmation of a key offer.
  static let confirmationMax = Duration.seconds(60)
  /// The number of peer nonces remembered to detect key reuse.
  static let nonceCountMax = 64

  /// A key exchange message for the peer, without its sub-tag, or an event to log.
  enum Message: Sendable, Equatable {
    /// Offers a key for the peer to encrypt with.
    case offer([UInt8])
    /// Confirms that we now encrypt with the peer's offered key.
    case confirmation([UInt8])
    /// Our offer timed out without a confirmation.
    case unconfirmed
  }

  /// A session key from which frame keys are derived.
  private struct BaseKey: Sendable {
    let key: SessionKey
    let generation: UInt8
  }

  private let layout: FrameKey.Layout
  private let suite: CipherSuite
  @CopyOnWrite private var terms: EncryptionParameters
  private let own: PeerName
  private let remote: PeerName
  /// The last three session keys, newest first. Offers in flight may refer to an older one.
  private var bases: [BaseKey]
  /// When to forget all but the newest session key.
  private var forgetsAt: MeshInstant?
  private var offerCount: UInt64 = 0
  private var hasBegun = false
  /// Whether the peer has confirmed the newest key.
  private var isConfirmed = false
  /// Whether to rekey as soon as possible.
  private var isRenewalWanted = false
  private var renewsAt: MeshInstant?
  private var dropsOldKeyAt: MeshInstant?
  /// When the pending offer times out; nil if it is confirmed or is the first offer.
  private var refusedAt: MeshInstant?
  private var usedPeerNonces: [[UInt8]] = []
  /// Limits the rate at which key offers from the peer are accepted.
  private var offerBudget = TokenBucket(countMax: 8, pause: .milliseconds(400))

  private(set) var security: LinkKeySet

  init(
    _ suite: CipherSuite, layout: FrameKey.Layout, terms: EncryptionParameters, base: SessionKey,
    own: PeerName, remote: PeerName
  ) {
    self.suite = suite
    self.layout = layout
    _terms = CopyOnWrite(wrappedValue: terms)
    self.own = own
    self.remote = remote
    bases = [BaseKey(key: base, generation: 0)]
    security = LinkKeySet(
      suite: suite, sealing: nil, openings: [], renewedAt: MeshInstant(nanoseconds: 0))
  }

  var canSend: Bool { security.sealing != nil }

  /// When to call `advance`, if at all.
  var nextDeadline: MeshInstant? {
    forgetsAt.earlier(dropsOldKeyAt ?? refusedAt ?? (hasRoom ? renewsAt : nil))
  }

  /// Whether another key may be offered.
  private var hasRoom: Bool { hasBegun && isConfirmed && security.openings.count < 2 }

  // MARK: Inputs

  /// Offers the first key.
  mutating func begin(now: MeshInstant) -> [Message] {
    guard !hasBegun else { return [] }
    hasBegun = true
    return [offer(now: now)]
  }

  /// Rekeys as soon as possible.
  mutating func renew(now: MeshInstant) -> [Message] {
    guard terms.isRenewable, hasBegun else { return [] }
    isRenewalWanted = true
    return offerIfDue(now: now)
  }

  /// Switches to a new session key and rekeys.
  mutating func rebase(
    _ key: SessionKey, generation: UInt8, now: MeshInstant
  ) -> [Message] {
    guard terms.isRenewable else { return [] }
    bases = [BaseKey(key: key, generation: generation)] + bases.prefix(2)
    forgetsAt = now.advanced(by: Self.confirmationMax)
    return renew(now: now)
  }

  mutating func advance(now: MeshInstant) -> [Message] {
    if forgetsAt.isDue(now) { (bases, forgetsAt) = ([bases[0]], nil) }
    if dropsOldKeyAt.isDue(now) {
      dropsOldKeyAt = nil
      security.openings.removeLast()
    }
    return refusedAt.isDue(now) ? offerAnother(now: now) : offerIfDue(now: now)
  }

  /// Installs the transmit key offered by the peer. Returns nil if the offer is invalid or
  /// rate-limited.
  mutating func receiveOffer(_ bytes: ArraySlice<UInt8>, now: MeshInstant) -> [Message]? {
    guard let offer = FrameKeyOffer(bytes), isUsable(offer.identifier), offerBudget.take(now: now),
      // Reinstalling a key would reuse its sequence numbers.
      !usedPeerNonces.contains(offer.nonce), let base = base(of: offer)
    else { return nil }
    usedPeerNonces = [offer.nonce] + usedPeerNonces.prefix(Self.nonceCountMax - 1)
    security.sealing = FrameKey(
      suite, layout: layout, isEncrypting: true, identifier: offer.identifier, from: base,
      nonce: offer.nonce, info: terms.info(layout, receiver: remote))
    security.renewedAt = now
    return terms.isRenewable ? [.confirmation(offer.identifier.bigEndianBytes)] : []
  }

  /// Handles the peer's confirmation of our key. Returns nil if it matches no pending offer.
  mutating func receiveConfirmation(_ bytes: ArraySlice<UInt8>, now: MeshInstant) -> [Message]? {
    guard terms.isRenewable, !isConfirmed, let newest = security.openings.first,
      Array(bytes) == newest.identifier.bigEndianBytes
    else { return nil }
    isConfirmed = true
    refusedAt = nil
    if security.openings.count > 1 {
      dropsOldKeyAt = now.advanced(by: min(Self.overlapMax, terms.rekeyInterval))
    }
    return offerIfDue(now: now)
  }

  private func isUsable(_ identifier: UInt32) -> Bool {
    layout == .esp ? identifier >= 256 : identifier < 128
  }

  /// Returns the session key for an offer's generation, or nil if it is unknown.
  private func base(of offer: FrameKeyOffer) -> SessionKey? {
    guard terms.isRenewable else { return bases.first?.key }
    return bases.first { $0.generation == offer.generation }?.key
  }

  // MARK: Offers

  private mutating func offerIfDue(now: MeshInstant) -> [Message] {
    guard terms.isRenewable, hasRoom, isRenewalWanted || renewsAt.isDue(now) else { return [] }
    return [offer(now: now)]
  }

  /// Replaces an unconfirmed key with a new offer.
  ///
  /// The peer confirms as soon as it switches, and messages are ordered, so it still uses the
  /// previous key, which is kept. A late confirmation is ignored, and the new offer supersedes that
  /// key.
  private mutating func offerAnother(now: MeshInstant) -> [Message] {
    security.openings.removeFirst()
    return [.unconfirmed, offer(now: now)]
  }

  private mutating func offer(now: MeshInstant) -> Message {
    let base = bases[0]
    let nonce = terms.seed.authenticator(of: [layout.rawValue] + offerCount.bigEndianBytes)
    let offer = FrameKeyOffer(nonce: nonce, identifier: identifier, generation: base.generation)
    offerCount += 1
    let key = FrameKey(
      suite, layout: layout, isEncrypting: false, identifier: offer.identifier, from: base.key,
      nonce: nonce, info: terms.info(layout, receiver: own))
    security.openings.insert(key, at: 0)
    isConfirmed = false
    isRenewalWanted = false
    renewsAt = terms.isRenewable ? now.advanced(by: terms.rekeyInterval) : nil
    // The first offer has no timeout: a peer that cannot use the overlay never confirms it.
    refusedAt = security.openings.count > 1 ? now.advanced(by: Self.confirmationMax) : nil
    return .offer(offer.bytes)
  }

  /// The next key ID. ESP SPIs start at a random value, as other hosts may share our address.
  private var identifier: UInt32 {
    guard layout == .esp else {
      return UInt32(1 + (UInt64(terms.lastSleeveIdentifier) + offerCount) % 127)
    }
    let start = UInt16(bigEndianBytes: terms.seed.authenticator(of: [layout.rawValue]).prefix(2))
    let low = start &+ UInt16(truncatingIfNeeded: offerCount)
    return UInt32(terms.identifierPrefix) << 16 | UInt32(low)
  }
}

extension [FrameKeyRotation.Message] {
  /// Converts the messages to overlay effects, adding the overlay index and sub-tag.
  func effects(_ overlay: OverlayKind, index: UInt8) -> [OverlayEffect] {
    let offerTag =
      overlay == .fastdp
      ? OverlayControlMessageType.fastdpSecurity : OverlayControlMessageType.sleeveSecurity
    return map { message in
      switch message {
      case .offer(let data): .keyControl([index, offerTag] + data)
      case .confirmation(let data):
        .keyControl([index, OverlayControlMessageType.keyConfirmed] + data)
      case .unconfirmed: .keyUnconfirmed(overlay)
      }
    }
  }
}
