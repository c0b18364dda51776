// SPDX-License-Identifier: Apache-2.0

internal import Sealing

/// Encrypts and decrypts the messages of a TCP session.
///
/// Nonces are implicit counters, so every message must be decrypted once and in order. Each end
/// encrypts with its own primary password; the peer's key is found by trial decryption of its first
/// message.
struct SessionCipher: Sendable {
  /// The nonce sequence of one direction.
  private struct NonceCounter: Sendable {
    /// The first nonce byte: 0xC0 for messages from the initiator, otherwise 0x40.
    let mark: UInt8
    var count: UInt64 = 0

    init(isSenderOutbound: Bool) { mark = isSenderOutbound ? 0xC0 : 0x40 }

    mutating func nextNonce() -> [UInt8] {
      var nonce = [UInt8](repeating: 0, count: SecretBox.nonceLength)
      nonce[0] = mark
      nonce.replaceSubrange(16..<24, with: count.bigEndianBytes)
      // No session reaches 2⁶⁴ messages.
      count &+= 1
      return nonce
    }
  }

  private let isOutbound: Bool
  private let transmitKey: SessionKey
  /// The candidate receive keys, reduced to one by the first message.
  private var opening: [SessionKey]
  /// The index of the peer's key among the initial candidates, once known.
  private(set) var openingIndex: Int?
  private var sent: NonceCounter
  private var received: NonceCounter

  /// The index of the session key, which both ends define as the initiator's key.
  var agreedIndex: Int? { isOutbound ? 0 : openingIndex }

  /// The session's key; nil until it is known.
  var agreedKey: SessionKey? {
    if isOutbound { return transmitKey }
    return openingIndex == nil ? nil : opening.first
  }

  init(key: SessionKey, isOutbound: Bool) {
    self.init(key, others: [], isOutbound: isOutbound)
  }

  /// Encrypts with `key`, and accepts `key` or any of `others` from the peer.
  init(_ key: SessionKey, others: [SessionKey], isOutbound: Bool) {
    self.isOutbound = isOutbound
    transmitKey = key
    opening = [key] + others
    openingIndex = others.isEmpty ? 0 : nil
    sent = NonceCounter(isSenderOutbound: isOutbound)
    received = NonceCounter(isSenderOutbound: !isOutbound)
  }

  /// Encrypts the next message and appends it to `output`.
  mutating func seal(_ body: [UInt8], appendingTo output: inout [UInt8]) {
    SecretBox.seal(body.span, nonce: sent.nextNonce(), key: transmitKey, appendingTo: &output)
  }

  /// Decrypts the next message. Returns nil if authentication fails.
  mutating func open(_ box: ArraySlice<UInt8>) -> [UInt8]? {
    let nonce = received.nextNonce()
    for (index, key) in opening.enumerated() {
      guard let text = SecretBox.open(box.span, nonce: nonce, key: key) else { continue }
      if openingIndex == nil {
        openingIndex = index
        opening = [key]
      }
      return text
    }
    return nil
  }
}
