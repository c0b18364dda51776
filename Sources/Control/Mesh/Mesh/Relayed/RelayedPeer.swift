// SPDX-License-Identifier: Apache-2.0

import Sealing
import Telemetry

/// A gossip unicast between the two ends of a relayed session: kind 1, handshake ID 8, data.
struct RelayedMessage: Sendable {
  enum Kind: UInt8, Sendable {
    /// The first Noise message.
    case begin = 1
    /// Any later handshake message.
    case proceed
    /// Confirms that the sender has the receive key, and gives its frame size limit.
    case status
    /// Authenticated data for the owner of the session.
    case note
  }

  let kind: Kind
  /// The initiator's random ID of the handshake.
  let identifier: UInt64
  let data: [UInt8]

  var payload: [UInt8] { [kind.rawValue] + identifier.bigEndianBytes + data }
}

extension RelayedMessage {
  init?(_ payload: [UInt8]) {
    guard payload.count >= 9, let kind = Kind(rawValue: payload[0]) else { return nil }
    self.init(
      kind: kind, identifier: UInt64(bigEndianBytes: payload[1..<9]), data: Array(payload[9...]))
  }
}

/// The handshakes and sessions with one peer that is reached through relays.
///
/// Either end begins a handshake if it has no session, and rekeys by another handshake. A session
/// replaces its predecessor only after the peer's status, so no frame is lost. Other members can
/// obstruct handshakes, so a session that is not renewed expires.
struct RelayedPeer: Sendable {
  struct Attempt: Sendable {
    let identifier: UInt64
    let isInitiator: Bool
    /// Our handshake payload: the ID of our receive key, then our cipher suites.
    let attachment: [UInt8]
    var handshake: PeerHandshake
    /// Our first message, until the peer has replied.
    var opening: [[UInt8]] = []
  }

  private static let timeoutMin: Duration = .milliseconds(500)
  /// How long receive keys outlast their use, for frames in flight and routes that still differ.
  static let overlap: Duration = .seconds(10)

  /// The handshake in progress, if any.
  var attempt: Attempt?
  /// Limits the handshakes that the peer, or a relay in its name, can begin.
  var responses = TokenBucket(countMax: 8, pause: .milliseconds(250))
  /// When to discard this state; nil while the peer is still reached through a relay.
  var expiresAt: MeshInstant?
  /// The session that frames are encrypted with.
  private(set) var current: RelayedSession?
  /// When to begin the next handshake, abandoning any other.
  private(set) var handshakeAt = MeshInstant(nanoseconds: 0)

  /// A new session, which replaces `current` once the peer confirms its receive key.
  private var next: RelayedSession?
  private var sessionExpiry: MeshInstant?
  /// The replaced receive key, kept for frames in flight.
  private var previous: (key: FrameKey, until: MeshInstant)?
  private var handshakeTimeout: Duration = timeoutMin
  /// The last receive key ID, 1 to 127. Starts apart from a neighbour link's IDs, as that link
  /// inherits a direct link's receive key.
  private var keyIdentifier: UInt8 = 63
  /// The upper bound of the handshake timeout's backoff.
  private let timeoutMax: Duration

  init(timeoutMax: Duration = .seconds(8)) { self.timeoutMax = timeoutMax }

  var awaitsKeys: Bool { next?.isInstalled == false || current?.isInstalled == false }

  /// At most two receive keys, newest first.
  var openings: [FrameKey] { [next?.opening, current?.opening, previous?.key].compactMap(\.self) }

  var credentials: [PeerCredential] { [next?.peer, current?.peer].compactMap(\.self) }

  /// When to call `advance` next. Does not include `handshakeAt`.
  var deadline: MeshInstant? {
    expiresAt.earlier(previous?.until).earlier(next?.repeatAt).earlier(current?.repeatAt)
      .earlier(sessionExpiry)
  }

  /// Returns an ID that none of the receive keys has.
  mutating func takeKeyIdentifier() -> UInt8 {
    let used: [UInt32] = openings.map(\.identifier)
    repeat { keyIdentifier = keyIdentifier % 127 + 1 } while used.contains(UInt32(keyIdentifier))
    return keyIdentifier
  }

  /// Gives the handshake in progress more time. `backsOff` doubles later timeouts.
  mutating func extendTimeout(backsOff: Bool, now: MeshInstant) {
    handshakeAt = max(handshakeAt, now.advanced(by: handshakeTimeout))
    if backsOff { handshakeTimeout = min(handshakeTimeout * 2, timeoutMax) }
  }

  /// Shortens the backoff after a change that may let a refused handshake succeed.
  mutating func resetBackoff(now: MeshInstant) {
    handshakeTimeout = Self.timeoutMin
    if current == nil { handshakeAt = min(handshakeAt, now.advanced(by: handshakeTimeout)) }
  }

  mutating func scheduleHandshake(at time: MeshInstant) { handshakeAt = time }

  /// Makes a handshake due if `key` is the current receive key, and no renewal is under way.
  mutating func renew(_ key: FrameKey, now: MeshInstant) {
    if current?.opening == key, attempt == nil, next == nil { handshakeAt = now }
  }

  mutating func discardSessions(now: MeshInstant) {
    (attempt, current, next, previous) = (nil, nil, nil, nil)
    (sessionExpiry, handshakeAt) = (nil, now)
  }

  /// Keeps the current session for at least another minute.
  mutating func postponeExpiry(now: MeshInstant) {
    sessionExpiry = sessionExpiry.map { max($0, now.advanced(by: .seconds(60))) }
  }

  /// Returns nil without a session.
  mutating func note(_ data: [UInt8]) -> RelayedMessage? { current?.note(data) }

  /// Returns nil unless the note is authentic and newer than all before it.
  mutating func openNote(_ message: RelayedMessage) -> [UInt8]? {
    current?.identifier == message.identifier ? current?.openNote(message.data) : nil
  }

  mutating func add(_ session: RelayedSession) { (next, previous) = (session, nil) }

  mutating func markKeysInstalled() {
    next?.isInstalled = true
    current?.isInstalled = true
  }

  mutating func receiveStatus(_ message: RelayedMessage, lifetime: Duration, now: MeshInstant) {
    if current?.identifier == message.identifier { _ = current?.receiveStatus(message.data) }
    guard next?.identifier == message.identifier, next?.receiveStatus(message.data) == true else {
      return
    }
    previous = current.map { ($0.opening, now.advanced(by: Self.overlap)) }
    current = next.take()
    sessionExpiry = now.advanced(by: max(lifetime * 3, .seconds(60)))
    (handshakeAt, handshakeTimeout) = (now.advanced(by: lifetime), Self.timeoutMin)
  }

  /// Expires old keys and returns the status messages to send.
  mutating func advance(frameLengthMax: UInt16, now: MeshInstant) -> [RelayedMessage] {
    if sessionExpiry.isDue(now) { (current, sessionExpiry) = (nil, nil) }
    if (previous?.until).isDue(now) { previous = nil }
    if (next?.createdAt.advanced(by: Self.overlap)).isDue(now) {
      // The peer may have switched to the unconfirmed session, so both ends need a new one.
      (next, handshakeAt) = (nil, now)
    }
    func status(of session: inout RelayedSession?) -> [RelayedMessage] {
      guard let identifier: UInt64 = session?.identifier,
        let data: [UInt8] = session?.takeStatus(frameLengthMax: frameLengthMax, now: now)
      else { return [] }
      return [RelayedMessage(kind: .status, identifier: identifier, data: data)]
    }
    return status(of: &current) + status(of: &next)
  }
}
