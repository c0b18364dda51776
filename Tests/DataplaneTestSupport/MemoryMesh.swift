// SPDX-License-Identifier: Apache-2.0

import Dataplane
package import Forwarding
import Inet
import Routing
import SimulatedPorts
import TestSupport

/// A mesh of in-memory switches with a simulated underlay.
///
/// Each switch has access ports 0, 1, …; peer *p* has the short ID `shortIDs[p]`.
package final class MemoryMesh {
  /// By peer.
  package let switches: [MemorySwitch]
  package let routes: MeshRoutes
  /// By peer.
  package private(set) var shortIDs: [UInt16]
  /// Packets that went from one switch to another.
  package private(set) var hopCount = 0
  /// Endpoint indices by local peer, then by remote peer.
  private var indices: [[Int: EndpointIndex]]
  /// Frames sent on access ports during the current `pass`, by peer.
  private var delivered: [[PortIndex: [[UInt8]]]]

  /// Creates the switches and installs their routes.
  package init(count: Int, edges: [(Int, Int)], options: MemorySwitch.Options) throws {
    var options = options
    options.endpointCount = 0
    routes = MeshRoutes(count: count, edges: edges)
    shortIDs = (0..<count).map { UInt16(4095 - 7 * $0) }
    switches = try (0..<count).map { _ in try MemorySwitch(options) }
    indices = Array(repeating: [:], count: count)
    delivered = Array(repeating: [:], count: count)
    for peer in 0..<count {
      for other in 0..<count where other != peer {
        indices[peer][other] = try switches[peer].addPeer(shortID: nil, nextHop: nil)
      }
      emit(peer)
    }
  }

  /// The endpoint of one peer at another.
  package func index(of other: Int, at peer: Int) throws -> EndpointIndex {
    guard let index = indices[peer][other] else { throw MemorySwitchError.missing }
    return index
  }

  /// Changes a peer's short ID on all switches.
  package func renumber(_ peer: Int, _ shortID: UInt16) {
    shortIDs[peer] = shortID
    for other in switches.indices { emit(other) }
  }

  /// Installs the routes and short IDs on one switch.
  private func emit(_ peer: Int) {
    let bridge = switches[peer]
    bridge.model.setMesh(shortID: ShortID(shortIDs[peer]), port: MemorySwitch.meshPort)
    for (other, index) in indices[peer] {
      bridge.setPeer(
        index, shortID: shortIDs[other], nextHop: routes.nextHop(from: peer, to: other),
        broadcast: endpoints(routes.broadcast(at: peer, from: other), at: peer))
    }
    bridge.model.setMeshFlood(endpoints(routes.broadcast(at: peer, from: peer), at: peer))
    bridge.setNeighbours(
      Dictionary(uniqueKeysWithValues: routes.neighbours[peer].map { ($0, false) }))
    _ = bridge.model.commit()
  }

  private func endpoints(_ peers: [Int], at peer: Int) -> [EndpointIndex] {
    peers.compactMap { indices[peer][$0] }
  }

  // MARK: Frames

  /// Injects a frame at a peer's access port and runs the mesh until idle. Returns the frames sent
  /// on access ports, by peer.
  package func pass(
    _ bytes: [UInt8], into port: PortIndex, of peer: Int
  ) throws -> [[PortIndex: [[UInt8]]]] {
    guard let memory = switches[peer].ports[port], memory.arrive(bytes) else {
      throw MemorySwitchError.portIsFull
    }
    var rounds = 0
    while try step() {
      rounds += 1
      guard rounds < 4 * switches.count + 4 else { throw MemoryMeshError.endless }
    }
    defer { delivered = Array(repeating: [:], count: switches.count) }
    return delivered
  }

  /// Runs one iteration on every switch and delivers underlay packets; returns false if there were
  /// none.
  private func step() throws -> Bool {
    var packets: [(from: Int, bytes: [UInt8])] = []
    for (peer, bridge) in switches.enumerated() {
      _ = bridge.worker.runIteration()
      guard try bridge.account.isBalanced else { throw MemoryMeshError.unbalanced(peer) }
      for learnEvent in bridge.takeLearnEvents() { bridge.model.learn(learnEvent, nowSeconds: 0) }
      _ = bridge.model.commit()
      for (port, sent) in bridge.drain() {
        if port == MemorySwitch.underlay {
          packets += sent.map { (peer, $0) }
        } else {
          delivered[peer][port, default: []] += sent
        }
      }
    }
    for packet in packets { try carry(packet.bytes, from: packet.from) }
    return !packets.isEmpty
  }

  /// Delivers an underlay packet to the neighbour that has its destination address.
  private func carry(_ bytes: [UInt8], from peer: Int) throws {
    let destination = routes.neighbours[peer].first {
      bytes[30..<34].elementsEqual(octets(peerAddress($0).bits))
    }
    guard let destination else { throw MemoryMeshError.noConnection(from: peer) }
    hopCount += 1
    // All switches share one source address, so rewrite it to the sender's.
    var packet = bytes
    packet.replaceSubrange(26..<30, with: octets(peerAddress(peer).bits))
    packet.replaceSubrange(24..<26, with: [0, 0])
    packet.replaceSubrange(24..<26, with: octets(internetChecksum(Array(packet[14..<34]))))
    guard switches[destination].ports[MemorySwitch.underlay]?.arrive(packet) == true else {
      throw MemorySwitchError.portIsFull
    }
  }
}

/// A violated mesh invariant.
package enum MemoryMeshError: Error {
  /// A forwarding loop.
  case endless
  /// A peer's frame accounting does not balance.
  case unbalanced(Int)
  /// A packet was addressed to a peer that is not a neighbour.
  case noConnection(from: Int)
}
