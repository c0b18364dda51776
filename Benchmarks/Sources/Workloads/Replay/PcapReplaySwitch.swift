// SPDX-License-Identifier: Apache-2.0

import Dataplane
package import Forwarding
package import Inet
import Routing
import SimulatedPorts
import Tables
import Telemetry
import Wire
import XDP

/// A single worker with pcap-backed ports and MAC learning.
package final class PcapReplaySwitch {
  /// A remote VXLAN endpoint.
  package struct Endpoint {
    package let address: IPv4Address
    package let network: VirtualNetwork

    package init(address: IPv4Address, network: VirtualNetwork) {
      self.address = address
      self.network = network
    }
  }

  package struct Options {
    package var underlay: ReplayFiles?
    var stations: [ReplayFiles]
    var endpoints: [Endpoint]
    package var address = IPv4Address(bits: 0xC000_0201)
    var faults: FaultInjectionRates?

    package init(
      underlay: ReplayFiles? = nil, stations: [ReplayFiles], endpoints: [Endpoint] = [],
      faults: FaultInjectionRates? = nil
    ) {
      self.underlay = underlay
      self.stations = stations
      self.endpoints = endpoints
      self.faults = faults
    }
  }

  package static let stationPortCountMax = 256
  static let underlayPort = PortIndex(UInt16(stationPortCountMax))
  /// The local underlay MAC address.
  static let ownMAC = MACAddress(bits: 0x02_00_00_00_00_01)
  /// The next hop to every endpoint.
  static let hopMAC = MACAddress(bits: 0x02_00_00_00_00_02)

  let ports: [PcapPort]
  private let channels: WorkerResources
  private var worker: Worker
  private var model: ForwardingModel
  private var learnEvents: ConsumerRing<MACLearnEvent>
  private let snapshots: SnapshotMemory

  package init(_ options: Options) throws {
    let frameCount = 4096 + options.stations.count * 64
    snapshots = try SnapshotMemory(pageCount: 65_536, entryCountMax: 131_072)
    var limits = ForwardingModel.Options()
    limits.stationCountMax = 131_072
    var model = try ForwardingModel(memory: snapshots, seed: 1, options: limits)
    let channels = try WorkerResources(frameCount: frameCount)
    self.channels = channels
    let worker = channels.makeWorker(snapshot: snapshots, index: 0, learnEventFD: -1)
    learnEvents = channels.learnConsumer()
    ports = try PcapReplaySwitch.files(options).map { try PcapPort($0, frames: channels.frames) }
    for port in ports {
      model.addPort(port.options.port, receivesFloods: port.options.kind == .station)
    }
    for endpoint in options.endpoints {
      try PcapReplaySwitch.add(endpoint, from: options.address, to: &model)
    }
    guard model.commit() else { throw ReplayError.tablesFull }
    self.model = model
    self.worker = worker
    try start(options.faults)
  }

  private static func files(_ options: Options) -> [PcapPort.Options] {
    let stations = options.stations.enumerated().map { number, files in
      PcapPort.Options(
        port: PortIndex(UInt16(number)), kind: .station, input: files.input, output: files.output)
    }
    let underlay = options.underlay.map { files in
      PcapPort.Options(
        port: underlayPort, kind: .underlay, input: files.input, output: files.output)
    }
    return stations + (underlay.map { [$0] } ?? [])
  }

  private static func add(
    _ endpoint: Endpoint, from address: IPv4Address, to model: inout ForwardingModel
  ) throws {
    guard
      let index = model.addEndpoint(
        address: UnderlayAddress(endpoint.address), network: endpoint.network,
        underlayPort: underlayPort)
    else { throw ReplayError.endpointTwice(endpoint) }
    model.setEndpoint(
      index,
      reached: TunnelEndpointPath(
        sourceMAC: ownMAC, destinationMAC: hopMAC, source: UnderlayAddress(address),
        destination: UnderlayAddress(endpoint.address), destinationPort: 4789,
        network: endpoint.network,
        innerLengthMax: UMEM.frameLengthMax - VXLANTemplate.length))
  }

  private func start(_ faults: FaultInjectionRates?) throws {
    var commands = channels.commandEnd()
    for port in ports {
      let slot = port.options.port.number
      channels.ports.fill(slot, with: port.queue(counters: channels))
      var wanted = [WorkerCommand(.startQueue, slot: slot)]
      if let faults {
        channels.ports.setFaults(faults.derived(for: port.options.port, queue: 0), slot: slot)
        wanted.append(WorkerCommand(.setFaults, slot: slot))
      }
      for command in wanted {
        guard commands.append(command) else { throw ReplayError.stuck }
      }
      commands.publish()
      try runIteration(at: 0)
    }
  }

  /// Replays all input files and flushes the output.
  package func run() throws -> PcapReplayCounters {
    var last: UInt64 = 0
    while let port = nextPort, let record = port.upcoming {
      last = record.nanoseconds
      var attempts = 0
      while try !port.deliver() {
        attempts += 1
        guard attempts < 1000 else { throw ReplayError.stuck }
        try runIteration(at: last)
      }
      try runIteration(at: last)
    }
    // Fault injection releases held frames after a few hundred idle iterations.
    for _ in 0..<10_000 where try runIteration(at: last) > 0 {}
    for port in ports { try port.finish() }
    guard let values = channels.counters.values() else { throw ReplayError.stuck }
    return PcapReplayCounters(account: FrameAccounting(values: values), ports: ports)
  }

  /// The port with the earliest pending frame. Ties go to the first port.
  private var nextPort: PcapPort? {
    var oldest: PcapPort?
    for port in ports {
      guard let record = port.upcoming else { continue }
      if let best = oldest?.upcoming, best.nanoseconds <= record.nanoseconds { continue }
      oldest = port
    }
    return oldest
  }

  @discardableResult
  private func runIteration(at nanoseconds: UInt64) throws -> Int {
    let drawn = worker.runIteration()
    for port in ports { try port.collect(at: nanoseconds) }
    var hasLearned = false
    while let learnEvent = learnEvents.next() {
      model.learn(learnEvent, nowSeconds: nanoseconds / 1_000_000_000)
      hasLearned = true
    }
    learnEvents.release()
    if hasLearned, !model.commit() { throw ReplayError.tablesFull }
    return drawn
  }
}

enum ReplayError: Error, CustomStringConvertible {
  /// More addresses than the tables hold.
  case tablesFull
  /// Two endpoints with the same address and network.
  case endpointTwice(PcapReplaySwitch.Endpoint)
  /// The worker takes no more frames.
  case stuck

  var description: String {
    switch self {
    case .tablesFull: "the files hold more stations than the tables do; split them"
    case .endpointTwice(let endpoint):
      "--vtep \(endpoint.address):\(endpoint.network) is there twice, or there are too many"
    case .stuck: "the worker takes no more frames; this is a bug in pktbench"
    }
  }
}

/// A port's capture files: `IN.pcap`, `IN.pcap,OUT.pcap` or `,OUT.pcap`.
package struct ReplayFiles: Equatable, Sendable {
  /// The file of frames to receive on the port, if any.
  package let input: String?
  /// The file for transmitted frames, or nil to only count them.
  package let output: String?

  package init?(argument: String) {
    let names = argument.split(separator: ",", omittingEmptySubsequences: false).map(String.init)
    guard names.count <= 2 else { return nil }
    input = names[0].isEmpty ? nil : names[0]
    output = names.count < 2 || names[1].isEmpty ? nil : names[1]
    if input == nil && output == nil { return nil }
  }
}
