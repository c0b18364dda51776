// SPDX-License-Identifier: Apache-2.0

public import Inet

/// The identity and capabilities that a peer announces in the handshake.
public struct HandshakeFeatures: Sendable, Equatable {
  public var name: PeerName
  public var nickname: String
  /// A non-zero random number chosen at every daemon start.
  public var uid: UInt64
  /// The peer's random contribution to the connection UID.
  public var connectionID: UInt64
  public var shortID: ShortID?
  /// Whether the sender has the receiver in a trusted subnet.
  public var isTrusting: Bool
  /// The supported overlays in order of preference; nil for very old peers.
  public var overlays: [String]?
  /// The `HandshakeFeatureFlag`s of a Weft peer.
  public var extensions: [String]
  /// The supported `CipherSuite` names, preferred first; nil for Weave Net or without encryption.
  public var suites: [String]?
  /// Whether the peer can change passwords without reconnecting.
  public var canReauthenticate = false
  /// The gossip channels on which the peer supports digests.
  public var digests: [String] = []
  /// The sender's highest protocol version; nil if the sender cannot upgrade a live session.
  public var highestVersion: UInt8?

  public init(
    name: PeerName, nickname: String, uid: UInt64, connectionID: UInt64, shortID: ShortID?,
    isTrusting: Bool, overlays: [String]?, extensions: [String]
  ) {
    self.name = name
    self.nickname = nickname
    self.uid = uid
    self.connectionID = connectionID
    self.shortID = shortID
    self.isTrusting = isTrusting
    self.overlays = overlays
    self.extensions = extensions
  }

  /// Parses a peer's features, ignoring unknown keys.
  public init(_ map: HandshakeFeatureMap) throws(HandshakeFeatureError) {
    let reader = HandshakeFeatureReader(entries: map.entries)
    try reader.checkFlavour()
    name = try reader.name()
    nickname = try reader.text(.nickname)
    uid = try reader.number(.uid)
    guard uid != 0 else {
      throw HandshakeFeatureError(.uid, "is 0, which is reserved for unknown peers")
    }
    connectionID = try reader.number(.connectionID)
    shortID = try reader.shortID()
    isTrusting = try reader.truth(.isTrusting)
    overlays = reader.words(.overlays)
    extensions = reader.words(.extensions) ?? []
    suites = try reader.suites()
    canReauthenticate =
      map.entries[HandshakeFeatureKey.keys.rawValue] == HandshakeFeatureReader.keys
    digests = reader.words(.digests) ?? []
    highestVersion = map.entries[HandshakeFeatureKey.highestVersion.rawValue].flatMap { UInt8($0) }
  }

  /// The number of the peer's workers; nil if the peer does not support lanes.
  var workerCount: Int? { number(after: HandshakeFeatureFlag.lanes) }

  /// The peer's connection limit, if it had been reached when the handshake began.
  var reachedLimit: Int? { number(after: HandshakeFeatureFlag.full) }

  private func number(after prefix: String) -> Int? {
    let flag: String? = extensions.first { $0.hasPrefix(prefix) }
    return flag.flatMap { UInt16($0.dropFirst(prefix.count)) }.map { Int($0) }
  }

  var answersSurveys: Bool { extensions.contains(HandshakeFeatureFlag.survey) }
  var answersECNSurveys: Bool { extensions.contains(HandshakeFeatureFlag.ecnSurvey) }

  public var map: HandshakeFeatureMap {
    var entries: [HandshakeFeatureKey: String] = [
      .flavour: HandshakeFeatureReader.flavour,
      .name: name.description,
      .nickname: nickname,
      .uid: String(uid),
      .connectionID: String(connectionID),
      .isTrusting: String(isTrusting),
    ]
    entries[.shortID] = shortID.map { String($0.number) }
    entries[.overlays] = overlays?.joined(separator: " ")
    entries[.suites] = suites?.joined(separator: " ")
    entries[.highestVersion] = highestVersion.map { String($0) }
    if canReauthenticate { entries[.keys] = HandshakeFeatureReader.keys }
    if !digests.isEmpty { entries[.digests] = digests.joined(separator: " ") }
    if !extensions.isEmpty { entries[.extensions] = extensions.joined(separator: " ") }
    let pairs = entries.map { ($0.key.rawValue, $0.value) }
    return HandshakeFeatureMap(Dictionary(pairs, uniquingKeysWith: { first, _ in first }))
  }
}

/// The capability flags in the handshake key `Weft`.
enum HandshakeFeatureFlag {
  /// Overlay heartbeats every 2 s with an 8 s timeout, which is reported to the peer. Both ends
  /// must set it.
  static let lively = "lively"
  /// Short VXLAN heartbeats, and TCP heartbeats that announce their interval. Both ends must set
  /// it.
  static let quiet: String = "quiet"
  /// Followed by the sender's IPv6 `ContainerIPv6Prefix`.
  static let prefix: String = "prefix="
  /// The sender reports the source address of a neighbour's datagrams.
  static let paths: String = "paths"
  /// The sender answers pings and `PathMessage`s. Both ends must set it.
  static let measured: String = "measured"
  /// The receiver's address is outside the sender's local network.
  static let routed: String = "routed"
  /// The sender needs VXLAN to stay ready, so the link must not rest.
  static let vxlan: String = "vxlan"
  /// Followed by the UID of the dialling peer's previous connection, which has ended there.
  static let replaces: String = "replaces="
  /// The sender repeats the Noise handshake inside the session. Both ends must set it.
  static let renewal: String = "renewal"
  /// The sender's ports accept GSO packets.
  static let segments: String = "segments"
  /// The sender keeps a replay window for each lane. Followed by the number of its workers.
  static let lanes: String = "lanes="
  /// The sender echoes `SurveyProbe`s.
  static let survey: String = "survey"
  /// The sender supports frame streams, answers echo requests, and routes around hosts that decline
  /// to relay.
  static let stream: String = "stream"
  /// The sender propagates ECN marks to the inner packet (RFC 6040).
  static let ecn: String = "ecn"
  /// The sender does the same for every frame of a sleeve datagram.
  static let sleeveECN: String = "sleeve-ecn"
  /// The sender echoes the probes of an `ECNSurvey`.
  static let ecnSurvey: String = "ecn-survey"
  /// The sender accepts encrypted sleeve records with a partial checksum.
  static let checksums: String = "checksums"
  /// The sender keeps forwarding while its daemon is down, and keeps paths to neighbours that do
  /// the same.
  static let restart: String = "restart"
  /// The sender understands IPv6 addresses in topology updates.
  static let ipv6: String = "ipv6"
  /// The sender reads which floods a neighbour wants.
  static let floods: String = "floods"
  /// The sender slows the heartbeats of a standby overlay on request. Both ends must set it.
  static let standby: String = "standby"
  /// The sender has reached its connection limit, which follows.
  static let full: String = "full="
}

/// A missing or invalid handshake feature.
public struct HandshakeFeatureError: Error, Equatable, Sendable, CustomStringConvertible {
  public var key: String
  public var problem: String

  public init(key: String, problem: String) {
    self.key = key
    self.problem = problem
  }

  public var description: String { "the peer's feature \(key) \(problem)" }
}

extension PeerDescription {
  /// What is known of a neighbour until it describes itself.
  init(_ features: HandshakeFeatures) {
    self.init(
      name: features.name, nickname: features.nickname, uid: features.uid, version: 0,
      shortID: features.shortID, connections: [])
  }
}
