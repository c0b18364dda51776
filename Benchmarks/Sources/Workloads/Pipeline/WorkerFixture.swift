// SPDX-License-Identifier: Apache-2.0

import Dataplane
import Forwarding
import Inet
import Routing
import SimulatedPorts
import Tables
import XDP

/// Forwarding tables that several `WorkerFixture` instances can share.
package struct PipelineTables: Sendable {
  let snapshots: SnapshotMemory
  let control: BenchmarkControlPlane
}

/// A worker's environment: two in-memory ports, frame memory and a MAC table.
///
/// It simulates the kernel: `fill()` delivers frames and `drain()` completes transmissions. Neither
/// is timed.
package final class WorkerFixture {
  package struct Options: Equatable {
    package var way: PipelinePath
    package var size: Int
    package var entries: Int

    package init(way: PipelinePath, size: Int, entries: Int) {
      self.way = way
      self.size = size
      self.entries = entries
    }
  }

  /// Frames per burst: eight batches, which fill a ring.
  static let burst = 8 * Batch.capacity
  /// Fewer chunks than a default worker has, to speed up setup.
  package static let chunkCount = 4096

  package let options: Options
  let channels: WorkerResources
  let snapshots: SnapshotMemory
  let input: MemoryPort
  let output: MemoryPort
  package let control: BenchmarkControlPlane
  private var traffic: PipelineTraffic
  private(set) var arrivedCount = 0
  private(set) var leftCount = 0

  /// `shared`, if given, must come from a switch with the same options.
  package init(_ options: Options, sharing shared: PipelineTables? = nil) throws {
    self.options = options
    channels = try WorkerResources(frameCount: WorkerFixture.chunkCount)
    // A full page holds 256 entries. Leave space for two sparse tables.
    let stationCount = options.entries + PipelineTopology.nearCount
    snapshots =
      try shared?.snapshots
      ?? SnapshotMemory(pageCount: 1024 + options.entries / 16, entryCountMax: stationCount)
    var limits = ForwardingModel.Options()
    limits.stationCountMax = stationCount
    control =
      try shared?.control
      ?? BenchmarkControlPlane(try ForwardingModel(memory: snapshots, seed: 1, options: limits))
    traffic = PipelineTraffic(
      options.way, size: options.size, farCount: options.entries, seed: 1)
    let isInbound = options.way == .decapsulate
    let outward: PortKind = options.way == .encapsulate ? .underlay : .station
    input = try MemoryPort(
      port: PortIndex(isInbound ? 1 : 0), kind: isInbound ? .underlay : .station, slot: 0,
      ringCapacity: UInt32(WorkerFixture.burst), frames: channels.frames)
    output = try MemoryPort(
      port: PortIndex(isInbound ? 0 : 1), kind: outward, slot: 1,
      ringCapacity: UInt32(WorkerFixture.burst), frames: channels.frames)
    if shared == nil { try control.withModel { try WorkerFixture.populate(&$0, options) } }
    for port in [input, output] {
      let fillTarget = port === input ? WorkerFixture.burst : 8
      channels.ports.fill(
        port.slot,
        with: port.queue(
          frameLengthMax: UMEM.frameLengthMax, fillTarget: UInt32(fillTarget), counters: channels))
    }
  }

  package var tables: PipelineTables { PipelineTables(snapshots: snapshots, control: control) }

  /// Puts a burst of frames on the RX ring. Throws if it does not fit, which indicates a bug.
  package func fill() throws {
    for _ in 0..<WorkerFixture.burst {
      traffic.advance()
      guard input.arrive(traffic.bytes.span) else {
        throw ScenarioError(.failed, "the memory port has no free chunk; this is a bug")
      }
      arrivedCount += 1
    }
  }

  /// Empties the TX rings.
  func drain() {
    leftCount += output.transmit()
    leftCount += input.transmit()
  }

  /// Returns the median burst's nanoseconds per frame. Bursts are much shorter than a time slice,
  /// so the median excludes preemption.
  static func perFrame(_ bursts: inout [UInt64]) -> Double {
    bursts.sort()
    return bursts.isEmpty ? 0 : Double(bursts[bursts.count / 2]) / Double(burst)
  }

  private static func populate(
    _ model: inout ForwardingModel, _ options: Options
  ) throws {
    let near = PortIndex(0)
    model.addPort(near, receivesFloods: true)
    model.addPort(PortIndex(1), receivesFloods: options.way == .local)
    if options.way != .local {
      for number in 0..<PipelineTopology.endpointCount { try addEndpoint(number, to: &model) }
    }
    for number in 0..<PipelineTopology.nearCount {
      model.learn(
        MACLearnEvent(mac: PipelineTopology.nearMAC(number).bits, location: Location(near)),
        nowSeconds: 0)
    }
    for number in 0..<options.entries {
      let location =
        options.way == .local
        ? Location(PortIndex(1))
        : Location(EndpointIndex(UInt16(number % PipelineTopology.endpointCount)))
      model.learn(
        MACLearnEvent(mac: PipelineTopology.farMAC(number).bits, location: location), nowSeconds: 0)
      // With no readers yet, each commit frees the previous snapshot's pages.
      if number % 1024 == 1023 { _ = model.commit() }
    }
    let wanted = UInt64(options.entries + PipelineTopology.nearCount)
    guard model.commit(), model.counts.learned == wanted else {
      throw ScenarioError(
        .failed, "the table took \(model.counts.learned) of \(wanted) entries; it is full")
    }
  }

  private static func addEndpoint(_ number: Int, to model: inout ForwardingModel) throws {
    guard
      let index = model.addEndpoint(
        address: UnderlayAddress(PipelineTopology.endpointAddress(number)),
        network: PipelineTopology.network,
        underlayPort: PortIndex(1))
    else { throw ScenarioError(.failed, "the table took \(number) endpoints; it is full") }
    model.setEndpoint(
      index,
      reached: TunnelEndpointPath(
        sourceMAC: PipelineTopology.ownMAC, destinationMAC: PipelineTopology.endpointMAC(number),
        source: UnderlayAddress(PipelineTopology.ownAddress),
        destination: UnderlayAddress(PipelineTopology.endpointAddress(number)),
        destinationPort: PipelineTopology.vxlanPort, network: PipelineTopology.network,
        innerLengthMax: UMEM.frameLengthMax))
  }
}
