// SPDX-License-Identifier: Apache-2.0

public import Sealing

/// The primary mesh password and the others accepted during a rotation.
///
/// To rotate, first have all peers accept the new password, then make it primary on each, and
/// finally remove the old one.
public struct PasswordRing: Sendable, Equatable {
  /// The maximum number of secondary passwords, which bounds the work per unauthenticated
  /// handshake.
  public static let countMaxOfOthers = 3

  /// The password that this host encrypts with.
  public let primary: Password
  /// The additional passwords accepted from peers, without duplicates.
  public private(set) var others: [Password]

  /// All passwords, the primary one first.
  public var all: [Password] { [primary] + others }

  /// Drops empty, duplicate and excess passwords. Returns nil without a primary password; a
  /// secondary one is never promoted.
  public init?(_ primary: Password?, others: [Password] = []) {
    guard let primary, !primary.isEmpty else { return nil }
    self.primary = primary
    var taken: [Password] = []
    for password in others where taken.count < PasswordRing.countMaxOfOthers {
      guard !password.isEmpty, password != primary, !taken.contains(password) else { continue }
      taken.append(password)
    }
    self.others = taken
  }

  /// A copy that also accepts each password with or without a byte order mark or trailing newline:
  /// up to 6 variants each.
  public var acceptingOtherSpellings: PasswordRing {
    var ring = self
    for password in all.flatMap(\.otherSpellings) where !ring.all.contains(password) {
      ring.others.append(password)
    }
    return ring
  }

  public func accepts(_ password: Password) -> Bool {
    // Compare all, so that timing does not reveal which one matched.
    all.reduce(false) { isAccepted, own in own == password || isAccepted }
  }
}

extension PasswordRing: CustomStringConvertible, CustomDebugStringConvertible, CustomReflectable {
  public var description: String { "PasswordRing(hidden)" }

  public var debugDescription: String { description }

  /// Hides the passwords from reflection.
  public var customMirror: Mirror { Mirror(self, children: []) }
}
