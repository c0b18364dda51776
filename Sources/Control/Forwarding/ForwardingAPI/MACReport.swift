// SPDX-License-Identifier: Apache-2.0

package import Inet

/// One entry of the MAC table.
package struct MACReport: Codable, Sendable, Equatable {
  package var mac: MACAddress
  /// Where the address was learned: `port NAME`, `peer NAME` or `vtep ADDRESS vni NUMBER`.
  package var location: String
  /// The interface, if the address is on this host.
  package var port: String?
  /// The peer, if the address is on another host of the mesh.
  package var peer: PeerName?
  /// The time since the address was last seen, with a granularity of up to a minute.
  package var ageSeconds: UInt64

  /// An entry learned on a local port.
  package init(mac: MACAddress, port: String, ageSeconds: UInt64) {
    self.mac = mac
    self.location = "port \(port)"
    self.port = port
    self.ageSeconds = ageSeconds
  }

  /// An entry learned from a mesh peer.
  package init(mac: MACAddress, peer: PeerName, ageSeconds: UInt64) {
    self.mac = mac
    self.location = "peer \(peer)"
    self.peer = peer
    self.ageSeconds = ageSeconds
  }

  /// An entry learned from a static VTEP.
  package init(
    mac: MACAddress, endpoint: UnderlayAddress, network: VirtualNetwork, ageSeconds: UInt64
  ) {
    self.mac = mac
    self.location = "vtep \(endpoint) vni \(network)"
    self.ageSeconds = ageSeconds
  }

  private enum CodingKeys: String, CodingKey {
    case mac, location, port, peer
    case ageSeconds = "age_seconds"
  }
}

/// MAC table occupancy and event counters.
package struct MACCountReport: Codable, Sendable, Equatable {
  package var count: UInt64
  package var limit: UInt64
  /// Addresses learned since start-up.
  package var learned: UInt64
  /// Addresses that moved to another port or peer.
  package var moved: UInt64
  /// Addresses that aged out.
  package var aged: UInt64
  /// Addresses not learned as the table or peer's quota was full. Frames to them are flooded.
  package var refused: UInt64

  package init(
    count: UInt64 = 0, limit: UInt64 = 0, learned: UInt64 = 0, moved: UInt64 = 0,
    aged: UInt64 = 0, refused: UInt64 = 0
  ) {
    self.count = count
    self.limit = limit
    self.learned = learned
    self.moved = moved
    self.aged = aged
    self.refused = refused
  }
}
