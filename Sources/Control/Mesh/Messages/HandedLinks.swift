// SPDX-License-Identifier: Apache-2.0

package import Inet
package import Sealing

/// The encrypted sleeve links that a daemon passes to its replacement.
package struct HandedLinks: Sendable {
  /// Later versions must keep reading these fields.
  package struct Link: Codable, Sendable, Equatable {
    /// The name of the host that hands the link over.
    package let owner: PeerName
    package let peer: PeerName
    package let local: UnderlaySocketAddress
    package let remote: UnderlaySocketAddress
    package let localPort: UInt16
    package var frameLengthMax: UInt16 = 0
    package var datagramLengthMax: UInt16 = 0
    package var mayFragment: Bool = false
    /// Nil if the link has no lanes.
    package var remoteWorkerCount: UInt8?
    package var areLanePortsOpen: Bool = false
    package var finishesChecksums: Bool = false
    package var isDistant: Bool = false
    /// The indices of the link's keys in `keys`, with the newest receive key first.
    package var transmitKey: Int = 0
    package var receiveKeys: [Int] = []

    package init(
      owner: PeerName, peer: PeerName, local: UnderlaySocketAddress, remote: UnderlaySocketAddress,
      localPort: UInt16
    ) {
      (self.owner, self.peer) = (owner, peer)
      (self.local, self.remote, self.localPort) = (local, remote, localPort)
    }
  }

  package var links: [Link]
  /// Keys that the old daemon has released.
  package var keys: [FrameKey]

  package init(links: [Link] = [], keys: [FrameKey] = []) {
    (self.links, self.keys) = (links, keys)
  }
}
