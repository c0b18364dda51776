// SPDX-License-Identifier: Apache-2.0

/// A protocol error on a mesh TCP session.
public enum SessionError: Error, Equatable, Sendable, CustomStringConvertible {
  /// The remote host does not use the Weave protocol.
  case notWeave
  /// The peer's range of protocol versions excludes ours.
  case version(minimum: UInt8, maximum: UInt8)
  /// Only one end has a password: this host if `isOurs`.
  case passwordMismatch(isOurs: Bool)
  /// One end (this host if `isOurs`) accepts only hosts with keys, and the other end has no key.
  case keyMismatch(isOurs: Bool)
  /// One end did not accept the other end's certificate.
  case refused
  /// The peer's public key is a low-order point.
  case weakPublicKey
  /// Decryption failed: the password differs (first message) or the stream was tampered with.
  case notAuthentic(isFirst: Bool)
  case tooLong(length: Int)
  /// The handshake features cannot be decoded.
  case features(String)
  /// A message was sent before the handshake completed.
  case notReady

  public var description: String {
    switch self {
    case .notWeave:
      "the remote host does not speak the Weave protocol; check that the address and TCP port "
        + "belong to Weft or Weave Net"
    case .version(let minimum, let maximum):
      "the peer supports protocol versions \(minimum) to \(maximum), this host 2 and 3; use "
        + "Weave Net 1.1 or newer there, without a version limit"
    case .passwordMismatch(isOurs: true):
      "this host has a password and the peer has none; use the same password on both, or none"
    case .passwordMismatch(isOurs: false):
      "the peer has a password and this host has none; use the same password on both, or none"
    case .keyMismatch(isOurs: true):
      "this host accepts only invited hosts, and the peer has no key; run `weft invite`, and then "
        + "`weft join` on the peer"
    case .keyMismatch(isOurs: false):
      "the peer accepts only invited hosts; run `weft invite` in its cluster, and then `weft join` "
        + "on this host"
    case .refused:
      "one host did not accept the other host's certificate; check `weft hosts` on both"
    case .weakPublicKey:
      "the peer sent an invalid (low-order) public key; check what is listening at its address"
    case .notAuthentic(isFirst: true):
      "the peer has a different password; use the same password on both hosts"
    case .notAuthentic(isFirst: false):
      "a message failed authentication: it was modified, lost or replayed in transit; check for "
        + "middleboxes between the two hosts"
    case .tooLong(let length):
      "a message of \(length) bytes exceeds the limit; check the address, and that both ends run "
        + "Weft or Weave Net"
    case .features(let problem):
      "invalid handshake from the peer: \(problem); check its version"
    case .notReady:
      "cannot send a message before the handshake completes; wait for the peer's features"
    }
  }
}
