// SPDX-License-Identifier: Apache-2.0

public import Inet
public import Sealing
import Telemetry

/// Changes the password of a live connection between two Weft peers.
///
/// An end whose primary password differs from the connection's derives a key from the initial
/// session key, a nonce and that password, and sends a MAC as proof. A peer that knows the password
/// confirms with the same key and both switch; otherwise it refuses, and the proof is retried
/// later. Each end has at most one proof outstanding, and the initiator's wins a collision. The
/// caller frames the messages as overlay control messages and must deliver them reliably and in
/// order.
public struct Reauthentication: Sendable {
  /// The sub-tag of a password proof: generation (1 byte), nonce (32), MAC (32).
  public static let prove: UInt8 = 0x83
  /// The sub-tag of a confirmation: generation (1 byte), MAC (32).
  public static let proven: UInt8 = 0x84
  /// The sub-tag of an "unknown password" reply: generation (1 byte).
  public static let unknown: UInt8 = 0x85

  /// The delay before a rejected proof is retried.
  public static let retryDelay = Duration.seconds(10)
  /// How long a connection survives after its password is removed.
  public static let grace = Duration.seconds(10)
  /// The burst size and per-second rate at which the peer's proofs are verified.
  public static let countMaxOfProofs = 10

  static let proofLength = 32

  public enum Effect: Sendable, Equatable {
    /// Send a message with this sub-tag to the peer.
    case send(UInt8, [UInt8])
    /// Derive frame keys from this new session key.
    case rekeyed(SessionKey, generation: UInt8)
    /// Close the connection with this error message.
    case failed(String)
  }

  /// A proposed password and the session key derived from it.
  struct Proof: Sendable {
    let generation: UInt8
    let password: Password
    /// The session key derived from `password`, pending the peer's acceptance.
    let candidate: SessionKey
  }

  public private(set) var ring: PasswordRing
  /// The password from which the current session key is derived.
  public internal(set) var authentication: Password
  /// The password that the peer last proved. Accepting our connection does not prove ours.
  public internal(set) var shown: Password
  /// The current session key.
  public internal(set) var key: SessionKey
  /// The number of key changes, modulo 256.
  public internal(set) var generation: UInt8 = 0
  /// The number of invalid messages received.
  public internal(set) var ignoredCount = 0

  /// The handshake's session key, from which all later session keys are derived.
  let base: SessionKey
  let own: PeerName
  let remote: PeerName
  let isOutbound: Bool
  /// The password proof that awaits the peer's answer, if any.
  var pending: Proof?
  var retryAt: MeshInstant?
  /// When the connection closes because its password was removed; nil while that is accepted.
  var failsAt: MeshInstant?
  /// Limits the rate at which the peer's password proofs are verified.
  var proofs = TokenBucket(
    countMax: countMaxOfProofs, pause: .seconds(1) / countMaxOfProofs)
  private var hasFailed = false
  /// The random seed from which nonces are derived.
  private let nonces: SessionKey
  private var nonceCount: UInt64 = 0

  /// Starts from the result of the handshake. `seed` must be 32 cryptographically random bytes, and
  /// `shown` is the peer's password if it differs from `authentication`. Call `setRing` if the
  /// passwords have changed since.
  public init(
    sessionKey: SessionKey, own: PeerName, remote: PeerName, isOutbound: Bool, ring: PasswordRing,
    authentication: Password, shown: Password? = nil, seed: [UInt8]
  ) {
    guard let nonces = SessionKey(bytes: seed) else { preconditionFailure("a seed has 32 bytes") }
    self.nonces = nonces
    base = sessionKey
    key = sessionKey
    self.own = own
    self.remote = remote
    self.isOutbound = isOutbound
    self.ring = ring
    self.authentication = authentication
    self.shown = shown ?? authentication
  }

  // MARK: Configuration and time

  /// Applies the configured passwords. Idempotent.
  public mutating func setRing(_ ring: PasswordRing, now: MeshInstant) -> [Effect] {
    guard !hasFailed, ring != self.ring || !isAccepted(by: ring) else { return [] }
    self.ring = ring
    updateGracePeriod(now: now)
    return proveIfNeeded()
  }

  /// Starts the grace period if the connection's password is not accepted, or else cancels it.
  mutating func updateGracePeriod(now: MeshInstant) {
    failsAt = isAccepted(by: ring) ? nil : failsAt ?? now.advanced(by: Reauthentication.grace)
  }

  /// Whether `ring` accepts both the connection's password and the peer's.
  private func isAccepted(by ring: PasswordRing) -> Bool {
    let isShownAccepted = ring.accepts(shown)
    return ring.accepts(authentication) && isShownAccepted
  }

  /// Whether the peer still has to confirm our primary password.
  var isProofWanted: Bool { ring.primary != authentication || !ring.accepts(shown) }

  public var nextDeadline: MeshInstant? { retryAt.earlier(failsAt) }

  public mutating func advance(now: MeshInstant) -> [Effect] {
    if let failsAt, failsAt <= now { return [fail()] }
    guard let retryAt, retryAt <= now else { return [] }
    self.retryAt = nil
    return proveIfNeeded()
  }

  private mutating func fail() -> Effect {
    hasFailed = true
    pending = nil
    retryAt = nil
    failsAt = nil
    return .failed(
      "this host no longer accepts the connection's password, and \(remote) did not switch to "
        + "another within \(Reauthentication.grace); give that peer the new password, or accept "
        + "the old one here until then")
  }

  // MARK: Messages

  /// Handles a message from the peer. Returns nil and counts it if it is invalid.
  public mutating func receive(
    _ subTag: UInt8, _ data: [UInt8], now: MeshInstant
  ) -> [Effect]? {
    // The connection is about to close.
    guard !hasFailed else { return [] }
    let effects: [Effect]? =
      switch subTag {
      case Reauthentication.prove: receiveProof(data, now: now)
      case Reauthentication.proven: receiveConfirmation(data, now: now)
      case Reauthentication.unknown: receiveRefusal(data, now: now)
      default: nil
      }
    if effects == nil { ignoredCount += 1 }
    return effects
  }

  /// Sends a proof of the primary password if one is needed and none is outstanding.
  mutating func proveIfNeeded() -> [Effect] {
    guard pending == nil, isProofWanted else { return [] }
    retryAt = nil
    let nonce = nextNonce()
    let proof = Proof(
      generation: generation &+ 1, password: ring.primary,
      candidate: base.mixed(with: ring.primary, nonce: nonce))
    pending = proof
    let authenticator = proof.candidate.authenticator(of: Reauthentication.proofText(of: own))
    return [.send(Reauthentication.prove, [proof.generation] + nonce + authenticator)]
  }

  private mutating func nextNonce() -> [UInt8] {
    defer { nonceCount += 1 }
    return nonces.authenticator(of: nonceCount.bigEndianBytes)
  }
}

extension Reauthentication: CustomStringConvertible, CustomDebugStringConvertible,
  CustomReflectable
{
  public var description: String { "Reauthentication(\(remote), generation \(generation))" }

  public var debugDescription: String { description }

  /// Hides the keys and passwords from reflection.
  public var customMirror: Mirror { Mirror(self, children: []) }
}
