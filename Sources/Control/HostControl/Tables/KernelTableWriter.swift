// SPDX-License-Identifier: Apache-2.0

internal import ControlEvents
internal import ControlTypes
internal import Forwarding
internal import Inet
internal import Routing
internal import Wire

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
