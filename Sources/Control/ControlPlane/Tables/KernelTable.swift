// SPDX-License-Identifier: Apache-2.0

package import Forwarding
package import Inet
package import Reports
package import Routing

/// The table by which the kernel carries frames past the engine: the forwarding model's second
/// reader.
///
/// What cannot be entered is left out, and so stays with the engine.
package protocol KernelTable: Sendable {
  /// Has a station be at a location, or with nil be unknown.
  func setStation(_ mac: MACAddress, at location: Location?)
  /// Has these paths to other hosts, and no others.
  func setPaths(_ paths: [Location: KernelPath])
  /// Has it carry only what these rules pass; `before` are those that it has.
  func setIsolation(_ rules: IsolationRules, insteadOf before: IsolationRules)
  /// Has it carry only connections that are admitted on these terms; `before` are those it has.
  func setTracking(_ terms: TrackingTerms, insteadOf before: TrackingTerms)
  /// Where it reads the table of connections.
  var connectionPlace: WordMemory.Place { get }
  /// Has it carry what it can, or leave all frames to the workers.
  func setCarrying(_ isCarrying: Bool)
  /// Whether the workers beside it send many datagrams as one GSO packet.
  var sendsUDPGSO: Bool { get }
  /// Why it carries no frames of other hosts; nil if it does where it has a path.
  var obstacle: String? { get }
  /// Whether a frame of a station was carried since the last call.
  func takeMark(of mac: MACAddress) -> Bool
  /// Has the table hold for so long after it was last renewed, also without this process.
  func setLease(seconds: Int)
  /// Renews the lease, and mends what others took away; due each second.
  func renew()
  /// What a predecessor's table says; nil if none carries frames, and after `takeOver()`.
  var inheritance: KernelInheritance? { get }
  /// Where stations are by that table, as far as their ports are open under the same numbers.
  var inheritedStations: [MACAddress: KernelInheritance.Place] { get }
  /// Has frames go by this table from now on, where they went by a predecessor's.
  func takeOver()
  /// Leaves the host's UDP ports to a successor, and has the table outlast the engine's stop.
  func retire()
  /// What others have put before its programs, a sentence each.
  var problems: [String] { get }
  /// Which containers lose frames at present for want of a larger share of the punt path.
  var shareProblems: [String] { get }
  /// What people see.
  var report: FastPathReport { get }
}

/// How frames are exchanged with another host in plain VXLAN, directly over the underlay.
package struct KernelPath: Equatable, Sendable {
  /// The path there, with the network identifier of what is sent.
  package let outbound: EndpointPath
  /// The network identifier of what comes from there.
  package let arrivingNetwork: VirtualNetwork
  /// Our UDP port at which that arrives.
  package let arrivingPort: UInt16
  /// Who is there, if it keeps its path to us through a restart.
  package fileprivate(set) var peer: PeerName?

  /// Nil if the path needs the engine.
  fileprivate init?(_ path: EndpointPath?, arriving network: VirtualNetwork, at port: UInt16) {
    guard let path, path.underlayPort == .underlay, path.sealing == nil, path.sleeve == nil else {
      return nil
    }
    outbound = path
    arrivingNetwork = network
    arrivingPort = port
  }
}

/// Keeps a `KernelTable` from ever saying what the published snapshot does not.
struct KernelTableWriter {
  /// The UDP port at which packets of configured endpoints arrive.
  var vxlanPort: UInt16 = 0

  private let table: any KernelTable
  private var toEndpoints: [Location: KernelPath] = [:]
  private var toPeers: [Location: KernelPath] = [:]
  /// What the table has.
  private var written: [Location: KernelPath] = [:]
  private var arePathsPending: Bool = false
  /// Stations that are out of the table until the snapshot has them.
  private var pending: [MACAddress: Location] = [:]
  private var isolation: IsolationRules = IsolationRules()
  private var tracking: TrackingTerms = TrackingTerms()

  init(_ table: any KernelTable) { self.table = table }

  /// These are the configured endpoints.
  mutating func follow(_ routes: [EndpointRoute], at indices: [EndpointRoute.Name: EndpointIndex]) {
    toEndpoints = [:]
    arePathsPending = true
    for route in routes {
      guard let index = indices[route.name] else { continue }
      toEndpoints[Location(index)] = KernelPath(
        route.path, arriving: route.name.network, at: vxlanPort)
    }
  }

  /// This is the mesh; what is relayed stays with the engine.
  ///
  /// So do hosts that send frame by frame: workers join those, and so answer far fewer.
  mutating func follow(_ picture: MeshPicture, at indices: [PeerName: EndpointIndex]) {
    toPeers = [:]
    arePathsPending = true
    guard let own = picture.shortID else { return }
    let owners = Dictionary(grouping: picture.peers, by: \.shortID)
    for peer in picture.peers where peer.isNeighbour && !peer.isFrameByFrame {
      guard let index = indices[peer.name], let number = peer.shortID, number != own,
        owners[number]?.count == 1, var path = peer.path, picture.sources[path.destination] == false
      else { continue }
      path.network = VirtualNetwork(from: own, to: number)
      let isAtOtherPort = picture.otherPorts.contains(path.destinationPort)
      toPeers[Location(peer: index)] = KernelPath(
        path, arriving: VirtualNetwork(from: number, to: own),
        at: isAtOtherPort ? path.destinationPort : picture.vxlanPort)
      if peer.outlivesDaemon { toPeers[Location(peer: index)]?.peer = peer.name }
    }
  }

  /// These ports are isolated; at once, as what the kernel does not carry is the engine's.
  mutating func follow(_ rules: IsolationRules) {
    table.setIsolation(rules, insteadOf: isolation)
    isolation = rules
  }

  /// These are the next snapshot's terms: each connection goes to a worker to be judged anew.
  mutating func follow(_ terms: TrackingTerms) {
    guard terms.version != tracking.version else { return }
    table.setTracking(terms, insteadOf: tracking)
    tracking = terms
  }

  /// Whether the table has a path there.
  func leads(to location: Location) -> Bool { written[location] != nil }

  private var wanted: [Location: KernelPath] { toEndpoints.merging(toPeers) { $1 } }

  /// Takes out whatever has changed; before a snapshot is published.
  mutating func withdraw(_ stations: [(mac: MACAddress, location: Location?)]) {
    for (mac, location) in stations {
      table.setStation(mac, at: nil)
      pending[mac] = location
    }
    if arePathsPending { write(wanted.filter { written[$0.key] == $0.value }) }
  }

  /// Enters it as it is now; when a snapshot has all of it.
  mutating func enter() {
    if arePathsPending { write(wanted) }
    arePathsPending = false
    for (mac, location) in pending { table.setStation(mac, at: location) }
    pending = [:]
  }

  private mutating func write(_ paths: [Location: KernelPath]) {
    guard paths != written else { return }
    written = paths
    table.setPaths(paths)
  }
}
