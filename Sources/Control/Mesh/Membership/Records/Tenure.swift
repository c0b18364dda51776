// SPDX-License-Identifier: Apache-2.0

/// What makes a host ephemeral. As a part of the identity, it is in every later certificate too.
package struct Tenure: Hashable, Sendable {
  /// The host's term: how long it may be unreachable before it is retired.
  package let seconds: Int
  /// The ticket with which the host joined, and which must be open for the host to return.
  package let ticket: PublicKey

  var bytes: [UInt8] { [UInt8](number: seconds, width: 4) + ticket }
}

/// The kind of host that a record is about. The raw value is added to the record's tag, so that a
/// version without that kind rejects the record.
package enum HostKind: UInt8, Sendable {
  case permanent = 0
  /// Since 0.6.0.
  case limited = 0x10
  /// Since 0.7.0.
  case ephemeral = 0x20

  /// Separates the signatures of different kinds.
  var label: String {
    switch self {
    case .permanent: ""
    case .limited: "limited "
    case .ephemeral: "ephemeral "
    }
  }
}
