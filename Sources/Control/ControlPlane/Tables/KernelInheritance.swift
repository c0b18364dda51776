// SPDX-License-Identifier: Apache-2.0

package import Forwarding
package import Inet

/// What the kernel's table of a predecessor says, which still carries frames.
package struct KernelInheritance: Sendable {
  /// A peer that the kernel has a path to, and that keeps its path to us through a restart.
  package struct Neighbour: Sendable {
    package let name: PeerName
    /// Where its packets arrive, and where ours go.
    package let local: UnderlaySocketAddress
    package let remote: UnderlaySocketAddress
    /// That of our packets, made of both short numbers.
    package let network: VirtualNetwork
    /// Bytes of the longest inner frame.
    package let frameLengthMax: Int
    /// As in `MeshForwarding.Neighbour`.
    package let losesMarks: Bool

    package init(
      name: PeerName, local: UnderlaySocketAddress, remote: UnderlaySocketAddress,
      network: VirtualNetwork,
      frameLengthMax: Int, losesMarks: Bool
    ) {
      (self.name, self.local, self.remote, self.network) = (name, local, remote, network)
      (self.frameLengthMax, self.losesMarks) = (frameLengthMax, losesMarks)
    }
  }

  /// Where a station is.
  package enum Place: Sendable {
    case port(PortIndex)
    case peer(PeerName)
    case endpoint(UnderlayAddress, VirtualNetwork)
  }

  /// By the index of their interfaces.
  package let ports: [UInt32: PortIndex]
  package var neighbours: [Neighbour] = []
  /// All whom stations may be behind, also those that only workers reach; none after a crash.
  package var peers: [PeerName] = []

  package init(ports: [UInt32: PortIndex]) { self.ports = ports }
}
