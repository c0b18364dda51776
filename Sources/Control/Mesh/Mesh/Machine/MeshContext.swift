// SPDX-License-Identifier: Apache-2.0

import Inet

/// What `MeshStateMachine` lends to its parts during an input: the configuration, the clock,
/// randomness, and the queues for everything that leaves the mesh.
struct MeshContext: Sendable {
  var options: MeshStateMachine.Options
  var random: any RandomNumberGenerator & Sendable
  /// The time of the current input.
  var now = MeshInstant(nanoseconds: 0)
  /// The effects of the current input so far.
  var effects: [MeshEffect] = []
  /// Effects for channel owners. They come last because an owner may reply synchronously, and
  /// messages must be sent in the order of their encryption.
  var ownerEffects: [MeshEffect] = []
  /// Control frames to send after `forwardingChanged`.
  var probes: [OverlayProbe] = []
  /// Messages for `SessionMachine` to encrypt.
  var messages: [(tag: MessageTag, payload: [UInt8], session: SessionIdentifier)] = []
  /// Messages for `GossipMachine` to route.
  var unicasts: [(payloads: [[UInt8]], channel: GossipChannel, peer: PeerName)] = []
  /// Whether the current input has made keys that the data plane must confirm.
  var areKeysAwaited: Bool = false
  var counts = MeshReport.Counts()
  var overload = OverloadDetector()
  /// Whether the mesh is large enough for its dials and gossip to overload a host.
  var isPaced: Bool = false
  private var notes = LogRateLimiter()
  private var dialCount: UInt64 = 0

  init(options: MeshStateMachine.Options, random: any RandomNumberGenerator & Sendable) {
    (self.options, self.random) = (options, random)
  }

  var overloadBackoff: Duration { isPaced ? overload.backoff : .zero }

  mutating func send(_ tag: MessageTag, _ payload: [UInt8], on session: SessionIdentifier) {
    messages.append((tag, payload, session))
  }

  mutating func send(_ message: PathMessage, on session: SessionIdentifier) {
    send(.overlayControl, [0, PathMessage.subTag] + message.bytes, on: session)
  }

  mutating func send(_ payloads: [[UInt8]], on channel: GossipChannel, to peer: PeerName) {
    if !payloads.isEmpty { unicasts.append((payloads, channel, peer)) }
  }

  mutating func nextOutboundSession() -> SessionIdentifier {
    dialCount += 1
    return SessionIdentifier(dialCount)
  }

  /// Returns 32 cryptographically random bytes.
  mutating func randomSeed() -> [UInt8] {
    (0..<4).flatMap { _ in random.next().bigEndianBytes }
  }

  /// Logs a message, subject to the rate limit for `cause`.
  mutating func record(
    _ cause: LogRateLimiter.Cause, _ level: MeshLogMessage.Level, _ text: String,
    _ details: [String: String]
  ) {
    guard let suppressed = notes.admit(cause, now: now) else { return }
    var details = details.mapValues(\.humanReadable)
    if suppressed > 0 { details["suppressed"] = String(suppressed) }
    effects.append(.note(MeshLogMessage(level, text, details)))
  }
}

extension Array {
  /// Empties a queue and returns its elements.
  mutating func takeAll() -> [Element] {
    defer { self = [] }
    return self
  }
}
