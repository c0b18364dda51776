// SPDX-License-Identifier: Apache-2.0

import Inet

/// Identifies one version of a peer's description.
struct PeerDescriptionVersion: Sendable, Equatable {
  let name: PeerName
  /// The peer's incarnation: a random number chosen at daemon start.
  let uid: UInt64
  let version: UInt64

  /// A stub description with only name, UID and version.
  var outline: PeerDescription {
    PeerDescription(
      name: name, nickname: "", uid: uid, version: version, shortID: nil, connections: [])
  }
}

extension PeerDescriptionVersion {
  init(of peer: PeerDescription) {
    self.init(name: peer.name, uid: peer.uid, version: peer.version)
  }
}

/// A peer's full description, or its changes since a base version.
struct PeerDescriptionDelta: Sendable, Equatable {
  /// The peer, listing only connections added or changed since `base`, sorted by name.
  var peer: PeerDescription
  /// The version that the delta applies to; 0 for a full description.
  var base: UInt64 = 0
  /// The peers disconnected since `base`, sorted by name.
  var removed: [PeerName] = []

  /// Applies the delta. Returns nil unless `known` has the same UID and is at least version `base`.
  ///
  /// Later versions work too, because the delta lists every connection touched, even if it changed
  /// back.
  func applied(to known: PeerDescription?) -> PeerDescription? {
    guard base > 0 else { return peer }
    guard let known, known.uid == peer.uid, known.version >= base else { return nil }
    var whole: PeerDescription = peer
    whole.connections = []
    whole.connections.reserveCapacity(known.connections.count + peer.connections.count)
    var changed: ArraySlice<PeerDescription.Connection> = peer.connections[...]
    var gone: ArraySlice<PeerName> = removed[...]
    for connection in known.connections {
      while let first = changed.first, first.peer <= connection.peer {
        whole.connections.append(changed.removeFirst())
      }
      while let first = gone.first, first < connection.peer { gone.removeFirst() }
      if gone.first != connection.peer, whole.connections.last?.peer != connection.peer {
        whole.connections.append(connection)
      }
    }
    whole.connections += changed
    return whole
  }
}

extension PeerDescription {
  /// Finds the connection to a peer by binary search.
  func connection(with name: PeerName) -> Connection? {
    let low: Int = connections.partitionPoint { $0.peer < name }
    return low < connections.count && connections[low].peer == name ? connections[low] : nil
  }
}

extension Topology {
  /// The versions of all peers except placeholders, sorted by name.
  var versions: [PeerDescriptionVersion] {
    peers.values.filter { $0.version > 0 }.map(PeerDescriptionVersion.init(of:)).sorted {
      $0.name < $1.name
    }
  }

  /// The topology's digest: the sum of the hashes of all peer versions.
  var digestTotal: UInt64 {
    peers.values.reduce(0) { total, peer in
      guard peer.version > 0 else { return total }
      var hash = GossipHash()
      for number in [peer.name.bits, peer.uid, peer.version] { hash.add(number) }
      return total &+ hash.value
    }
  }

  /// Returns the changes to our own description since the last call, if any.
  mutating func takeOwnChange() -> PeerDescriptionDelta? {
    let own: PeerDescription = own
    guard own.version != unreported.base else { return nil }
    var change = PeerDescriptionDelta(peer: own, base: unreported.base)
    let names: [PeerName] = unreported.names.sorted()
    change.peer.connections = names.compactMap(own.connection(with:))
    change.removed = names.filter { own.connection(with: $0) == nil }
    unreported = (own.version, [])
    return change
  }
}
