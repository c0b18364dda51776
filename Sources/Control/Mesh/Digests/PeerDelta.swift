// SPDX-License-Identifier: Apache-2.0

import Inet

/// Which description of a peer somebody has.
struct PeerVersion: Sendable, Equatable {
  let name: PeerName
  let uid: UInt64
  let version: UInt64

  /// As much of the description as this says.
  var outline: PeerDescription {
    PeerDescription(
      name: name, nickname: "", uid: uid, version: version, shortID: nil, connections: [])
  }
}

extension PeerVersion {
  init(of peer: PeerDescription) {
    self.init(name: peer.name, uid: peer.uid, version: peer.version)
  }
}

/// A peer's description, or what of it has changed since an earlier version.
struct PeerDelta: Sendable, Equatable {
  /// The peer with the connections that were made or changed since `base`, by name.
  var peer: PeerDescription
  /// The version that it follows; 0: it is the whole description.
  var base: UInt64 = 0
  /// Those with whom a connection has ended since then, by name.
  var removed: [PeerName] = []

  /// The whole description; nil if `known` is not one of `base` or later.
  ///
  /// Any later one will do, as every connection that was touched is named, even if it is again as
  /// it was.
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
  /// Its connection with a peer, found by halving.
  func connection(with name: PeerName) -> Connection? {
    var (low, high): (Int, Int) = (0, connections.count)
    while low < high {
      let middle: Int = (low + high) / 2
      if connections[middle].peer < name { low = middle + 1 } else { high = middle }
    }
    return low < connections.count && connections[low].peer == name ? connections[low] : nil
  }
}

extension Topology {
  /// The versions of all peers that are described, by name.
  var versions: [PeerVersion] {
    peers.values.filter { $0.version > 0 }.map(PeerVersion.init(of:)).sorted { $0.name < $1.name }
  }

  /// The sum of their hashes.
  var digestTotal: UInt64 {
    peers.values.reduce(0) { total, peer in
      guard peer.version > 0 else { return total }
      var hash = GossipHash()
      for number in [peer.name.bits, peer.uid, peer.version] { hash.add(number) }
      return total &+ hash.value
    }
  }

  /// What has changed of ourselves since the last call; nil if nothing has.
  mutating func takeOwnChange() -> PeerDelta? {
    let own: PeerDescription = own
    guard own.version != unreported.base else { return nil }
    var change = PeerDelta(peer: own, base: unreported.base)
    let names: [PeerName] = unreported.names.sorted()
    change.peer.connections = names.compactMap(own.connection(with:))
    change.removed = names.filter { own.connection(with: $0) == nil }
    unreported = (own.version, [])
    return change
  }
}
