// SPDX-License-Identifier: Apache-2.0

import Dataplane
import Forwarding
import Foundation
import HostNetwork
import Inet
import Routing
import Sealing
import Synchronization
import Workloads
import XDP

/// An in-process Weft data plane with one worker. Its forwarding tables are filled statically,
/// without a control plane.
final class InProcessWeftHost: Sendable {
  struct Options: Sendable {
    let netns: LabNamespace
    /// The host's end of a container's veth.
    let near: Link
    /// The host's end of the wire, or of another container's veth.
    let far: Link
    /// Nil for local switching.
    let tunnel: Tunnel?
    /// The MAC addresses behind each port.
    let nearStations: [MACAddress]
    let farStations: [MACAddress]
    /// The worker's core.
    let core: Int
    let idle: IdleMode
    var transport = WeftTransport()
  }

  static let nearPort = PortIndex(0)
  static let farPort = PortIndex(1)
  /// The kernel's UDP sockets.
  static let socketPort = PortIndex(2)

  let options: Options
  private let memory: SnapshotMemory
  private let running = Mutex<Engine?>(nil)

  /// Fills the tables; nothing runs before `start`.
  init(_ options: Options) throws {
    self.options = options
    memory = try SnapshotMemory(pageCount: 1024, entryCountMax: 4096)
    var model = try ForwardingModel(memory: memory, seed: 1, options: .init())
    // A peer link may need keys, which require a running engine, so `start` fills its tables.
    if options.transport.link == nil { try fill(&model) { _ in nil } }
  }

  /// Adds the ports, tunnel and MAC addresses, and publishes a snapshot. `begin` installs the keys.
  private func fill(
    _ model: inout ForwardingModel,
    begin: (WeftTransport.PeerLink) throws -> InProcessWeftHost.KeySlots?
  ) throws {
    model.addPort(InProcessWeftHost.nearPort, receivesFloods: true)
    model.addPort(InProcessWeftHost.farPort, receivesFloods: options.tunnel == nil)
    model.addPort(InProcessWeftHost.socketPort, receivesFloods: false)
    let near = Location(InProcessWeftHost.nearPort)
    let far: Location
    if let tunnel = options.tunnel, let link = options.transport.link {
      far = Location(peer: try addPeer(over: link, tunnel, keys: begin(link), to: &model))
    } else if let tunnel = options.tunnel {
      far = Location(try addEndpoint(tunnel, to: &model))
    } else {
      far = Location(InProcessWeftHost.farPort)
    }
    for (stations, location) in [(options.nearStations, near), (options.farStations, far)] {
      for station in stations {
        model.learn(MACLearnEvent(mac: station.bits, location: location), nowSeconds: 0)
      }
    }
    guard model.commit() else {
      throw ScenarioError(.unavailable, "the forwarding tables have no room for the stations")
    }
  }

  private func addEndpoint(
    _ tunnel: Tunnel, to model: inout ForwardingModel
  ) throws -> EndpointIndex {
    let port =
      options.transport.usesSockets ? InProcessWeftHost.socketPort : InProcessWeftHost.farPort
    guard
      let endpoint = model.addEndpoint(
        address: UnderlayAddress(tunnel.remote), network: tunnel.network, underlayPort: port)
    else { throw ScenarioError(.unavailable, "the forwarding tables have no room for an endpoint") }
    model.setEndpoint(
      endpoint,
      reached: TunnelEndpointPath(
        sourceMAC: tunnel.localMAC, destinationMAC: tunnel.remoteMAC,
        source: UnderlayAddress(tunnel.local),
        destination: UnderlayAddress(tunnel.remote), destinationPort: Tunnel.port,
        network: tunnel.network,
        innerLengthMax: tunnel.wireMTU - Tunnel.overhead))
    return endpoint
  }

  /// Starts the worker and opens both ports.
  func start() throws {
    let engine = try Engine(
      options: Engine.Options(cores: [options.core], idle: options.idle, frameCount: 16_384),
      snapshot: memory)
    running.withLock { $0 = engine }
    if options.transport.link != nil {
      var model = try ForwardingModel(memory: memory, seed: 1, options: .init())
      try fill(&model) { link in
        link.keys.flatMap { keys in
          engine.addKey(keys.sealing).flatMap { sealing in
            engine.addKey(keys.opening).map { (sealing, $0) }
          }
        }
      }
    }
    let (near, far) = (
      request(options.near, port: InProcessWeftHost.nearPort, kind: .station),
      request(
        options.far, port: InProcessWeftHost.farPort,
        kind: options.tunnel == nil ? .station : .underlay)
    )
    let sockets = socketRequest
    try options.netns.visit {
      try engine.openPort(near)
      if let sockets { try engine.openSockets(sockets) } else { try engine.openPort(far) }
    }
  }

  /// Closes the ports and stops the worker. The next `start` resets the counters.
  func stop() {
    running.withLock { engine in
      defer { engine = nil }
      return engine
    }?.stop()
  }

  func request(_ link: Link, port: PortIndex, kind: PortKind) -> PortRequest {
    let address = options.tunnel?.local
    return PortRequest(
      port: port, kind: kind, interface: link.name,
      interfaceIndex: UInt32(bitPattern: link.index.rawValue),
      queues: QueueCounts(receive: 1, transmit: 1), frameLengthMax: link.mtu + 14,
      overlayAddresses: kind == .underlay
        ? address.map { [UnderlaySocketAddress($0, port: options.transport.udpPort)] } ?? []
        : [],
      securityAssociations: kind == .underlay ? securityAssociations : [])
  }

  /// Frames dropped by the kernel before our sockets, and by the worker.
  func dropped() throws -> UInt64 {
    let account = FrameAccounting(values: try counters())
    guard account.isBalanced else {
      throw ScenarioError(.failed, "the worker's frames do not add up: \(account)")
    }
    return account.dropped.reduce(0, +) + (try portStatuses().reduce(0) { $0 + $1.missing })
  }

  /// Returns the engine's memory usage and limits.
  func budget() throws -> MemoryBudget { try engine().budget() }

  /// Returns the worker's loop counters.
  func work() throws -> WorkerLoopCounts {
    let values = try counters()
    return WorkerLoopCounts(
      all: values[WorkerCounter.breaths.rawValue],
      idle: values[WorkerCounter.idleBreaths.rawValue],
      busyTicks: values[WorkerCounter.busyTicks.rawValue], ticks: try engine().ticks,
      nanoseconds: Stopwatch.now)
  }

  /// Returns the status of the near and far ports, in that order.
  func portStatuses() throws -> [PortStatus] {
    let engine = try engine()
    let far =
      options.transport.usesSockets ? InProcessWeftHost.socketPort : InProcessWeftHost.farPort
    return [InProcessWeftHost.nearPort, far].compactMap { engine.status(of: $0) }
  }

  /// Returns a consistent snapshot of the worker's counters, waiting if it was preempted mid-batch.
  func counters() throws -> [UInt64] {
    let engine = try engine()
    for _ in 0..<500 {
      if let values = engine.counters(of: 0) { return values }
      Thread.sleep(forTimeInterval: 0.01)
    }
    throw ScenarioError(.unavailable, "the worker's counters cannot be read for 5 s")
  }

  /// Returns the engine, or throws if it is not running.
  func engine() throws(ScenarioError) -> Engine {
    guard let engine = running.withLock({ $0 }) else {
      throw ScenarioError(.failed, "the data plane on \(options.netns.name) is not running")
    }
    return engine
  }
}

extension PortStatus {
  /// Frames that the kernel dropped before the worker, including on an empty fill ring.
  fileprivate var missing: UInt64 {
    kernelDrops.receiveDropped + kernelDrops.receiveRingFull + kernelDrops.missed
  }
}

/// A snapshot of a worker's total and idle loop iterations and its busy time.
struct WorkerLoopCounts: Equatable, Sendable {
  var all: UInt64
  var idle: UInt64
  /// Clock ticks spent in non-idle iterations.
  var busyTicks: UInt64
  /// The time of the snapshot, in worker clock ticks and in nanoseconds.
  var ticks: UInt64
  var nanoseconds: UInt64

  /// Returns the fraction of idle iterations since an earlier snapshot.
  func idleShare(since earlier: WorkerLoopCounts) -> Double {
    let turns = all &- earlier.all
    return turns > 0 ? Double(idle &- earlier.idle) / Double(turns) : 0
  }

  func busySeconds(since earlier: WorkerLoopCounts) -> Double {
    let passed = ticks &- earlier.ticks
    guard passed > 0 else { return 0 }
    let share = Double(busyTicks &- earlier.busyTicks) / Double(passed)
    return share * Double(nanoseconds &- earlier.nanoseconds) / 1e9
  }
}

extension InProcessWeftHost {
  /// The data plane's slots for the encryption and decryption keys.
  typealias KeySlots = (sealing: UInt16, opening: UInt16)

  /// Adds the other host as a peer that is reached over a link.
  func addPeer(
    over link: WeftTransport.PeerLink, _ tunnel: Tunnel, keys: KeySlots?,
    to model: inout ForwardingModel
  ) throws -> EndpointIndex {
    let port =
      options.transport.usesSockets ? InProcessWeftHost.socketPort : InProcessWeftHost.farPort
    guard let peer = model.addPeer(named: link.remote, underlayPort: port),
      let place = model.addLink(to: link.remote, by: link.overlay, underlayPort: port),
      (keys == nil) == (link.keys == nil)
    else { throw ScenarioError(.unavailable, "the forwarding tables have no room for a peer") }
    let path = path(over: link, tunnel, sealing: keys?.sealing)
    let number = link.remote.laboratoryShortID
    model.setMesh(
      shortID: link.own.laboratoryShortID, port: WeftTransport.meshPort,
      sleevePort: WeftTransport.sleevePort, name: link.own)
    model.setLink(
      place, shortID: number, path: path,
      receives: LinkReceiveState(
        isReceiving: true, opening: keys?.opening,
        identifiers: securityAssociations.map(\.identifier)))
    model.setPeer(peer, shortID: number, path: path, broadcast: [])
    model.setMeshFlood([peer])
    if link.overlay == .vxlan {
      model.setNeighbours([UnderlayAddress(tunnel.remote): keys == nil ? .unencrypted : .encrypted])
    }
    return peer
  }

  private func path(
    over link: WeftTransport.PeerLink, _ tunnel: Tunnel, sealing: UInt16?
  ) -> TunnelEndpointPath {
    var path = TunnelEndpointPath(
      sourceMAC: tunnel.localMAC, destinationMAC: tunnel.remoteMAC,
      source: UnderlayAddress(tunnel.local),
      destination: UnderlayAddress(tunnel.remote), destinationPort: options.transport.udpPort,
      network: VirtualNetwork(bits: 0),
      innerLengthMax: tunnel.frameLengthMax(by: link.overlay, isEncrypted: sealing != nil))
    path.sealing = sealing
    guard link.overlay == .sleeve else { return path }
    path.sleeve = TunnelEndpointPath.Sleeve(
      sourcePort: WeftTransport.sleevePort, datagramLengthMax: tunnel.wireMTU - 28,
      fragmentPort: InProcessWeftHost.socketPort, mayFragment: false)
    path.sleeve?.lanes = options.transport.lanes
    return path
  }

  /// The inbound ESP security associations.
  var securityAssociations: Set<InboundSAIdentifier> {
    guard let tunnel = options.tunnel, let link = options.transport.link,
      link.overlay == .vxlan, let keys = link.keys
    else { return [] }
    return [
      InboundSAIdentifier(
        address: UnderlayAddress(tunnel.local), identifier: keys.opening.identifier)
    ]
  }

  /// The request that opens the UDP socket port, if the transport uses sockets.
  var socketRequest: UDPUnderlayPortRequest? {
    guard options.transport.usesSockets, let tunnel = options.tunnel else { return nil }
    return UDPUnderlayPortRequest(
      port: InProcessWeftHost.socketPort, address: UnderlayAddress(tunnel.local),
      udpPorts: [options.transport.udpPort])
  }
}
