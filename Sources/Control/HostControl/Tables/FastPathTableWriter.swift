// SPDX-License-Identifier: Apache-2.0

internal import ControlEvents
internal import ControlTypes
internal import Forwarding
internal import Inet
internal import Routing
internal import Wire

/// Keeps a `FastPathTable` from ever saying what the published snapshot does not.
struct FastPathTableWriter {
  /// The UDP port at which packets of configured endpoints arrive.
  var vxlanPort: UInt16 = 0

  private let table: any FastPathTable
  private var toEndpoints: [Location: FastPathTunnel] = [:]
  private var toPeers: [Location: FastPathTunnel] = [:]
  /// What the table has.
  private var written: [Location: FastPathTunnel] = [:]
  private var arePathsPending: Bool = false
  /// Stations that are out of the table until the snapshot has them.
  private var pending: [MACAddress: Location] = [:]
  private var isolation = IsolationRules()
  private var tracking = ConntrackParameters()

  init(_ table: any FastPathTable) { self.table = table }

  /// These are the configured endpoints.
  mutating func track(_ routes: [EndpointRoute], at indices: [EndpointRoute.Name: EndpointIndex]) {
    toEndpoints = [:]
    arePathsPending = true
    for route in routes {
      guard let index = indices[route.name] else { continue }
      toEndpoints[Location(index)] = FastPathTunnel(
        route.path, arriving: route.name.network, at: vxlanPort)
    }
  }

  /// This is the mesh; what is relayed stays with the engine.
  ///
  /// So do hosts that send frame by frame: workers join those, and so answer far fewer.
  mutating func track(_ meshState: MeshTableState, at indices: [PeerName: EndpointIndex]) {
    toPeers = [:]
    arePathsPending = true
    guard let own = meshState.shortID else { return }
    let owners = Dictionary(grouping: meshState.peers, by: \.shortID)
    for peer in meshState.peers where peer.isNeighbour && !peer.isFrameByFrame {
      guard let index = indices[peer.name], let number = peer.shortID, number != own,
        owners[number]?.count == 1, var path = peer.path,
        meshState.sources[path.destination] == false
      else { continue }
      path.network = VirtualNetwork(from: own, to: number)
      let isAtOtherPort = meshState.otherPorts.contains(path.destinationPort)
      toPeers[Location(peer: index)] = FastPathTunnel(
        path, arriving: VirtualNetwork(from: number, to: own),
        at: isAtOtherPort ? path.destinationPort : meshState.vxlanPort)
      if peer.outlivesDaemon { toPeers[Location(peer: index)]?.peer = peer.name }
    }
  }

  /// These ports are isolated; at once, as what the kernel does not carry is the engine's.
  mutating func track(_ rules: IsolationRules) {
    table.setIsolation(rules, insteadOf: isolation)
    isolation = rules
  }

  /// These are the next snapshot's terms: each connection goes to a worker to be judged anew.
  mutating func track(_ terms: ConntrackParameters) {
    guard terms.version != tracking.version else { return }
    table.setTracking(terms, insteadOf: tracking)
    tracking = terms
  }

  /// Whether the table has a path there.
  func leads(to location: Location) -> Bool { written[location] != nil }

  private var wanted: [Location: FastPathTunnel] { toEndpoints.merging(toPeers) { $1 } }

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

  private mutating func write(_ paths: [Location: FastPathTunnel]) {
    guard paths != written else { return }
    written = paths
    table.setPaths(paths)
  }
}
