// SPDX-License-Identifier: Apache-2.0

/// The state of a handshake on hold while an existing peer with the same name is probed.
struct PendingNameConflict: Sendable {
  let features: HandshakeFeatures
  /// From when traffic proves the existing peer alive; earlier traffic may be from a dead process.
  private(set) var proofAt: MeshInstant
  /// When the existing peer is presumed dead.
  private(set) var until: MeshInstant
  /// Whether the existing peer is reachable only through other peers.
  private(set) var isDistant: Bool
  /// The existing peer's response to the probe; nil until it arrives.
  var answer: NameConflictMessage?
  /// Messages from the new peer, buffered while on hold.
  private(set) var messages: [(tag: MessageTag, payload: [UInt8])] = []
  private var bufferedBytes = 0

  /// The buffer limit in bytes. A restarted peer has little state to send.
  static let lengthMax = 1 << 20

  init(_ features: HandshakeFeatures, now: MeshInstant, timeout: Duration, isDistant: Bool) {
    self.features = features
    proofAt = now
    until = now
    self.isDistant = isDistant
    begin(now: now, timeout: timeout, isDistant: isDistant)
  }

  /// Restarts the probe timers.
  mutating func begin(now: MeshInstant, timeout: Duration, isDistant: Bool) {
    proofAt = now.advanced(by: MeshTiming.nameConflictProofDelay)
    until = now.advanced(by: timeout)
    self.isDistant = isDistant
  }

  /// Buffers a message. Returns false if the buffer is full.
  mutating func keep(_ tag: MessageTag, _ payload: [UInt8]) -> Bool {
    // Charge an overhead, so that empty messages count too.
    bufferedBytes += payload.count + 64
    guard bufferedBytes <= Self.lengthMax else { return false }
    messages.append((tag, payload))
    return true
  }
}
