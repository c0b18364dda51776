// SPDX-License-Identifier: Apache-2.0

public import Gob
public import Inet

/// A peer's link-state record: its identity and its connections.
public struct PeerDescription: Sendable, Equatable {
  /// One connection of the described peer.
  public struct Connection: Sendable, Equatable {
    public var peer: PeerName
    /// The remote TCP address, as an unvalidated string.
    public var address: String
    /// Whether the described peer initiated the connection.
    public var isOutbound: Bool
    /// Whether an overlay has been confirmed to work.
    public var isEstablished: Bool

    public init(peer: PeerName, address: String, isOutbound: Bool, isEstablished: Bool) {
      self.peer = peer
      self.address = address
      self.isOutbound = isOutbound
      self.isEstablished = isEstablished
    }
  }

  public var name: PeerName
  public var nickname: String
  /// A random number chosen at daemon start; 0 for a placeholder known only by name.
  public var uid: UInt64
  /// Incremented by the peer on every change.
  public var version: UInt64
  public var shortID: ShortID?
  /// Sorted by peer name.
  public var connections: [Connection]

  public init(
    name: PeerName, nickname: String, uid: UInt64, version: UInt64, shortID: ShortID?,
    connections: [Connection]
  ) {
    self.name = name
    self.nickname = nickname
    self.uid = uid
    self.version = version
    self.shortID = shortID
    self.connections = connections
  }
}

/// A message on the `topology` gossip channel.
public struct TopologyUpdate: Sendable, Equatable {
  public var peers: [PeerDescription]

  public init(peers: [PeerDescription]) { self.peers = peers }

  /// The maximum number of peers in an update.
  public static let peerCountMax = 16_384

  /// Decodes an update, ignoring invalid names, short IDs over 12 bits, and peers beyond
  /// `peerCountMax`.
  ///
  /// Connection lists are skipped where `isNew` returns false, as most gossip in a large mesh is
  /// already known.
  public init(
    gob: [UInt8], isNew: (PeerDescription) -> Bool = { _ in true }
  ) throws(GobError) {
    var decoder = GobDecoder(gob)
    peers = []
    while peers.count < TopologyUpdate.peerCountMax, let summary = try decoder.next() {
      var peer = try PeerDescription(summary.structure(at: decoder.valueOffset))
      if let known = peer, !isNew(known) {
        guard try decoder.skip() else { throw GobError(.truncated, offset: decoder.offset) }
        peers.append(known)
        continue
      }
      let connections = try decoder.required()
      try peer?.take(connections.sequence(at: decoder.valueOffset), at: decoder.valueOffset)
      if let peer { peers.append(peer) }
    }
  }

  /// The target message size in bytes, well below the 10 MiB limit.
  public static let defaultLengthMax = 4 << 20

  /// Splits the update into messages of at most `lengthMax` bytes, unless a single peer is larger.
  /// Receivers use placeholders for peers described in a later part.
  public func parts(lengthMax: Int) -> [TopologyUpdate] {
    var parts: [TopologyUpdate] = []
    var length = 0
    for peer in peers {
      let more = peer.encodedLengthMax
      if parts.isEmpty || length + more > lengthMax {
        parts.append(TopologyUpdate(peers: []))
        length = 0
      }
      parts[parts.count - 1].peers.append(peer)
      length += more
    }
    return parts
  }

  /// The update as sent to a peer without IPv6 support.
  var withoutIPv6: TopologyUpdate { TopologyUpdate(peers: peers.map(\.withoutIPv6)) }

  /// The gob encoding, sorted by peer name.
  public var gob: [UInt8] {
    // Match Weave Net, where type ID 65 is already taken.
    var encoder = GobEncoder(firstNumber: 66)
    for peer in peers.sorted(by: { $0.name < $1.name }) {
      encoder.encode(peer.summary, as: PeerDescription.summaryType)
      encoder.encode(peer.connectionSummaries, as: PeerDescription.connectionsType)
    }
    return encoder.bytes
  }
}

extension PeerDescription {
  /// An upper bound on the encoded size in bytes, excluding type definitions.
  fileprivate var encodedLengthMax: Int {
    connections.reduce(80 + nickname.utf8.count) { $0 + 24 + $1.address.utf8.count }
  }
}

extension PeerDescription {
  /// The description as sent to a peer without IPv6 support.
  ///
  /// IPv6 connections lose their address and are marked inbound, because Weave Net would dial even
  /// an empty outbound address.
  var withoutIPv6: PeerDescription {
    var peer: PeerDescription = self
    for (index, one) in connections.enumerated() where one.address.utf8.first == UInt8(ascii: "[") {
      peer.connections[index].address = ""
      peer.connections[index].isOutbound = false
    }
    return peer
  }
}
