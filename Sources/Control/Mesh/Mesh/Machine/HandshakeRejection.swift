// SPDX-License-Identifier: Apache-2.0

/// Why a handshake failed. These are the keys of `MeshReport.Counts.refusals`; the set is fixed so
/// that remote hosts cannot grow it.
enum HandshakeRejection: String, CaseIterable, Sendable {
  case notWeave = "not_weave"
  case version
  case password
  case credential
  case notAuthentic = "not_authentic"
  case tooLong = "too_long"
  case features
  case closed
  case slow
  case crowded
  case selfConnection = "connect_to_self"
  case nameCollision = "name_collision"
  case namesake
  case unknownPeer = "unknown_peer"
  case overlay
  case limit
  case duplicate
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
struct SessionCloseReason {
  /// The counter to increment if the handshake had not completed.
  var refusal: HandshakeRejection
  var problem: String
  /// What to do, if `problem` does not say.
  var remedy: String?
  /// Whether the transport has closed the session already.
  var isClosed = false
  /// Whether another connection to the same peer replaces this one.
  var isReplaced = false
  /// Whether the peer timed out.
  var isSilence = false
  /// See `PeerRefusal.isRemoval`.
  var isRemoval: Bool = false
}
