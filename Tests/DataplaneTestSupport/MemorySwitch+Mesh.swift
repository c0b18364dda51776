// SPDX-License-Identifier: Apache-2.0

package import Forwarding
package import Inet
import Routing
import TestSupport

extension MemorySwitch {
  /// The UDP port at which packets of the mesh arrive.
  package static let meshPort: UInt16 = 6784

  /// Short IDs of the switch (index 0) and its peers after `joinMesh`.
  package static let meshShortIDs: [UInt16] = [0xA0A, 0xB0B, 0xC0C, 0xD0D]

  /// Joins a mesh with peers 1 to 3 and returns their endpoint indices.
  ///
  /// Peers 1 and 2 are neighbours; peer 3 is behind peer 2. Local floods go to peers 1 and 2.
  /// Floods from peer 1 are relayed to peer 2, and from peers 2 and 3 to peer 1.
  package func joinMesh() throws -> [Int: EndpointIndex] {
    var peers: [Int: EndpointIndex] = [:]
    for number in 1...3 { peers[number] = try addPeer(shortID: nil, nextHop: nil) }
    for (number, index) in peers {
      let nextHop = options.areEndpointsResolved ? min(number, 2) : nil
      setPeer(
        index, shortID: MemorySwitch.meshShortIDs[number], nextHop: nextHop,
        broadcast: [peers[number == 1 ? 2 : 1]].compactMap(\.self))
    }
    let own = ShortID(MemorySwitch.meshShortIDs[0])
    model.setMesh(shortID: own, port: MemorySwitch.meshPort)
    model.setMeshFlood([1, 2].compactMap { peers[$0] })
    setNeighbours([1: false, 2: false])
    publish()
    return peers
  }

  /// Adds a peer whose frames go to the neighbour `nextHop`, nil if it cannot be reached.
  ///
  /// `broadcast` are the peers that its floods are passed on to. Nothing is published.
  package func addPeer(
    shortID: UInt16?, nextHop: Int?, broadcast: [EndpointIndex] = []
  ) throws -> EndpointIndex {
    let added = model.addPeer(underlayPort: MemorySwitch.underlay)
    guard let index = added else { throw MemorySwitchError.missing }
    setPeer(index, shortID: shortID, nextHop: nextHop, broadcast: broadcast)
    return index
  }

  /// Updates a peer added by `addPeer`, without publishing a snapshot.
  package func setPeer(
    _ index: EndpointIndex, shortID: UInt16?, nextHop: Int?, broadcast: [EndpointIndex] = []
  ) {
    model.setPeer(
      index, shortID: shortID.flatMap { ShortID($0) }, path: nextHop.map { path(to: $0) },
      broadcast: broadcast)
  }

  /// Publishes a snapshot, which the worker reads in its next iteration.
  package func publish() {
    let isComplete = model.commit()
    precondition(isComplete, "a snapshot has room")
  }

  private func path(to peer: Int) -> TunnelEndpointPath {
    TunnelEndpointPath(
      sourceMAC: MemorySwitch.ownMAC, destinationMAC: peerMAC(peer),
      source: options.underlay(MemorySwitch.ownAddress),
      destination: options.underlay(peerAddress(peer)),
      destinationPort: MemorySwitch.meshPort, network: VirtualNetwork(bits: 0xABCDEF),
      innerLengthMax: options.frameLengthMax)
  }
}

/// The underlay address of a test's peer.
package func peerAddress(_ number: Int) -> IPv4Address {
  IPv4Address(bits: 0xC633_6400 + UInt32(number))
}

/// The underlay MAC address of a test's peer.
package func peerMAC(_ number: Int) -> MACAddress {
  MACAddress(bits: 0x02_00_00_00_CC_00 + UInt64(number))
}

package func behind(peer index: EndpointIndex) -> Location { Location(peer: index) }

/// Packs two short IDs into a VNI.
package func meshNetwork(from source: UInt16, to destination: UInt16) -> UInt32 {
  UInt32(destination) << 12 | UInt32(source)
}

/// Builds the VXLAN packet that a neighbour would send to the switch.
package func meshOuter(fromPeer peer: Int, _ inner: [UInt8], network: UInt32) -> [UInt8] {
  FrameBuilder(
    sourceMAC: peerMAC(peer), destinationMAC: MemorySwitch.ownMAC,
    source: peerAddress(peer), destination: MemorySwitch.ownAddress
  ).vxlan(network: network, inner: inner, destinationPort: MemorySwitch.meshPort)
}

/// Builds the VXLAN packet that the switch is expected to send to a neighbour.
package func meshOuter(
  toPeer peer: Int, _ inner: [UInt8], network: UInt32, sourcePort: UInt16
) -> [UInt8] {
  FrameBuilder(
    sourceMAC: MemorySwitch.ownMAC, destinationMAC: peerMAC(peer),
    source: MemorySwitch.ownAddress, destination: peerAddress(peer)
  ).vxlan(
    network: network, inner: inner, destinationPort: MemorySwitch.meshPort, sourcePort: sourcePort)
}
