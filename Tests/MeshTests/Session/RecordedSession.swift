// SPDX-License-Identifier: Apache-2.0

import CaptureSupport
import Sealing
import Testing

@testable import Mesh

/// A captured Weave session with its published throwaway keys.
struct RecordedSession {
  let name: String
  let password: Password?
  /// The private keys of the dialler (host B) and the acceptor (host A).
  let privateKeys: (client: [UInt8], server: [UInt8])
  /// The published session key.
  let key: SessionKey?

  static let plain = RecordedSession(
    name: "weave-v2-plain", password: nil,
    privateKeys: ([UInt8](repeating: 1, count: 32), [UInt8](repeating: 2, count: 32)), key: nil)

  static let encrypted = RecordedSession(
    name: "weave-v2-encrypted", password: Password(Array("pb-test-password".utf8)),
    privateKeys: (
      hexadecimal("0f9cd015f7303842f047f80107abdc4da5ba2353a0b091ad98d495b26323b576"),
      hexadecimal("0473dce913ebde82c23150d846812cf703f78a6687f032ee0263074c5fc5d28d")
    ),
    key: SessionKey(
      bytes: hexadecimal("4dfdd3ca6784eb0e4cfb2cea4c5fdab03cd7ea0c576d4e2d018ca44a20394a57")))

  static let encryptedProtocol1 = RecordedSession(
    name: "weave-v1-encrypted", password: encrypted.password,
    privateKeys: (
      hexadecimal("b93a4ccfbe555428f5794a65f28378391a00d555a88a272f0e7c3b698a53153a"),
      hexadecimal("bb01735fe0633ffbeddca02ab04cd9736c2079a8d8a8d6cfa148fc687560753d")
    ),
    key: SessionKey(
      bytes: hexadecimal("754bb502fb3833f116239a4342a3a1cfcf06afbdfa01825189ffeeae616f9390")))

  func captured() throws -> CapturedSession {
    try #require(try Capture(named: name).sessions.first)
  }

  func keyPair(isClient: Bool) -> KeyPair {
    KeyPair(privateKey: isClient ? privateKeys.client : privateKeys.server)
  }

  /// Returns the codec options of one captured end.
  func options(isClient: Bool) -> SessionCodec.Options {
    SessionCodec.Options(
      isOutbound: isClient, password: password, keyPair: keyPair(isClient: isClient))
  }

  /// Builds a stream nonce as the wire protocol specifies.
  static func nonce(isFromClient: Bool, _ number: Int) -> [UInt8] {
    var nonce = [UInt8](repeating: 0, count: 24)
    nonce[0] = isFromClient ? 0xC0 : 0x40
    nonce[23] = UInt8(number)
    return nonce
  }

  /// Returns one end's frame bodies, decrypted independently of `SessionCodec`.
  func bodies(isFromClient: Bool) throws -> [[UInt8]] {
    let session = try captured()
    let stream = try #require(
      Protocol2Stream(isFromClient ? session.clientBytes : session.serverBytes))
    #expect(stream.rest.isEmpty)
    guard let key else { return stream.frames }
    return try stream.frames.enumerated().map { number, frame in
      let nonce = RecordedSession.nonce(isFromClient: isFromClient, number)
      return try #require(SecretBox.open(frame, nonce: nonce, key: key), "message \(number)")
    }
  }
}

extension RecordedSession: CustomTestStringConvertible {
  var testDescription: String { name }
}
