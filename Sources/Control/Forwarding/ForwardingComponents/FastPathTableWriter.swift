// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Forwarding
internal import Inet
internal import Routing

/// Updates a `FastPathTable` so that it never contradicts the published snapshot.
struct FastPathTableWriter {
  /// The local UDP port for packets from static VTEPs.
  var vxlanPort: UInt16 = 0

  private let table: any FastPathTable
  private var vtepTunnels: [Location: FastPathTunnel] = [:]
  private var peerTunnels: [Location: FastPathTunnel] = [:]
  /// The tunnels currently installed.
  private var written: [Location: FastPathTunnel] = [:]
  /// Whether the desired tunnels may differ from `written`.
  private var arePathsPending: Bool = false
  /// MAC entries withheld from the kernel until a snapshot contains them.
  private var pending: [MACAddress: Location] = [:]
  private var isolation = IsolationRules()
  /// The conntrack parameters last written to the kernel.
  private var tracking = BPFConntrackTableInfo()

  init(_ table: any FastPathTable) { self.table = table }

  /// Stages the tunnels to static VTEPs.
  mutating func track(
    _ routes: [StaticVTEPRoute], at indices: [StaticVTEPRoute.Name: EndpointIndex]
  ) {
    vtepTunnels = [:]
    arePathsPending = true
    for route in routes {
      guard let index = indices[route.name] else { continue }
      vtepTunnels[Location(index)] = FastPathTunnel(
        route.path, arriving: route.name.network, at: vxlanPort)
    }
  }

  /// Stages the tunnels to direct neighbours.
  ///
  /// Relayed peers are left to the workers. So are peers that send without GSO: the workers
  /// coalesce their frames, which results in far fewer ACKs.
  mutating func track(_ meshState: MeshTableState, at indices: [PeerName: EndpointIndex]) {
    peerTunnels = [:]
    arePathsPending = true
    guard let own = meshState.shortID else { return }
    let owners = Dictionary(grouping: meshState.peers, by: \.shortID)
    for peer in meshState.peers where peer.isNeighbour && !peer.lacksGSO {
      guard let index = indices[peer.name], let number = peer.shortID, number != own,
        owners[number]?.count == 1, var path = peer.path,
        meshState.sources[path.destination] == .unencrypted
      else { continue }
      path.network = VirtualNetwork(from: own, to: number)
      let isAtOtherPort = meshState.otherPorts.contains(path.destinationPort)
      peerTunnels[Location(peer: index)] = FastPathTunnel(
        path, arriving: VirtualNetwork(from: number, to: own),
        at: isAtOtherPort ? path.destinationPort : meshState.vxlanPort)
      if peer.outlivesDaemon { peerTunnels[Location(peer: index)]?.peer = peer.name }
    }
  }

  /// Applies isolation rules immediately. This is safe because frames that fail them are punted.
  mutating func track(_ rules: IsolationRules) {
    table.setIsolation(rules, insteadOf: isolation)
    isolation = rules
  }

  /// Applies the next snapshot's conntrack parameters, which makes workers re-evaluate each
  /// connection.
  mutating func track(_ terms: BPFConntrackTableInfo) {
    guard terms.version != tracking.version else { return }
    table.setTracking(terms, insteadOf: tracking)
    tracking = terms
  }

  /// Whether a tunnel to the location is installed.
  func leads(to location: Location) -> Bool { written[location] != nil }

  private var wanted: [Location: FastPathTunnel] { vtepTunnels.merging(peerTunnels) { $1 } }

  /// Removes changed entries from the kernel. Call before publishing a snapshot.
  mutating func withdraw(_ stations: [(mac: MACAddress, location: Location?)]) {
    for (mac, location) in stations {
      table.setStation(mac, at: nil)
      pending[mac] = location
    }
    if arePathsPending { write(wanted.filter { written[$0.key] == $0.value }) }
  }

  /// Installs the staged entries. Call after publishing a snapshot.
  mutating func enter() {
    if arePathsPending { write(wanted) }
    arePathsPending = false
    for (mac, location) in pending { table.setStation(mac, at: location) }
    pending = [:]
  }

  private mutating func write(_ paths: [Location: FastPathTunnel]) {
    guard paths != written else { return }
    written = paths
    table.setPaths(paths)
  }
}
