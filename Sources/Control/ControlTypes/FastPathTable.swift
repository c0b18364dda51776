// SPDX-License-Identifier: Apache-2.0

package import Forwarding
package import Inet
package import Reports
package import Routing

/// The table by which the kernel carries frames past the engine: the forwarding model's second
/// reader.
///
/// What cannot be entered is left out, and so stays with the engine.
package protocol FastPathTable: Sendable {
  /// Has a station be at a location, or with nil be unknown.
  func setStation(_ mac: MACAddress, at location: Location?)
  /// Has these paths to other hosts, and no others.
  func setPaths(_ paths: [Location: FastPathTunnel])
  /// Has it carry only what these rules pass; `before` are those that it has.
  func setIsolation(_ rules: IsolationRules, insteadOf before: IsolationRules)
  /// Has it carry only connections that are admitted on these terms; `before` are those it has.
  func setTracking(_ terms: ConntrackParameters, insteadOf before: ConntrackParameters)
  /// Where it reads the table of connections.
  var connectionPlace: WordMemory.Backing { get }
  /// Has it carry what it can, or leave all frames to the workers.
  func setCarrying(_ isCarrying: Bool)
  /// Whether the workers beside it send many datagrams as one GSO packet.
  var sendsUDPGSO: Bool { get }
  /// Why it carries no frames of other hosts; nil if it does where it has a path.
  var blocker: String? { get }
  /// Whether a frame of a station was carried since the last call.
  func takeMark(of mac: MACAddress) -> Bool
  /// Has the table hold for so long after it was last renewed, also without this process.
  func setLease(seconds: Int)
  /// Renews the lease, and mends what others took away; due each second.
  func renew()
  /// What a predecessor's table says; nil if none carries frames, and after `takeOver()`.
  var inheritance: InheritedFastPathState? { get }
  /// Where stations are by that table, as far as their ports are open under the same numbers.
  var inheritedStations: [MACAddress: InheritedFastPathState.MACLocation] { get }
  /// Has frames go by this table from now on, where they went by a predecessor's.
  func takeOver()
  /// Leaves the host's UDP ports to a successor, and has the table outlast the engine's stop.
  func retire()
  /// What others have put before its programs, a sentence each.
  var problems: [String] { get }
  /// Which containers lose frames at present for want of a larger share of the punt path.
  var quotaProblems: [String] { get }
  /// What people see.
  var report: FastPathReport { get }
}

/// How frames are exchanged with another host in plain VXLAN, directly over the underlay.
package struct FastPathTunnel: Equatable, Sendable {
  /// The path there, with the network identifier of what is sent.
  package let outbound: EndpointPath
  /// The network identifier of what comes from there.
  package let arrivingNetwork: VirtualNetwork
  /// Our UDP port at which that arrives.
  package let arrivingPort: UInt16
  /// Who is there, if it keeps its path to us through a restart.
  package var peer: PeerName?

  /// Nil if the path needs the engine.
  package init?(_ path: EndpointPath?, arriving network: VirtualNetwork, at port: UInt16) {
    guard let path, path.underlayPort == .underlay, path.sealing == nil, path.sleeve == nil else {
      return nil
    }
    outbound = path
    arrivingNetwork = network
    arrivingPort = port
  }
}

/// What the kernel's table of a predecessor says, which still carries frames.
package struct InheritedFastPathState: Sendable {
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
  package enum MACLocation: Sendable {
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
