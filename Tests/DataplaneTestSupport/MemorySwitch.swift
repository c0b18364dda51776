// SPDX-License-Identifier: Apache-2.0

package import Dataplane
package import Forwarding
package import Inet
package import Routing
package import Sealing
package import SimulatedPorts
package import Tables
import Telemetry
import TestSupport

/// A worker and its forwarding model, with in-memory access ports 0, 1, … and one underlay port.
package final class MemorySwitch {
  package struct Options {
    /// Ports of containers, numbered from 0.
    package var stationPortCount = 3
    /// Endpoints that the switch knows, numbered from 0.
    package var endpointCount = 2
    package var frameCount = 1024
    package var ringCapacity: UInt32 = 256
    /// Chunks wanted on each fill ring.
    package var fillTarget: UInt32 = 128
    /// The longest frame that station ports carry; the underlay's is longer by the outer headers.
    package var frameLengthMax = 1514
    /// Whether the next hops to the endpoints are known.
    package var areEndpointsResolved = true
    /// Handoff rings to a second worker that never runs; the switch's worker has index 0.
    package var handOver: HandoffMemory?

    /// Whether the underlay addresses of endpoints and peers are mapped to IPv6.
    package var isOverIPv6 = false

    package init() {}

    /// Returns the underlay address, mapped to IPv6 if `isOverIPv6` is set.
    package func underlay(_ address: IPv4Address) -> UnderlayAddress {
      isOverIPv6 ? UnderlayAddress(standingFor: address) : UnderlayAddress(address)
    }
  }

  package static let underlay = PortIndex(9)
  /// The VNI used with endpoints.
  package static let network: UInt32 = 7
  package static let ownMAC = MACAddress(bits: 0x02_00_00_00_AA_00)
  package static let ownAddress = IPv4Address(bits: 0xC000_02FE)

  package let options: Options
  package let channels: WorkerResources
  /// Runs only when a test calls `runIteration`.
  package var worker: Worker
  package var model: ForwardingModel
  /// Ports being served, by number.
  package private(set) var ports: [PortIndex: MemoryPort] = [:]
  package let keys = FrameKeys()
  /// Control frames received from neighbours.
  package var controlFrames: ConsumerRing<ControlFrame>
  /// Frames that the worker is to send to neighbours.
  package var controlRequests: ProducerRing<ControlFrameRequest>
  package let snapshots: SnapshotMemory
  private var commands: ProducerRing<WorkerCommand>
  private var learnEvents: ConsumerRing<MACLearnEvent>

  /// Creates the switch and starts all ports.
  package init(_ options: Options = Options()) throws {
    self.options = options
    snapshots = try SnapshotMemory(pageCount: 512, entryCountMax: 4096)
    model = try ForwardingModel(memory: snapshots, seed: 1, options: .init())
    channels = try WorkerResources(frameCount: options.frameCount)
    worker = channels.makeWorker(
      snapshot: snapshots, index: 0, learnEventFD: -1, keys: keys, handOver: options.handOver,
      wakeEvents: [-1, -1])
    commands = channels.commandEnd()
    learnEvents = channels.learnConsumer()
    controlFrames = channels.controlFrameEnd()
    controlRequests = channels.controlRequestProducer()
    for number in 0..<options.stationPortCount {
      model.addPort(PortIndex(UInt16(number)), receivesFloods: true)
      try start(PortIndex(UInt16(number)), kind: .station)
    }
    model.addPort(MemorySwitch.underlay, receivesFloods: false)
    try start(MemorySwitch.underlay, kind: .underlay)
    for number in 0..<options.endpointCount { try addEndpoint(number) }
    _ = model.commit()
    worker.runIteration(times: 2)
  }

  // MARK: Ports

  /// Opens a port and starts its queue on the worker.
  package func start(
    _ port: PortIndex, kind: PortKind, frameLengthMax: Int? = nil, role: VLANRole = .outside
  ) throws {
    let slot = port.number
    let memory = try MemoryPort(
      port: port, kind: kind, slot: slot, ringCapacity: options.ringCapacity,
      frames: channels.frames)
    let outerLength: Int = options.isOverIPv6 ? 70 : 50
    let length = options.frameLengthMax + (kind == .underlay ? outerLength : 0)
    let queue = memory.queue(
      frameLengthMax: frameLengthMax ?? length, fillTarget: options.fillTarget, counters: channels,
      role: role)
    channels.ports.fill(slot, with: queue)
    ports[port] = memory
    command(WorkerCommand(.startQueue, slot: slot))
  }

  /// Stops a port, discards its queued frames and reclaims their chunks.
  package func stop(_ port: PortIndex) throws {
    let removed = ports.removeValue(forKey: port)
    let memory = try present(removed)
    command(WorkerCommand(.stopQueue, slot: memory.slot))
    channels.ports.empty(memory.slot)
    command(WorkerCommand(.reclaimQueue, slot: memory.slot))
  }

  /// Configures fault injection on a port.
  package func setFaults(_ settings: FaultInjectionRates, _ port: PortIndex) {
    channels.ports.setFaults(settings, slot: port.number)
    command(WorkerCommand(.setFaults, slot: port.number))
  }

  /// Sends a command and runs one iteration to execute it.
  package func command(_ command: WorkerCommand) {
    precondition(commands.append(command), "the command ring has room")
    commands.publish()
    worker.runIteration(times: 1)
  }

  // MARK: Endpoints and stations

  /// Sets the neighbours, mapping each peer number to whether its frames must be encrypted.
  package func setNeighbours(_ sealed: [Int: Bool]) {
    setSources(sealed.mapValues { $0 ? .encrypted : .unencrypted })
  }

  package func setSources(_ sources: [Int: NeighbourSource]) {
    let all = sources.map { (options.underlay(peerAddress($0.key)), $0.value) }
    model.setNeighbours(Dictionary(uniqueKeysWithValues: all))
  }

  private func addEndpoint(_ number: Int) throws {
    let added = model.addEndpoint(
      address: options.underlay(endpointAddress(number)),
      network: VirtualNetwork(bits: MemorySwitch.network),
      underlayPort: MemorySwitch.underlay)
    let index = try present(added)
    guard options.areEndpointsResolved else { return }
    let path = TunnelEndpointPath(
      sourceMAC: MemorySwitch.ownMAC, destinationMAC: hopMAC(number),
      source: options.underlay(MemorySwitch.ownAddress),
      destination: options.underlay(endpointAddress(number)),
      destinationPort: 4789, network: VirtualNetwork(bits: MemorySwitch.network),
      innerLengthMax: options.frameLengthMax)
    model.setEndpoint(index, reached: path)
  }

  /// Adds a MAC table entry and publishes it.
  package func learn(_ station: Int, at location: Location) {
    model.learn(MACLearnEvent(mac: stationMAC(station).bits, location: location), nowSeconds: 0)
    _ = model.commit()
  }

  /// Returns the MAC learning events since the last call.
  package func takeLearnEvents() -> [MACLearnEvent] {
    var taken: [MACLearnEvent] = []
    while let learnEvent = learnEvents.next() { taken.append(learnEvent) }
    learnEvents.release()
    return taken
  }

  // MARK: Frames

  /// Injects a frame and runs one iteration. Returns the sent frames by port, omitting idle ports.
  @discardableResult
  package func pass(_ bytes: [UInt8], into port: PortIndex) throws -> [PortIndex: [[UInt8]]] {
    guard try present(ports[port]).arrive(bytes) else { throw MemorySwitchError.portIsFull }
    _ = worker.runIteration()
    return drain()
  }

  /// Drains all TX rings and returns the frames by port.
  package func drain() -> [PortIndex: [[UInt8]]] {
    ports.mapValues { $0.takeSent() }.filter { !$0.value.isEmpty }
  }

  /// Drains all TX rings and returns the number of frames.
  package func discard() -> Int {
    ports.values.reduce(0) { $0 + $1.transmit() }
  }

  /// The worker's frame counters; valid between iterations.
  package var account: FrameAccounting {
    get throws { FrameAccounting(values: try present(channels.counters.values())) }
  }

  /// The number of free, queued and held chunks. Less than the total indicates a leak.
  package var knownChunkCount: Int {
    let held = Int(channels.counters.value(at: WorkerCounter.held.rawValue))
    return worker.framesFree + held + ports.values.reduce(0) { $0 + $1.chunkCount }
  }
}

extension Worker {
  package mutating func runIteration(times: Int) {
    for _ in 0..<times { _ = runIteration() }
  }
}

/// The underlay address of a test's endpoint.
package func endpointAddress(_ number: Int) -> IPv4Address {
  IPv4Address(bits: 0xC000_0200 + UInt32(number))
}

/// The next hop to a test's endpoint.
package func hopMAC(_ number: Int) -> MACAddress {
  MACAddress(bits: 0x02_00_00_00_BB_00 + UInt64(number))
}

/// The address of a test's station.
package func stationMAC(_ number: Int) -> MACAddress {
  MACAddress(bits: 0x02_00_00_00_00_00 + UInt64(number))
}

package func port(_ number: Int) -> PortIndex { PortIndex(UInt16(number)) }

package func behind(port number: Int) -> Location { Location(port(number)) }

package func behind(endpoint number: Int) -> Location { Location(EndpointIndex(UInt16(number))) }

/// A UDP frame from one test station to another.
package func frame(from source: Int, to destination: Int, payloadLength: Int = 20) -> [UInt8] {
  FrameBuilder(sourceMAC: stationMAC(source), destinationMAC: stationMAC(destination))
    .udp(
      sourcePort: 1000, destinationPort: 2000,
      payload: (0..<payloadLength).map { UInt8(truncatingIfNeeded: $0) })
}

/// Builds a non-IP frame, which cannot be fragmented or trigger an ICMP error.
package func opaqueFrame(from source: Int, to destination: Int, length: Int) -> [UInt8] {
  FrameBuilder(sourceMAC: stationMAC(source), destinationMAC: stationMAC(destination))
    .ethernet(type: 0x88B5, payload: (0..<length - 14).map { UInt8(truncatingIfNeeded: $0) })
}

/// Builds the VXLAN packet that an endpoint would send to the switch.
package func outer(
  from endpoint: Int, _ inner: [UInt8], network: UInt32 = MemorySwitch.network
) -> [UInt8] {
  FrameBuilder(
    sourceMAC: hopMAC(endpoint), destinationMAC: MemorySwitch.ownMAC,
    source: endpointAddress(endpoint), destination: MemorySwitch.ownAddress
  ).vxlan(network: network, inner: inner)
}

/// Builds the VXLAN packet that the switch is expected to send to an endpoint.
package func outer(to endpoint: Int, _ inner: [UInt8], sourcePort: UInt16) -> [UInt8] {
  FrameBuilder(
    sourceMAC: MemorySwitch.ownMAC, destinationMAC: hopMAC(endpoint),
    source: MemorySwitch.ownAddress, destination: endpointAddress(endpoint)
  ).vxlan(network: MemorySwitch.network, inner: inner, sourcePort: sourcePort)
}

package enum MemorySwitchError: Error {
  /// A port, an endpoint or a counter is missing.
  case missing
  /// The fill ring is empty or the RX ring full.
  case portIsFull
}

private func present<Value>(_ value: Value?) throws -> Value {
  guard let value else { throw MemorySwitchError.missing }
  return value
}
