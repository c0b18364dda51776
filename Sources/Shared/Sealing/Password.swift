// SPDX-License-Identifier: Apache-2.0

/// The secret shared by all peers of a mesh.
///
/// Printing and reflection reveal neither its bytes nor its length. Comparison is constant-time for
/// equal lengths.
public final class Password: Sendable, Equatable {
  let secret: SecretBytes

  /// Copies the bytes. The caller is responsible for wiping its array.
  public init(_ bytes: [UInt8]) { secret = SecretBytes(bytes) }

  init(secret: SecretBytes) { self.secret = secret }

  /// An empty password disables encryption.
  public var isEmpty: Bool { secret.count == 0 }

  public static func == (left: Password, right: Password) -> Bool { left.secret == right.secret }
}

extension Password: CustomStringConvertible, CustomDebugStringConvertible, CustomReflectable {
  public var description: String { "Password(hidden)" }

  public var debugDescription: String { description }

  public var customMirror: Mirror { Mirror(self, children: []) }
}
