// SPDX-License-Identifier: Apache-2.0

/// Why a handshake failed. These are the keys of `MeshReport.Counts.refusals`; the set is fixed so
/// that remote hosts cannot grow it.
enum HandshakeRejection: String, CaseIterable, Sendable {
  case notWeave = "not_weave"
  /// The two ends have no protocol version in common.
  case version
  /// Only one end has a password.
  case password
  /// A host key or certificate is missing or was refused.
  case credential
  case notAuthentic = "not_authentic"
  case tooLong = "too_long"
  /// The peer's handshake features are invalid.
  case features
  case closed
  case slow
  /// Evicted because too many inbound handshakes were pending.
  case crowded
  case selfConnection = "connect_to_self"
  /// The peer has this host's name.
  case nameCollision = "name_collision"
  /// Another running host has the same name as one end of the connection.
  case namesake
  case unknownPeer = "unknown_peer"
  /// The two ends have no usable encapsulation in common.
  case overlay
  /// The connection limit is reached, or no SPI is left.
  case limit
  /// Another connection to the same peer exists.
  case duplicate
  /// The TCP connect failed.
  case dial

  init(_ error: SessionError) {
    self =
      switch error {
      case .notWeave: .notWeave
      case .version: .version
      case .passwordMismatch: .password
      case .notAuthentic, .weakPublicKey: .notAuthentic
      case .keyMismatch, .refused: .credential
      case .tooLong: .tooLong
      case .features, .notReady: .features
      }
  }

  /// Whether the failure is permanent, so that redialling is pointless.
  var isFinal: Bool { self == .selfConnection || self == .nameCollision }
}

/// Why and how a mesh session is being closed.
struct SessionCloseReason: Error {
  /// The counter to increment if the handshake had not completed.
  var refusal: HandshakeRejection
  var problem: String
  /// What the user can do; nil if `problem` says so.
  var remedy: String?
  /// Whether the transport has closed the session already.
  var isClosed = false
  /// Whether another connection to the same peer replaces this one.
  var isReplaced = false
  /// Whether the peer timed out.
  var isSilence = false
  /// Whether the operator has removed the peer, so that no problem is reported.
  var isRemoval: Bool = false
  /// Whether a judge has refused a host because another host has its name.
  var isOverName: Bool = false
}
