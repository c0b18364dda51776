// SPDX-License-Identifier: Apache-2.0

package import Forwarding
package import ForwardingAPI
package import Inet
package import Routing

/// The BPF maps that let the kernel forward frames without the workers. They mirror the forwarding
/// model.
///
/// Entries that cannot be installed are skipped, and the workers handle their traffic.
package protocol FastPathTable: Sendable {
  /// Sets a MAC table entry, or removes it if `location` is nil.
  func setStation(_ mac: MACAddress, at location: Location?)
  /// Replaces the tunnels to other hosts.
  func setPaths(_ paths: [Location: FastPathTunnel])
  /// Replaces the datagrams that are punted before they reach the UDP sockets.
  func setUplinkSources(_ sources: Set<UplinkSource>)
  /// Updates the isolation rules. `before` must be the installed rules.
  func setIsolation(_ rules: IsolationRules, insteadOf before: IsolationRules)
  /// Updates the conntrack parameters. `before` must be the installed parameters.
  func setTracking(_ terms: BPFConntrackTableInfo, insteadOf before: BPFConntrackTableInfo)
  /// The memory of the conntrack table that the BPF programs read.
  var connectionPlace: AtomicWordsMapping.Backing { get }
  /// Enables kernel forwarding, or punts all frames to the workers.
  func setCarrying(_ isCarrying: Bool)
  /// Sends an open port's frames through its interface's qdisc, or directly into the container.
  func setHasQdisc(_ hasQdisc: Bool, port: PortIndex)
  /// Whether the workers reach the underlay through tc programs and packet sockets.
  var hasTCUnderlay: Bool { get }
  /// Why traffic from other hosts cannot use the fast path, or nil if it can.
  var blocker: String? { get }
  /// Returns whether the kernel forwarded a frame from `mac` since the last call. Used for ageing.
  func takeSeenFlag(of mac: MACAddress) -> Bool
  /// Sets how long the maps stay valid after the last renewal, even if this process exits.
  func setLease(seconds: Int)
  /// Renews the lease and retries what has failed. An audit also repairs external changes. Must be
  /// called every second.
  func renew(isAudit: Bool)
  /// The state of the old daemon's maps. Nil if none is forwarding, and after `takeOver()`.
  var inheritance: InheritedFastPathState? { get }
  /// The old daemon's MAC table. Local entries are limited to ports reopened under the same index.
  var inheritedStations: [MACAddress: InheritedFastPathState.MACLocation] { get }
  /// Switches forwarding from the old daemon's programs and maps to these.
  func takeOver()
  /// Releases the host's UDP ports to the new daemon and keeps the maps active after the engine
  /// stops.
  func retire()
  /// Status messages, such as about third-party tc programs that run before Weft's.
  var problems: [Problem] { get }
  /// Status messages about containers that exceed their punt path quota.
  var quotaProblems: [Problem] { get }
  var report: FastPathReport { get }
}

/// The datagrams from a host to a UDP socket, on an interface of the route back to that host.
package struct UplinkSource: Hashable, Sendable {
  package let interface: Int32
  package let remote: UnderlayAddress
  package let local: UnderlaySocketAddress

  package init(interface: Int32, remote: UnderlayAddress, local: UnderlaySocketAddress) {
    (self.interface, self.remote, self.local) = (interface, remote, local)
  }
}

/// An unencrypted VXLAN tunnel to another host, directly over the underlay.
package struct FastPathTunnel: Equatable, Sendable {
  /// The transmit path, including its VNI.
  package let outbound: TunnelEndpointPath
  /// The VNI of received packets.
  package let arrivingNetwork: VirtualNetwork
  /// The local UDP port of received packets.
  package let arrivingPort: UInt16
  /// The remote peer, if it keeps the tunnel up while this daemon restarts.
  package var peer: PeerName?

  /// Returns nil if the path needs the workers.
  package init?(_ path: TunnelEndpointPath?, arriving network: VirtualNetwork, at port: UInt16) {
    guard let path, path.underlayPort == .underlay, path.sealing == nil, path.sleeve == nil else {
      return nil
    }
    outbound = path
    arrivingNetwork = network
    arrivingPort = port
  }
}

/// State read from the old daemon's BPF maps, which are still forwarding.
package struct InheritedFastPathState: Sendable {
  /// A peer with a fast path tunnel that stays up across our restart.
  package struct Neighbour: Sendable {
    package let name: PeerName
    package let local: UnderlaySocketAddress
    package let remote: UnderlaySocketAddress
    /// The transmit VNI, composed of both peers' short IDs.
    package let network: VirtualNetwork
    /// The maximum inner frame length in bytes.
    package let frameLengthMax: Int
    /// Whether the peer discards the ECN marks of the outer header.
    package let dropsECN: Bool

    package init(
      name: PeerName, local: UnderlaySocketAddress, remote: UnderlaySocketAddress,
      network: VirtualNetwork,
      frameLengthMax: Int, dropsECN: Bool
    ) {
      (self.name, self.local, self.remote, self.network) = (name, local, remote, network)
      (self.frameLengthMax, self.dropsECN) = (frameLengthMax, dropsECN)
    }
  }

  package enum MACLocation: Sendable {
    case port(PortIndex)
    case peer(PeerName)
    /// Behind the static VTEP with this address and VNI.
    case endpoint(UnderlayAddress, VirtualNetwork)
  }

  /// Keyed by ifindex.
  package let ports: [UInt32: PortIndex]
  package var neighbours: [Neighbour] = []
  /// All peers in the MAC table, including those without a tunnel. Empty after a crash.
  package var peers: [PeerName] = []

  package init(ports: [UInt32: PortIndex]) { self.ports = ports }
}
