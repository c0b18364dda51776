// SPDX-License-Identifier: Apache-2.0

/// One direction of a Noise session: the specification's `CipherState`.
///
/// Never encrypt with two copies of a value, as that reuses nonces.
public struct NoiseCipher: Sendable {
  public static let tagLength: Int = 16
  /// The limit on every Noise message.
  public static let messageLengthMax: Int = 65_535
  private static let payloadLengthMax: Int = messageLengthMax - tagLength

  private let key: SecretBytes
  /// The next message's nonce. It cannot wrap: no session lasts for 2⁶⁴ - 1 messages.
  private var counter: UInt64 = 0

  init(key: SecretBytes) { self.key = key }

  /// Returns the length of `seal`'s result.
  public static func sealedLength(of length: Int) -> Int {
    length + (length / payloadLengthMax + 1) * tagLength
  }

  /// Encrypts a body of any length as consecutive transport messages.
  ///
  /// Only the last message is shorter than the maximum, so the end of the body is authenticated.
  public mutating func seal(_ body: [UInt8]) -> [UInt8] {
    var messages: [UInt8] = []
    messages.reserveCapacity(Self.sealedLength(of: body.count))
    for start in stride(from: 0, through: body.count, by: Self.payloadLengthMax) {
      messages += encrypt(Array(body[start...].prefix(Self.payloadLengthMax)), associated: [])
    }
    return messages
  }

  /// Reverses `seal`. Returns nil and consumes no nonce if authentication fails.
  public mutating func open(_ messages: ArraySlice<UInt8>) -> [UInt8]? {
    var next: NoiseCipher = self
    var body: [UInt8] = []
    for start in stride(from: 0, through: messages.count, by: Self.messageLengthMax) {
      let message = Array(messages.dropFirst(start).prefix(Self.messageLengthMax))
      guard let payload: [UInt8] = next.decrypt(message, associated: []) else { return nil }
      body += payload
    }
    self = next
    return body
  }

  mutating func encrypt(_ plaintext: [UInt8], associated: [UInt8]) -> [UInt8] {
    defer { counter += 1 }
    return key.encrypt(plaintext, counter: counter, associated: associated)
  }

  mutating func decrypt(_ ciphertext: [UInt8], associated: [UInt8]) -> [UInt8]? {
    let plaintext: [UInt8]? = key.decrypt(ciphertext, counter: counter, associated: associated)
    if plaintext != nil { counter += 1 }
    return plaintext
  }
}
