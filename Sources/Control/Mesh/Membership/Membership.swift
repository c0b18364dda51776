// SPDX-License-Identifier: Apache-2.0

internal import Sealing

// Decides which hosts belong to a cluster (docs/internals/membership.md). Performs no I/O.
//
// A `RootKey` signs `Ticket`s, which reach new hosts inside a `Token`. Every decision is a
// `SignedRecord`, and a `Roster` is the replicated set of records. `Enrolment` is one host's
// persistent state, and judges the credentials that peers present in handshakes.

/// An Ed25519 or X25519 public key.
package typealias PublicKey = [UInt8]

/// An error whose message names the cause and the remedy. The message contains no secret.
package struct MembershipError: Error, Equatable, CustomStringConvertible {
  package let description: String
  /// Whether more input could make a token complete.
  package let isTruncated: Bool

  package init(_ description: String, isTruncated: Bool = false) {
    self.description = description
    self.isTruncated = isTruncated
  }

  static let malformed = MembershipError("the membership data is malformed")
}

/// Returns the 16 hexadecimal digits by which users refer to a cluster, a host or an invitation.
package func fingerprint(of bytes: [UInt8]) -> String {
  SHA256.digest(of: bytes).prefix(8).map { String(0x100 + Int($0), radix: 16).dropFirst() }.joined()
}

extension RandomNumberGenerator {
  mutating func seed() -> [UInt8] { (0..<SigningKey.keyLength).map { _ in next() } }
}
