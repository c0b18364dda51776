// SPDX-License-Identifier: Apache-2.0

import Inet

// Finds the addresses of peers in the topology.
extension DialMachine {
  /// A peer address learned from the topology.
  struct DiscoveredAddress: Hashable {
    let peer: PeerName
    let address: UnderlaySocketAddress
  }

  /// Returns the advertised addresses of peers that are not our neighbours.
  ///
  /// A peer can advertise any number of bogus peers, so addresses are taken round-robin by next
  /// hop, starting with each neighbour's own connections.
  func discover(_ mesh: MeshView) -> [DiscoveredAddress] {
    let distant: Set<PeerName> = Set(mesh.topology.peers.keys).subtracting(mesh.sessionOfPeer.keys)
      .subtracting([mesh.options.name])
    guard !distant.isEmpty else { return [] }
    var ownAddresses: [PeerName: [[PeerDescription.Connection]]] = [:]
    var byNeighbour = ownAddresses
    for (name, peer) in mesh.topology.peers.sorted(by: { $0.key < $1.key })
    where name != mesh.options.name {
      let others = peer.connections.filter { distant.contains($0.peer) }
        .prefix(DialScheduler.discoveredCountMax)
      guard !others.isEmpty else { continue }
      if mesh.sessionOfPeer[name] != nil {
        ownAddresses[name] = [Array(others)]
      } else {
        byNeighbour[mesh.routes.all.unicast[name] ?? .unknown, default: []].append(Array(others))
      }
    }
    let neighbours = Set(ownAddresses.keys).union(byNeighbour.keys).sorted()
    let lists = neighbours.map {
      (ownAddresses[$0] ?? []).joined() + (byNeighbour[$0] ?? []).interleaved()
    }
    var found: Set<UnderlaySocketAddress> = []
    var discoveredAddresses: Set<DiscoveredAddress> = []
    var read: Set<AdvertisedAddress> = []
    for connection in lists.interleaved().prefix(Self.addressesLookedAtMax) {
      guard found.count < DialScheduler.discoveredCountMax else { break }
      let mention = AdvertisedAddress(connection)
      guard !read.contains(mention), let address = address(discovered: connection, mesh) else {
        continue
      }
      read.insert(mention)
      found.insert(address)
      discoveredAddresses.insert(DiscoveredAddress(peer: connection.peer, address: address))
    }
    return Array(discoveredAddresses)
  }

  /// A deduplication key, so that an address advertised by hundreds of peers is parsed once.
  private struct AdvertisedAddress: Hashable {
    let peer: PeerName
    /// Whether the reporting peer dialled this address. If so, the port accepts connections.
    let isOutbound: Bool
    /// The advertised `ip:port`, without the ephemeral port if the connection is inbound.
    let address: String

    init(_ connection: PeerDescription.Connection) {
      (peer, isOutbound) = (connection.peer, connection.isOutbound)
      let text: String = connection.address
      let end: String.Index? = isOutbound ? nil : text.utf8.lastIndex(of: UInt8(ascii: ":"))
      address = end.map { String(decoding: text.utf8[..<$0], as: UTF8.self) } ?? text
    }
  }

  /// The limit on advertised connections scanned. It is high because most are duplicates.
  private static var addressesLookedAtMax: Int { 1 << 16 }

  /// Returns the address to dial for an advertised connection, or nil if it is invalid.
  private func address(
    discovered connection: PeerDescription.Connection, _ mesh: MeshView
  ) -> UnderlaySocketAddress? {
    guard var address = UnderlaySocketAddress(connection.address), address.address.isUnicast else {
      return nil
    }
    // An inbound connection has an ephemeral port; assume that the peer listens on ours.
    if !connection.isOutbound { address.port = mesh.options.port }
    return address.port == 0 ? nil : address
  }
}
