// SPDX-License-Identifier: Apache-2.0

import Dataplane
import DataplaneTestSupport
import Forwarding
import Sealing
import SimulatedPorts
import Tables
import Telemetry

/// A real worker with in-memory queues, stepped manually.
final class SimulatedWorker {
  struct Departure {
    let port: PortIndex
    let bytes: [UInt8]
  }

  private static let chunkCount = 1024

  private let channels: WorkerResources
  private var worker: Worker
  private var commands: ProducerRing<WorkerCommand>
  private var learnEvents: ConsumerRing<MACLearnEvent>
  private var groupEvents: ConsumerRing<GroupEvent>
  private var controlFrames: ConsumerRing<ControlFrame>
  private var controlRequests: ProducerRing<ControlFrameRequest>
  /// Sorted by port index, which is also the queue's slot.
  private var queues: [MemoryPort] = []
  private var departures: [Departure] = []
  private var arrivalCount: UInt64 = 0
  private var departureCount: UInt64 = 0

  /// `handOver` is nil if there is only one worker.
  init(
    index: Int, snapshot: SnapshotMemory, keys: FrameKeys, handOver: HandoffMemory?
  ) throws(MemoryError) {
    channels = try WorkerResources(frameCount: Self.chunkCount)
    worker = channels.makeWorker(
      snapshot: snapshot, index: index, learnEventFD: -1, keys: keys, handOver: handOver,
      wakeEvents: Array(repeating: -1, count: handOver?.workerCount ?? 1))
    commands = channels.commandEnd()
    learnEvents = channels.learnConsumer()
    groupEvents = channels.groupEventEnd()
    controlFrames = channels.controlFrameEnd()
    controlRequests = channels.controlRequestProducer()
  }

  // MARK: Ports

  func open(_ port: PortIndex, kind: PortKind, frameLengthMax: Int) throws(MemoryError) {
    let memory = try MemoryPort(
      port: port, kind: kind, slot: port.number, ringCapacity: 256, frames: channels.frames)
    for counter in PortCounter.allCases {
      channels.portCounters(slot: port.number).set(0, at: counter.rawValue)
    }
    channels.ports.fill(
      port.number,
      with: memory.queue(frameLengthMax: frameLengthMax, fillTarget: 64, counters: channels))
    let place = queues.firstIndex { $0.port.number > port.number } ?? queues.count
    queues.insert(memory, at: place)
    command(WorkerCommand(.startQueue, slot: port.number))
  }

  /// Drains and closes the port's queue.
  func close(_ port: PortIndex) {
    guard let place = queues.firstIndex(where: { $0.port == port }) else { return }
    while runIteration() > 0 {}
    command(WorkerCommand(.stopQueue, slot: port.number))
    channels.ports.empty(port.number)
    queues.remove(at: place)
    command(WorkerCommand(.reclaimQueue, slot: port.number))
  }

  func command(_ command: WorkerCommand) {
    precondition(commands.append(command), "the command ring has room")
    commands.publish()
    _ = runIteration()
  }

  // MARK: Frames

  /// Injects a frame. Returns false if the queue is missing or full.
  func arrive(_ bytes: [UInt8], at port: PortIndex) -> Bool {
    guard let queue = queues.first(where: { $0.port == port }), queue.arrive(bytes) else {
      return false
    }
    arrivalCount += 1
    return true
  }

  func setTime(nanoseconds: UInt64) { worker.simulateTime(nanoseconds: nanoseconds) }

  /// Runs one iteration, collects the sent frames and returns the amount of work done.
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

  func takeDepartures() -> [Departure] {
    defer { departures = [] }
    return departures
  }

  // MARK: The control plane rings

  func takeLearnEvents() -> [MACLearnEvent] {
    var taken: [MACLearnEvent] = []
    while let learnEvent = learnEvents.next() { taken.append(learnEvent) }
    learnEvents.release()
    return taken
  }

  func takeGroupEvents(_ body: (GroupEvent) -> Void) {
    while let event = groupEvents.next() { body(event) }
    groupEvents.release()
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

  // MARK: Accounting

  /// The total of MAC learning events and punted frames.
  var newsCount: UInt64 {
    channels.counters.value(at: WorkerCounter.learnEvents.rawValue)
      + channels.counters.value(at: WorkerCounter.punted.rawValue)
  }

  var account: FrameAccounting? { channels.counters.values().map { FrameAccounting(values: $0) } }

  /// A frame or chunk accounting error, if any. Valid only when the worker is idle.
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
