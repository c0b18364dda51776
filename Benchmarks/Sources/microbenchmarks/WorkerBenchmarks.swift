// SPDX-License-Identifier: Apache-2.0

internal import Dataplane
internal import Forwarding
internal import Sealing
internal import SimulatedPorts
internal import Tables
internal import Telemetry

/// Benchmarks of complete worker iterations (RX ring to TX ring, on in-memory ports) and of frame
/// allocation.
enum WorkerBenchmarks {
  static var all: [Benchmark] {
    Parameter.batches.flatMap { frames in
      [
        breath("encapsulate", Breath.Options(frames: frames)),
        breath("decapsulate", Breath.Options(frames: frames, from: endpoint, to: firstPort)),
        breath("switch", Breath.Options(frames: frames, from: firstPort, to: secondPort)),
      ]
    } + [
      Benchmark("Dataplane.frameMemory.64-frames", items: 64) { try ChunkTaking() },
      breath("encapsulate", Breath.Options(frames: 64, stations: 16)),
      breath("encapsulate", Breath.Options(frames: 64, stations: 65_536)),
      breath("switch", Breath.Options(frames: 64, stations: 2, to: secondPort)),
      breath(
        "switch-isolated", Breath.Options(frames: 64, stations: 2, to: secondPort, isIsolated: true)
      ),
      tracked("unfiltered", .none), tracked("filtered", .known), tracked("opened", .new),
      tracked("translated", .translated),
      flood(length: 64), flood(length: 1350),
      sealed(length: 64), sealed(length: 1350),
      Benchmark("Dataplane.breathe.idle", items: 1) { try Breath(Breath.Options(frames: 0)) },
    ] + [1, 2, 8, 32].flatMap(scaling)
  }

  /// One worker among `workers`. `Benchmarks/check` compares the counts for 32 and 2 workers.
  private static func scaling(workers: Int) -> [Benchmark] {
    var kinds: [(name: String, options: Breath.Options)] = [
      ("idle", Breath.Options(frames: 0, workers: workers)),
      ("frame", Breath.Options(frames: 1, workers: workers)),
      ("batch", Breath.Options(frames: 64, workers: workers)),
    ]
    if workers > 1 {
      kinds.append(("handoff", Breath.Options(frames: 1, workers: workers, handsOff: true)))
    }
    return kinds.map { name, options in
      Benchmark("Dataplane.workers.\(name).\(workers)-workers", items: max(options.frames, 1)) {
        try Breath(options)
      }
    }
  }

  private static let firstPort = Location(Fabric.firstPort)
  private static let secondPort = Location(Fabric.secondPort)
  private static let endpoint = Fabric.endpoint

  private static func breath(_ kind: String, _ options: Breath.Options) -> Benchmark {
    let name = "\(kind).\(options.frames)-frames.\(options.stations)-stations"
    return Benchmark("Dataplane.breathe.\(name)", items: options.frames) { try Breath(options) }
  }

  /// Local switching, with each frame belonging to a different connection.
  private static func tracked(_ kind: String, _ tracking: Connections.Tracking) -> Benchmark {
    Benchmark("Dataplane.connections.\(kind).1000-rules", items: 64) {
      try Breath(Breath.Options(frames: 64, stations: 2, to: secondPort, tracking: tracking))
    }
  }

  /// Forwarding from an access port to the remote endpoint, encrypted with ESP.
  private static func sealed(length: Int) -> Benchmark {
    Benchmark("Dataplane.breathe.encapsulate-sealed.64-frames.\(length)-bytes", items: 64) {
      try Breath(Breath.Options(frames: 64, length: length, isEncrypted: true))
    }
  }

  /// Flooding from one access port to the other and to the remote endpoint.
  private static func flood(length: Int) -> Benchmark {
    Benchmark("Dataplane.breathe.flood.16-frames.\(length)-bytes", items: 16) {
      try Breath(Breath.Options(frames: 16, length: length, receiversPerFrame: 2))
    }
  }
}

/// One iteration of a worker with frames queued on one port.
private struct Breath: ~Copyable, Workload {
  struct Options {
    var frames: Int
    var length = 64
    var stations = 1024
    var from = Location(Fabric.firstPort)
    var to = Fabric.endpoint
    /// 1 for known unicast; otherwise the number of copies of each flooded frame.
    var receiversPerFrame: UInt64 = 1
    var isEncrypted = false
    /// Whether both access ports are isolated, each with one MAC address.
    var isIsolated: Bool = false
    /// The conntrack workload, or nil to send the same frames in every run.
    var tracking: Connections.Tracking?
    var workers: Int = 1
    /// Whether the last worker has the underlay's only queue. Its iteration is measured too.
    var handsOff: Bool = false
  }

  private final class Carrier {
    var worker: Worker

    init(_ worker: consuming Worker) { self.worker = worker }
  }

  private let fabric: Fabric
  private let channels: WorkerResources
  private let ports: [MemoryPort]
  private let entrance: MemoryPort
  private var worker: Worker
  /// The worker that sends, if frames are handed off.
  private let carrier: Carrier?
  private let carrierEnds: WorkerResources
  private var arriving: [[UInt8]]
  private var connections: Connections?
  private let receiversPerFrame: UInt64
  private var drawnCount = 0

  init(_ options: Options) throws {
    let keys = FrameKeys()
    var fabric = try Fabric(
      stations: options.stations, senders: options.from, receivers: options.to,
      sealsWith: options.isEncrypted ? keys : nil)
    if options.isIsolated { try fabric.isolate() }
    if let tracking = options.tracking { connections = try Connections(tracking, &fabric) }
    let channels = try WorkerResources(frameCount: 2048)
    let carrierEnds = options.handsOff ? try WorkerResources(frameCount: 2048) : channels
    let handoff = options.workers > 1 ? try HandoffMemory(workerCount: options.workers) : nil
    let events = [CInt](repeating: -1, count: options.workers)
    ports = try Self.openPorts(at: channels, underlayAt: carrierEnds, carrier: options.workers - 1)
    carrier =
      options.handsOff
      ? Carrier(
        carrierEnds.makeWorker(
          snapshot: fabric.memory, index: options.workers - 1, learnEventFD: -1, handOver: handoff,
          wakeEvents: events)) : nil
    self.carrierEnds = carrierEnds
    let isOuter = options.from.isEndpoint
    entrance = ports[Int(isOuter ? Fabric.underlay.number : options.from.port.number)]
    arriving = (0..<options.frames).map { index in
      options.receiversPerFrame == 1
        ? fabric.frame(index, length: options.length, isOuter: isOuter)
        : fabric.broadcast(index, length: options.length)
    }
    receiversPerFrame = options.receiversPerFrame
    worker = channels.makeWorker(
      snapshot: fabric.memory, index: 0, learnEventFD: -1, keys: keys, handOver: handoff,
      wakeEvents: events)
    self.fabric = fabric
    self.channels = channels
    _ = worker.runIteration()
    openConnections()
  }

  @inline(never)
  private mutating func openConnections() {
    for _ in 0..<openingCount {
      prepare()
      run()
    }
  }

  /// Creates the ports, and queues the commands that start them. Not inlined, because Swift 6.3's
  /// optimiser crashes on these loops in the initialiser.
  @inline(never)
  private static func openPorts(
    at channels: WorkerResources, underlayAt carrierEnds: WorkerResources, carrier: Int
  ) throws -> [MemoryPort] {
    var commands = channels.commandEnd()
    var ports: [MemoryPort] = []
    for index in [Fabric.firstPort, Fabric.secondPort] {
      ports.append(try openPort(index, .station, at: channels, &commands))
    }
    if carrierEnds === channels {
      ports.append(try openPort(Fabric.underlay, .underlay, at: channels, &commands))
    } else {
      var carrierCommands = carrierEnds.commandEnd()
      ports.append(try openPort(Fabric.underlay, .underlay, at: carrierEnds, &carrierCommands))
      _ = commands.append(
        WorkerCommand(.startHandingOver, slot: UInt16(carrier), port: Fabric.underlay))
      commands.publish()
    }
    return ports
  }

  @inline(never)
  private static func openPort(
    _ index: PortIndex, _ kind: PortKind, at channels: WorkerResources,
    _ commands: inout ProducerRing<WorkerCommand>
  ) throws -> MemoryPort {
    let port = try MemoryPort(
      port: index, kind: kind, slot: index.number, ringCapacity: 256, frames: channels.frames)
    channels.ports.fill(
      index.number, with: port.queue(frameLengthMax: 1600, fillTarget: 128, counters: channels))
    _ = commands.append(WorkerCommand(.startQueue, slot: index.number))
    commands.publish()
    return port
  }

  /// The number of iterations needed to open all connections.
  private var openingCount: Int { connections == nil ? 0 : Connections.count / 64 }

  mutating func prepare() {
    for port in ports { port.transmit() }
    connections?.address(&arriving)
    for frame in arriving { _ = entrance.arrive(frame.span) }
  }

  mutating func run() {
    drawnCount = worker.runIteration()
    _ = carrier?.worker.runIteration()
  }

  var isAsExpected: Bool {
    let received = channels.counters.value(at: WorkerCounter.received.rawValue)
    let sent = carrierEnds.counters.value(at: WorkerCounter.sent.rawValue)
    let learnEvents = channels.counters.value(at: WorkerCounter.learnEvents.rawValue)
    return drawnCount == arriving.count
      && received == UInt64(arriving.count * (Meter.warmUpCount + openingCount))
      && sent == received * receiversPerFrame && learnEvents == 0
  }
}

/// Allocates and frees frame chunks.
private struct ChunkTaking: ~Copyable, Workload {
  private var memory: FrameMemory
  private var chunks = [64 of UInt32](repeating: 0)
  private var takenCount = 0

  init() throws {
    memory = FrameMemory(memory: try MappedMemory(length: 256 * 4096, name: "weft-benchmark"))
  }

  mutating func prepare() { takenCount = 0 }

  mutating func run() {
    for index in 0..<64 {
      guard let chunk = memory.take() else { return }
      chunks[index] = chunk
      takenCount &+= 1
    }
    for index in 0..<64 { memory.give(chunks[index]) }
  }

  var isAsExpected: Bool { takenCount == 64 && memory.freeCount == 256 }
}
