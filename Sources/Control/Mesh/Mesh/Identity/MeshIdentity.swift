// SPDX-License-Identifier: Apache-2.0

public import Inet
public import Sealing

/// This host's key and credential, and the judge of other hosts' keys and credentials.
public struct MeshIdentity: Sendable {
  public static let credentialLengthMax: Int = 8192

  /// The static X25519 key of Noise handshakes.
  public var key: KeyPair
  /// This host's proof of membership, opaque to the mesh. Not secret: any host can read it.
  public var credential: [UInt8]
  public var judge: any PeerJudge
  /// Whether a host without a password still accepts peers that have no key, unauthenticated and
  /// unencrypted, while an open cluster migrates to keys.
  public var acceptsOpenPeers: Bool = false
  /// Whether this is a limited host (docs/internals/limited-hosts.md).
  public var isLimited: Bool = false
  /// The targets that are redialled without backoff while nothing answers there. A new host at such
  /// an address would otherwise start a second cluster.
  public var eagerTargets: Set<String> = []

  public init(key: KeyPair, credential: [UInt8], judge: any PeerJudge) {
    self.key = key
    self.credential = credential
    self.judge = judge
  }
}

/// Decides which hosts are members. After a change, send `MeshInput.identity` with a new judge.
public protocol PeerJudge: Sendable {
  /// Returns nil to accept the peer. Must check that the credential covers the name and the key.
  func refusal(of peer: PeerCredential, on occasion: JudgingOccasion) -> PeerRefusal?

  /// Called for every gossip message and route, so the lookup must be cheap.
  func standing(of name: PeerName) -> PeerStanding

  /// What ends a refusal by either end; nil if the reason says so, or if nothing needs to be done.
  func remedy(for refusal: PeerRefusal) -> String?

  /// Whether a refusal by either end is over a name that another host has.
  func isOverName(_ refusal: PeerRefusal) -> Bool

  /// The known limited hosts.
  var limitedHosts: Set<PeerName> { get }

  /// Returns the certified nickname of a limited host, even of a new one; nil for any other peer.
  func limitedNickname(of peer: PeerCredential) -> String?
}

extension PeerJudge {
  public func remedy(for refusal: PeerRefusal) -> String? { nil }
  public func isOverName(_ refusal: PeerRefusal) -> Bool { false }
  public var limitedHosts: Set<PeerName> { [] }
  public func limitedNickname(of peer: PeerCredential) -> String? { nil }
}

/// What a peer presented in a Noise handshake.
public struct PeerCredential: Sendable, Hashable {
  public var name: PeerName
  /// The static X25519 public key. The peer has proved that it holds the private key.
  public var key: [UInt8]
  public var credential: [UInt8]
}

public enum JudgingOccasion: Sendable, Equatable {
  /// A handshake with a neighbour, or with a distant peer through relays.
  case handshake
  /// The judge changed, and the peer was accepted earlier with the same credential.
  case review
}

/// What is known about a peer name without a handshake.
public enum PeerStanding: Sendable, Equatable {
  case unknown
  /// The name has a certificate, and is never admitted without its key.
  case certified
  /// The name's sessions, gossip and frames are refused, even through relays.
  case removed
}

/// Why a judge refuses a peer. The refused peer receives both fields.
public struct PeerRefusal: Sendable, Hashable {
  /// The cause of the refusal, in a numbering that the `PeerJudge` defines.
  public var code: UInt8
  /// The explanation: a sentence of at most 300 characters that reads correctly on both hosts.
  public var reason: String
  /// Whether the operator has removed the peer, so that no problem is reported. Not sent.
  public var isRemoval: Bool = false

  public init(code: UInt8, reason: String) {
    self.code = code
    self.reason = reason
  }
}

/// The result of a Noise handshake or of a review.
public enum AuthenticationOutcome: Sendable, Equatable {
  /// Both judges accepted. Reported before any gossip of a new session.
  case accepted(PeerCredential)
  /// Our judge refused the peer. `dialed` is nil unless this host opened the connection.
  case refused(PeerCredential, PeerRefusal, dialed: UnderlaySocketAddress?)
  /// A neighbour that our judge accepts has refused this host.
  case refusedBy(PeerCredential, PeerRefusal)
}

/// How this host authenticates a peer and protects unicast frames to that peer.
public struct PeerProtection: Sendable, Equatable {
  public enum Authentication: String, Sendable {
    /// An open session, or a distant peer without an end-to-end session.
    case unauthenticated
    case password
    case key
  }

  public enum Frames: String, Sendable {
    /// Unencrypted on the first hop: an open mesh or a trusted subnet.
    case clear
    /// Encrypted on a direct link.
    case encrypted
    /// Encrypted on the first hop, and readable by relays.
    case hopByHop = "hop_by_hop"
    /// Relayed, and readable only by the peer.
    case endToEnd = "end_to_end"
    /// Not sent: there is no route, or the end-to-end handshake has not completed.
    case blocked
  }

  public var authentication: Authentication
  public var frames: Frames
}
