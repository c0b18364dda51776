// SPDX-License-Identifier: Apache-2.0

public import Inet

/// This host's view of all peers and their connections.
///
/// Unless the peer limit is reached, every connection leads to a known peer or to a placeholder
/// with UID and version 0. `PeerName.unknown` is never included.
public struct Topology: Sendable {
  /// What an update changed.
  public struct MergeResult: Sendable, Equatable {
    /// Peers that were not known before.
    public var found: Set<PeerName> = []
    /// Added or updated peers, which gossip relays.
    public var changed: Set<PeerName> = []
    /// All peers in the update, which a broadcast relays.
    public var all: Set<PeerName> = []
    /// Whether our version or short ID changed and must be announced.
    public var isOwnChanged = false
    /// Whether our short ID changed.
    public var isRenumbered = false
    /// The number of peers rejected by the limits.
    public var leftOutCount = 0
  }

  /// Bounds on the topology accepted from peers.
  public struct Limits: Sendable, Equatable {
    /// The maximum number of peers, including those known only by name. Neighbours are exempt.
    public var peerCount = 8192
    /// The total connection limit. Beyond it, descriptions over their peer's quota are rejected.
    public var connectionCount = 1 << 18
    /// The number of connections always accepted per peer.
    public var peerShare = 32
    /// The number of connections always accepted per direct neighbour.
    public var neighbourShare = 1024
    /// The maximum number of connections per peer; the rest are dropped.
    public var connectionCountOfPeer = 8192
    /// The maximum address length in bytes, enough for IPv6 with a port. Longer ones are cleared.
    public var addressLength = 48
    /// The maximum nickname length in bytes. Longer ones are truncated.
    public var nicknameLength = 256

    public init() {}
  }

  public var own: PeerDescription { peers[ownName] ?? initialOwnDescription }
  public let ownName: PeerName
  public let limits: Limits
  /// All peers including this host, each with its connections sorted by name.
  public internal(set) var peers: [PeerName: PeerDescription] = [:]
  /// The total number of connections of all peers.
  public internal(set) var connectionCount = 0
  /// Peers restored from `RemovedPeerCache`. Any description with a different UID supersedes them.
  var restoredPeers: Set<PeerName> = []
  /// Our version at the last `takeOwnChange`, and the peers whose connections changed since.
  var unreported: (base: UInt64, names: Set<PeerName>) = (0, [])
  /// The limited hosts. A peer that only their connections name does not count as present.
  var limited: Set<PeerName> = []
  var owners = ShortIDOwners()
  private let initialOwnDescription: PeerDescription

  /// Creates a topology with only this host, ignoring the connections of `own`.
  public init(own: PeerDescription, limits: Limits = Limits()) {
    ownName = own.name
    self.limits = limits
    var alone = own
    alone.connections = []
    initialOwnDescription = alone
    replace(alone)
  }

  /// Returns the sorted descriptions of `names` (nil for all peers), omitting unknown ones.
  public func update(about names: Set<PeerName>?) -> TopologyUpdate {
    TopologyUpdate(peers: (names?.sorted() ?? peers.keys.sorted()).compactMap { peers[$0] })
  }

  /// Returns the owner of a short ID: the claimant with the lowest name.
  public func owner(of shortID: ShortID) -> PeerName? { owners[shortID] }

  /// Inserts or replaces a description. The caller must call `owners.refresh` afterwards.
  mutating func replace(_ peer: PeerDescription) {
    let known = peers.updateValue(peer, forKey: peer.name)
    restoredPeers.remove(peer.name)
    connectionCount += peer.connections.count - (known?.connections.count ?? 0)
    guard known?.shortID != peer.shortID else { return }
    owners.release(known?.shortID, by: peer.name)
    owners.claim(peer.shortID, by: peer.name)
  }

  /// Sets our version to `version + 1`, saturating in case a hostile peer sends the maximum.
  mutating func advanceVersion(beyond version: UInt64) {
    peers[ownName]?.version = version == .max ? .max : version + 1
  }
}

// MARK: - Local connections (each change increments our version)

extension Topology {
  /// Adds or replaces our connection to a peer. An unknown peer is added without its connections.
  public mutating func addConnection(
    to remote: PeerDescription, address: String, isOutbound: Bool
  ) {
    guard remote.name != ownName, remote.name != .unknown else { return }
    if peers[remote.name] == nil {
      var peer = remote
      peer.connections = []
      replace(trimmed(peer))
    }
    let connection = PeerDescription.Connection(
      peer: remote.name, address: address, isOutbound: isOutbound, isEstablished: false)
    changeOwnConnections(with: remote.name) { connections, index, exists in
      if exists { connections.remove(at: index) }
      connections.insert(connection, at: index)
      return true
    }
  }

  /// Records whether our connection to a peer has a working overlay.
  public mutating func setEstablished(_ isEstablished: Bool, with peer: PeerName) {
    changeOwnConnections(with: peer) { connections, index, exists in
      guard exists, connections[index].isEstablished != isEstablished else { return false }
      connections[index].isEstablished = isEstablished
      return true
    }
  }

  mutating func setDeclinesToRelay(_ declines: Bool) {
    let marker = PeerDescription.Connection(
      peer: ownName, address: PeerDescription.relayMarkerAddress, isOutbound: false,
      isEstablished: false)
    changeOwnConnections(with: ownName) { connections, index, exists in
      if exists { connections.remove(at: index) }
      if declines { connections.insert(marker, at: index) }
      return true
    }
  }

  public mutating func removeConnection(with peer: PeerName) {
    changeOwnConnections(with: peer) { connections, index, exists in
      if exists { connections.remove(at: index) }
      return exists
    }
  }

  /// Calls `change` with a peer's position in our sorted connections, and increments our version if
  /// it returns true.
  private mutating func changeOwnConnections(
    with peer: PeerName,
    _ change: (inout [PeerDescription.Connection], _ index: Int, _ exists: Bool) -> Bool
  ) {
    var own = own
    let index = own.connections.firstIndex { $0.peer >= peer } ?? own.connections.endIndex
    let exists = index < own.connections.endIndex && own.connections[index].peer == peer
    guard change(&own.connections, index, exists) else { return }
    unreported.names.insert(peer)
    replace(own)
    advanceVersion(beyond: own.version)
  }
}
