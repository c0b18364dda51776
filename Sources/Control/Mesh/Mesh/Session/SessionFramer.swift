// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Sealing

/// The handshake and framing layer of `SessionCodec`.
///
/// The header, encryption flag and public key are sent at once, so a peer that rejects us can
/// report why. Features wait for the peer's flag, so they are never sent unencrypted on a password
/// mismatch.
struct SessionFramer: Sendable {
  /// The next protocol element expected from the peer.
  private enum Phase: Sendable {
    case header
    /// Awaiting the byte that says whether the peer encrypts.
    case flag
    case publicKey
    case handshake(PeerHandshake)
    case features
    case messages
    case failed(SessionError)
  }

  struct DecodeResult {
    var reply: [UInt8] = []
    /// Message bodies in order, beginning with the features if `hasFeatures`.
    var bodies: [[UInt8]] = []
    var hasFeatures = false
    var outcome: AuthenticationOutcome?
  }

  private static let magic = Array("weave".utf8)
  static let weaveVersion: UInt8 = 2
  static let noiseVersion: UInt8 = 3
  private static let headerLength = 7
  private static let lengthLength = 4

  /// The first bytes to send: header, encryption flag and public key.
  let start: [UInt8]
  var identity: MeshIdentity?

  private let ownName: PeerName
  private let protocolVersions: ClosedRange<UInt8>
  /// The peer's counterpart of `start`, as far as received.
  private var remoteStart: [UInt8] = []
  private var usesNoise: Bool = false
  private let isOutbound: Bool
  private let featureLengthMax: Int
  private let messageLengthMax: Int
  private let passwords: PasswordRing?
  /// The ephemeral key pair; nil if unused, and after key derivation for forward secrecy.
  private var keyPair: KeyPair?
  /// Our encoded handshake features; empty once sent.
  private var features: [UInt8]
  private var phase = Phase.header
  private var buffer = SessionReceiveBuffer()
  /// The encryption state of a password session; nil if unencrypted or once Noise takes over.
  private var cipher: SessionCipher?
  /// The Noise keys, each of which takes precedence over `cipher`.
  private var sending: NoiseCipher?
  private var receiving: NoiseCipher?
  /// The session key from the latest Noise handshake; nil without one.
  private var exportedKey: SessionKey?
  /// The keys of a handshake inside the session, until both directions use them.
  private var next: NoiseSession?

  var sessionKey: SessionKey? { exportedKey ?? cipher?.agreedKey }

  /// The password from which the session key is derived.
  var authentication: Password? { cipher?.agreedIndex.flatMap { passwords?.all[$0] } }

  /// The password that the peer encrypts with, once known.
  var peerPassword: Password? { cipher?.openingIndex.flatMap { passwords?.all[$0] } }

  var bufferedCount: Int { buffer.count }

  init(_ options: SessionCodec.Options, features: [UInt8]) {
    isOutbound = options.isOutbound
    featureLengthMax = options.featureLengthMax
    messageLengthMax = options.messageLengthMax
    self.features = features
    passwords = options.passwords
    (identity, ownName) = (options.identity, options.name)
    let isKeyRequired: Bool = passwords == nil && identity?.acceptsOpenPeers == false
    let highest: UInt8 = identity == nil ? Self.weaveVersion : Self.noiseVersion
    protocolVersions = (isKeyRequired ? Self.noiseVersion : Self.weaveVersion)...highest
    // Drop an unused key pair: its guarded memory takes four mappings.
    keyPair = passwords == nil && identity == nil ? nil : options.keyPair
    let header = SessionFramer.magic + [protocolVersions.lowerBound, protocolVersions.upperBound]
    start = passwords == nil ? header + [0] : header + [1] + options.keyPair.publicKey
  }

  /// Decodes received bytes. `check` validates the features before later messages are parsed, so
  /// errors do not depend on TCP segmentation.
  mutating func receive(
    _ bytes: [UInt8], features check: ([UInt8]) throws(SessionError) -> Void = { _ in }
  ) throws(SessionError) -> DecodeResult {
    if case .failed(let error) = phase { throw error }
    buffer.append(bytes)
    var progress = DecodeResult()
    do throws(SessionError) {
      while try step(&progress, check) {}
    } catch {
      fail(error)
      throw error
    }
    buffer.compact()
    return progress
  }

  mutating func seal(_ body: [UInt8]) throws(SessionError) -> [UInt8] {
    switch phase {
    case .messages: return try frame(body)
    case .failed(let error): throw error
    case .header, .flag, .publicKey, .handshake, .features: throw .notReady
    }
  }

  /// Prepares to switch to new keys, and returns the bytes to send.
  ///
  /// An empty message is the last one under a direction's old key. The initiator sends it first,
  /// because only the initiator knows when both ends have the new keys.
  mutating func replaceKeys(by keys: NoiseSession) throws(SessionError) -> [UInt8] {
    next = keys
    return isOutbound ? try switchSending(to: keys) : []
  }

  private mutating func switchSending(to keys: NoiseSession) throws(SessionError) -> [UInt8] {
    defer { (sending, exportedKey) = (keys.sending, keys.exportedKey) }
    return try seal([])
  }

  private mutating func fail(_ error: SessionError) {
    phase = .failed(error)
    buffer = SessionReceiveBuffer()
    features = []
    keyPair = nil
  }

  /// Consumes the next protocol element. Returns false if more bytes are needed.
  private mutating func step(
    _ progress: inout DecodeResult, _ check: ([UInt8]) throws(SessionError) -> Void
  ) throws(SessionError) -> Bool {
    switch phase {
    case .header: return try takeHeader()
    case .flag: return try takeFlag(&progress)
    case .publicKey: return try takePublicKey(&progress)
    case .handshake(var handshake):
      guard let message = try takeFrame(lengthMax: featureLengthMax) else { return false }
      if let body: [UInt8] = try advance(&handshake, with: message, &progress) {
        try takeFeatures(body, &progress, check)
      }
      return true
    case .features:
      guard let body = try takeFrame(lengthMax: featureLengthMax) else { return false }
      try takeFeatures(body, &progress, check)
      return true
    case .messages:
      guard let body = try takeFrame(lengthMax: messageLengthMax) else { return false }
      if !body.isEmpty {
        progress.bodies.append(body)
      } else if let keys: NoiseSession = next.take() {
        if !isOutbound { progress.reply += try switchSending(to: keys) }
        (receiving, cipher) = (keys.receiving, nil)
      }
      return true
    case .failed: return false
    }
  }

  private mutating func takeFeatures(
    _ body: [UInt8], _ progress: inout DecodeResult, _ check: ([UInt8]) throws(SessionError) -> Void
  ) throws(SessionError) {
    try check(body)
    progress.bodies.append(body)
    progress.hasFeatures = true
    phase = .messages
  }

  private mutating func takeHeader() throws(SessionError) -> Bool {
    // Reject other protocols at the first wrong byte.
    for (index, byte) in SessionFramer.magic.enumerated() where index < buffer.count {
      guard buffer[index] == byte else { throw .notWeave }
    }
    guard let header = buffer.take(SessionFramer.headerLength) else { return false }
    remoteStart = Array(header)
    let (lowest, highest): (UInt8, UInt8) = (remoteStart[5], remoteStart[6])
    let version: UInt8 = min(highest, protocolVersions.upperBound)
    guard version >= max(lowest, protocolVersions.lowerBound) else {
      if lowest == Self.noiseVersion, highest == lowest { throw .keyMismatch(isOurs: false) }
      if highest == Self.weaveVersion, lowest <= highest { throw .keyMismatch(isOurs: true) }
      throw .version(minimum: lowest, maximum: highest)
    }
    usesNoise = version == Self.noiseVersion
    phase = .flag
    return true
  }

  private mutating func takeFlag(_ progress: inout DecodeResult) throws(SessionError) -> Bool {
    guard let flag = buffer.take(1)?.first else { return false }
    guard flag <= 1 else { throw .notWeave }
    remoteStart.append(flag)
    if usesNoise {
      if flag == 1 { phase = .publicKey } else { try beginNoise(&progress) }
      return true
    }
    guard (flag == 1) == (passwords != nil) else {
      throw .passwordMismatch(isOurs: passwords != nil)
    }
    if passwords == nil {
      try sendFeatures(&progress)
    } else {
      phase = .publicKey
    }
    return true
  }

  private mutating func takePublicKey(_ progress: inout DecodeResult) throws(SessionError) -> Bool {
    guard let publicKey = buffer.take(KeyPair.keyLength) else { return false }
    if usesNoise {
      remoteStart += publicKey
      try beginNoise(&progress)
      return true
    }
    guard let passwords, let keyPair else { return false }
    let found = SessionKey.all(
      keyPair, remotePublicKey: Array(publicKey), passwords: passwords.all)
    guard let keys = found, let key = keys.first else { throw .weakPublicKey }
    cipher = SessionCipher(key, others: Array(keys.dropFirst()), isOutbound: isOutbound)
    try sendFeatures(&progress)
    return true
  }

  private mutating func sendFeatures(_ progress: inout DecodeResult) throws(SessionError) {
    progress.reply += try frame(features)
    (features, keyPair) = ([], nil)
    phase = .features
  }

  private mutating func beginNoise(_ progress: inout DecodeResult) throws(SessionError) {
    guard let identity, let ephemeralKey: KeyPair = keyPair.take() else { throw .notReady }
    var handshake = PeerHandshake(
      identity, name: ownName, isInitiator: isOutbound, ephemeralKey: ephemeralKey,
      prologue: isOutbound ? start + remoteStart : remoteStart + start, attachment: features)
    for message in handshake.start() { progress.reply += try frame(message) }
    (features, phase) = ([], .handshake(handshake))
  }

  /// Processes a handshake message. Returns the peer's features once both ends have accepted.
  private mutating func advance(
    _ handshake: inout PeerHandshake, with message: [UInt8], _ progress: inout DecodeResult
  ) throws(SessionError) -> [UInt8]? {
    guard let judge = identity?.judge else { throw .notReady }
    let step: PeerHandshake.Progress
    do { step = try handshake.receive(message, judge: judge) } catch {
      throw error == .weakPublicKey ? .weakPublicKey : .notAuthentic(isFirst: false)
    }
    for reply in step.replies { progress.reply += try frame(reply) }
    switch step.result {
    case nil: phase = .handshake(handshake)
    case .accepted(let peer, let session, let features):
      (sending, receiving, exportedKey) = (session.sending, session.receiving, session.exportedKey)
      progress.outcome = .accepted(peer)
      return features
    case .refused(let peer, let refusal):
      progress.outcome = .refused(peer, refusal, dialed: nil)
      fail(.refused)
    case .refusedBy(let peer, let refusal):
      progress.outcome = .refusedBy(peer, refusal)
      fail(.refused)
    }
    return nil
  }

  /// Returns the next decrypted message body, or nil if it is incomplete.
  private mutating func takeFrame(lengthMax: Int) throws(SessionError) -> [UInt8]? {
    guard buffer.count >= SessionFramer.lengthLength else { return nil }
    let length = (0..<SessionFramer.lengthLength).reduce(0) { $0 << 8 | Int(buffer[$1]) }
    guard length <= lengthMax else { throw .tooLong(length: length) }
    guard let frame = buffer.take(SessionFramer.lengthLength + length) else { return nil }
    let body = frame.dropFirst(SessionFramer.lengthLength)
    guard cipher != nil || receiving != nil else { return Array(body) }
    guard let text = receiving == nil ? cipher?.open(body) : receiving?.open(body) else {
      if case .features = phase { throw .notAuthentic(isFirst: true) }
      throw .notAuthentic(isFirst: false)
    }
    return text
  }

  /// Frames a message. An oversized one throws without consuming a nonce.
  private mutating func frame(_ body: [UInt8]) throws(SessionError) -> [UInt8] {
    let length: Int =
      sending != nil
      ? NoiseCipher.sealedLength(of: body.count)
      : body.count + (cipher == nil ? 0 : SecretBox.overhead)
    guard length <= messageLengthMax else { throw .tooLong(length: length) }
    var frame: [UInt8] = []
    frame.reserveCapacity(SessionFramer.lengthLength + length)
    for shift in [24, 16, 8, 0] { frame.append(UInt8(truncatingIfNeeded: length >> shift)) }
    if cipher == nil || sending != nil {
      frame += sending?.seal(body) ?? body
    } else {
      cipher?.seal(body, appendingTo: &frame)
    }
    return frame
  }
}

/// The receive buffer of a session: one partial message plus the latest read.
///
/// It grows only as bytes arrive. `compact` moves only bytes from the latest read, so copying is
/// linear overall.
struct SessionReceiveBuffer: Sendable {
  private var bytes: [UInt8] = []
  private var readOffset = 0

  var count: Int { bytes.count - readOffset }

  var capacity: Int { bytes.capacity }

  subscript(index: Int) -> UInt8 { bytes[readOffset + index] }

  mutating func append(_ more: [UInt8]) {
    if bytes.isEmpty {
      bytes = more
    } else {
      bytes += more
    }
  }

  /// Consumes `length` bytes, or returns nil if fewer are buffered.
  mutating func take(_ length: Int) -> ArraySlice<UInt8>? {
    guard length <= count else { return nil }
    defer { readOffset += length }
    return bytes[readOffset..<readOffset + length]
  }

  /// Frees the consumed bytes. Call once after each read.
  mutating func compact() {
    guard readOffset > 0 else { return }
    bytes = Array(bytes[readOffset...])
    readOffset = 0
  }
}
