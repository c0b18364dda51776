// SPDX-License-Identifier: Apache-2.0

public import Inet
public import Sealing

/// Encodes and decodes one end of a mesh TCP session.
///
/// A session consists of the header, a key exchange, features, then tagged messages. Version 2 has
/// a key exchange only with a password, and version 3 uses Noise. Never encrypt with two copies of
/// a codec, as that reuses nonces and exposes the plaintext.
public struct SessionCodec: Sendable {
  public struct Options: Sendable {
    public var isOutbound: Bool
    /// The shared mesh passwords; nil disables encryption.
    public var passwords: PasswordRing?
    /// This host's key and credential, which enable protocol version 3 (Noise); nil without keys.
    public var identity: MeshIdentity?
    /// The name that `identity` certifies.
    public var name: PeerName = .unknown
    /// The ephemeral key pair; used only with a password or an identity.
    public var keyPair: KeyPair
    /// The maximum message size on the wire. Weave Net's limit is 10 MiB.
    public var messageLengthMax = 10 * 1024 * 1024
    /// The maximum size of the first message, which arrives before authentication.
    public var featureLengthMax = 64 * 1024

    /// The primary password. Setting it removes all others; an empty one disables encryption.
    public var password: Password? {
      get { passwords?.primary }
      set { passwords = PasswordRing(newValue) }
    }

    public init(isOutbound: Bool, passwords: PasswordRing?, keyPair: KeyPair) {
      self.isOutbound = isOutbound
      self.passwords = passwords
      self.keyPair = keyPair
    }

    public init(isOutbound: Bool, password: Password?, keyPair: KeyPair) {
      self.init(isOutbound: isOutbound, passwords: PasswordRing(password), keyPair: keyPair)
    }
  }

  /// The result of decoding received bytes.
  public struct DecodeResult: Sendable, Equatable {
    /// Handshake bytes to send before any later message.
    public var reply: [UInt8] = []
    public var events: [Event] = []
    /// The Noise handshake's result, preceding `events`. After a refusal, send `reply` and close.
    public var outcome: AuthenticationOutcome?
  }

  /// A decoded message from the peer.
  public enum Event: Sendable, Equatable {
    /// The peer's handshake features; always the first event.
    case features(HandshakeFeatureMap)
    case message(MessageTag, payload: [UInt8])
    /// A message with an unknown tag, which should be ignored.
    case unknownMessage(tag: UInt8)
  }

  private var stream: SessionFramer

  /// The session key, derived from the Noise handshake or the initiator's primary password.
  ///
  /// Nil without encryption and before the key exchange. A responder with several passwords knows
  /// it only after decrypting the peer's features.
  public var sessionKey: SessionKey? { stream.sessionKey }

  /// The password from which `sessionKey` is derived.
  public var authentication: Password? { stream.authentication }

  /// The password that the peer encrypts with. A responder may know only this one and be unable to
  /// decrypt our messages.
  ///
  /// Nil without a password and, if we accept several, until the peer's features are decrypted.
  public var peerPassword: Password? { stream.peerPassword }

  /// The number of buffered bytes of a partial message.
  public var bufferedCount: Int { stream.bufferedCount }

  /// Whether our header includes version 3.
  var offersNoise: Bool { stream.identity != nil }

  /// Replaces the judge of a handshake in progress.
  mutating func setJudge(_ judge: any PeerJudge) { stream.identity?.judge = judge }

  /// Creates a session that announces `features`. Send the result of `start` first.
  public init(_ options: Options, features: HandshakeFeatureMap) {
    stream = SessionFramer(options, features: features.gob)
  }

  /// Returns the protocol header and, with a password, our public key.
  public mutating func start() -> [UInt8] { stream.start }

  /// Decodes received bytes, which may be split arbitrarily.
  ///
  /// - Throws: a permanent error; the caller must close the connection. Events decoded earlier in
  ///   the same call are discarded.
  public mutating func receive(_ bytes: [UInt8]) throws(SessionError) -> DecodeResult {
    var features: HandshakeFeatureMap?
    let taken = try stream.receive(bytes) { body throws(SessionError) in
      features = try SessionCodec.features(body)
    }
    var progress = DecodeResult(reply: taken.reply, outcome: taken.outcome)
    progress.events.reserveCapacity(taken.bodies.count)
    if let features { progress.events.append(.features(features)) }
    for body in taken.bodies.dropFirst(taken.hasFeatures ? 1 : 0) {
      progress.events.append(SessionCodec.event(body))
    }
    return progress
  }

  /// Frames a message and encrypts it if the session has a key.
  ///
  /// - Throws: `.tooLong`, after which the session is still usable; `.notReady` before the peer's
  ///   features arrive; or the error that ended the session.
  public mutating func seal(_ tag: MessageTag, _ payload: [UInt8]) throws(SessionError) -> [UInt8] {
    try stream.seal([tag.rawValue] + payload)
  }

  /// Switches to the keys of a handshake inside the session. Returns the bytes to send.
  mutating func replaceKeys(by keys: NoiseSession) throws(SessionError) -> [UInt8] {
    try stream.replaceKeys(by: keys)
  }

  private static func features(_ body: [UInt8]) throws(SessionError) -> HandshakeFeatureMap {
    do {
      return try HandshakeFeatureMap(gob: body)
    } catch {
      throw .features("\(error)")
    }
  }

  /// Splits a non-empty message body into tag and payload.
  private static func event(_ body: [UInt8]) -> Event {
    guard let tag = MessageTag(rawValue: body[0]) else { return .unknownMessage(tag: body[0]) }
    return .message(tag, payload: Array(body.dropFirst()))
  }
}

/// The first byte of every message after the features.
public enum MessageTag: UInt8, Sendable {
  case heartbeat = 0
  case legacyEstablished = 1
  case legacyFragmentationReceived = 2
  case legacyPathMTUVerified = 3
  case gossip = 4
  case gossipUnicast = 5
  case gossipBroadcast = 6
  case overlayControl = 7
  /// A digest of a gossip channel's state, sent only to neighbours that advertise `WeftDigests`.
  case digest = 16
}
