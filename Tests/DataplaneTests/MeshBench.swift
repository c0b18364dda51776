// SPDX-License-Identifier: Apache-2.0

import DataplaneTestSupport
import Forwarding
import Inet
import TestSupport
import Testing

/// A switch in a mesh with three peers, as configured by `joinMesh`.
struct MeshBench {
  static let shortIDs = MemorySwitch.meshShortIDs
  static let own = shortIDs[0]

  let bridge: MemorySwitch
  /// Keyed by peer number, starting at 1.
  let peers: [Int: EndpointIndex]

  init(_ options: MemorySwitch.Options = MemorySwitch.Options()) throws {
    bridge = try MemorySwitch(options)
    peers = try bridge.joinMesh()
  }

  /// Returns the MAC table location of a peer.
  func behind(_ peer: Int) throws -> Location { try Location(peer: #require(peers[peer])) }

  /// Injects a mesh packet from a neighbour. Peer 0 is the local switch.
  @discardableResult
  func pass(
    _ inner: [UInt8], via neighbour: Int, from source: Int, to destination: Int = 0
  ) throws -> [PortIndex: [[UInt8]]] {
    let network = meshNetwork(from: Self.shortIDs[source], to: Self.shortIDs[destination])
    return try bridge.pass(
      meshOuter(fromPeer: neighbour, inner, network: network), into: MemorySwitch.underlay)
  }

  /// Returns the expected encapsulation of `inner`, using the outer source port of `sent`.
  static func expected(
    _ inner: [UInt8], via neighbour: Int, from source: Int, to destination: Int, like sent: [UInt8]
  ) -> [UInt8] {
    guard sent.count > 36 else { return [] }
    return meshOuter(
      toPeer: neighbour, inner,
      network: meshNetwork(from: shortIDs[source], to: shortIDs[destination]),
      sourcePort: UInt16(sent[34]) << 8 | UInt16(sent[35]))
  }
}

/// Returns whether `sent` encapsulates `inner` for the neighbour, with the given peers' short IDs.
func isPacket(
  _ sent: [UInt8]?, _ inner: [UInt8], via neighbour: Int, from source: Int, to destination: Int
) -> Bool {
  guard let sent else { return false }
  return sent
    == MeshBench.expected(inner, via: neighbour, from: source, to: destination, like: sent)
}
