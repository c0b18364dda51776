// SPDX-License-Identifier: Apache-2.0

import Dataplane
import DataplaneTestSupport
import Forwarding
import Sealing
import Tables
import Telemetry

/// A real worker of the data plane that breathes when it is told to, with its queues over memory.
final class SimulatedWorker {
  /// A frame that left.
  struct Departure {
    let port: PortIndex
    let bytes: [UInt8]
  }

  private static let chunkCount = 1024

  private let ends: WorkerResources
  private var worker: Worker
  private var commands: ProducerRing<WorkerCommand>
  private var hints: ConsumerRing<MACLearnEvent>
  private var controlFrames: ConsumerRing<ControlFrame>
  private var controlRequests: ProducerRing<ControlFrameRequest>
  /// In the order of their ports; the slot of each is its port's number.
  private var queues: [MemoryPort] = []
  private var departures: [Departure] = []
  private var arrivalCount: UInt64 = 0
  private var departureCount: UInt64 = 0

  /// A worker without ports; `handOver` has the ways to the others, nil if it is alone.
  init(
    index: Int, snapshot: SnapshotMemory, keys: FrameKeys, handOver: HandoffMemory?
  ) throws(MemoryError) {
    ends = try WorkerResources(frameCount: Self.chunkCount)
    worker = ends.makeWorker(
      snapshot: snapshot, index: index, learnEventFD: -1, keys: keys, handOver: handOver,
      wakeEvents: Array(repeating: -1, count: handOver?.workerCount ?? 1))
    commands = ends.commandEnd()
    hints = ends.learnConsumer()
    controlFrames = ends.controlFrameEnd()
    controlRequests = ends.controlRequestProducer()
  }

  // MARK: Ports

  /// Serves a queue of a port from now on.
  func open(_ port: PortIndex, kind: PortKind, frameLengthMax: Int) throws(MemoryError) {
    let memory = try MemoryPort(
      port: port, kind: kind, slot: port.number, ringCapacity: 256, frames: ends.frames)
    for counter in PortCounter.allCases {
      ends.portCounters(slot: port.number).set(0, at: counter.rawValue)
    }
    ends.ports.fill(
      port.number,
      with: memory.queue(frameLengthMax: frameLengthMax, fillTarget: 64, counters: ends))
    let place = queues.firstIndex { $0.port.number > port.number } ?? queues.count
    queues.insert(memory, at: place)
    command(WorkerCommand(.startQueue, slot: port.number))
  }

  /// Deals with what has come to a port, and serves it no more.
  func close(_ port: PortIndex) {
    guard let place = queues.firstIndex(where: { $0.port == port }) else { return }
    while runIteration() > 0 {}
    command(WorkerCommand(.stopQueue, slot: port.number))
    ends.ports.empty(port.number)
    queues.remove(at: place)
    command(WorkerCommand(.reclaimQueue, slot: port.number))
  }

  /// Has a command carried out.
  func command(_ command: WorkerCommand) {
    precondition(commands.append(command), "the command ring has room")
    commands.publish()
    _ = runIteration()
  }

  // MARK: Frames

  /// A frame arrives at a port; false, as with a kernel, if there is no room for it.
  func arrive(_ bytes: [UInt8], at port: PortIndex) -> Bool {
    guard let queue = queues.first(where: { $0.port == port }), queue.arrive(bytes) else {
      return false
    }
    arrivalCount += 1
    return true
  }

  /// One breath, whose frames leave at once; returns how much it found to do.
  func runIteration() -> Int {
    let count = worker.runIteration()
    for queue in queues {
      for bytes in queue.takeSent() {
        departures.append(Departure(port: queue.port, bytes: bytes))
        departureCount += 1
      }
    }
    return count
  }

  /// What left since the last call.
  func takeDepartures() -> [Departure] {
    defer { departures = [] }
    return departures
  }

  // MARK: The control plane's ends

  func takeLearnEvents() -> [MACLearnEvent] {
    var taken: [MACLearnEvent] = []
    while let hint = hints.next() { taken.append(hint) }
    hints.release()
    return taken
  }

  func takeControlFrames() -> [ControlFrame] {
    var taken: [ControlFrame] = []
    while let frame = controlFrames.next() { taken.append(frame) }
    controlFrames.release()
    return taken
  }

  func order(_ wanted: [ControlFrameRequest]) -> Bool {
    defer { controlRequests.publish() }
    return wanted.allSatisfy { controlRequests.append($0) }
  }

  // MARK: Books

  /// Hints and reports so far.
  var newsCount: UInt64 {
    ends.counters.value(at: WorkerCounter.hints.rawValue)
      + ends.counters.value(at: WorkerCounter.punted.rawValue)
  }

  /// What became of all frames.
  var account: FrameAccounting? { ends.counters.values().map { FrameAccounting(values: $0) } }

  /// What is wrong after a breath that found nothing; nil if each frame and each chunk is accounted
  /// for.
  var problem: String? {
    guard let account else { return "its counters keep changing" }
    guard account.isBalanced else { return "its books do not balance: \(account)" }
    guard account.received == arrivalCount else {
      return "\(arrivalCount) frames came, and it received \(account.received)"
    }
    guard account.sent == departureCount else {
      return "\(departureCount) frames left, and it sent \(account.sent)"
    }
    let chunkCount = queues.reduce(worker.framesFree + Int(account.held)) { $0 + $1.chunkCount }
    guard chunkCount == Self.chunkCount else {
      return "it knows \(chunkCount) of its \(Self.chunkCount) chunks"
    }
    return nil
  }
}
