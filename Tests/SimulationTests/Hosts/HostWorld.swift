// SPDX-License-Identifier: Apache-2.0

import Config
import Forwarding
import Inet
import Logging
import Mesh
import Routing
import TestSupport

@testable import Components
@testable import ControlPlane

/// A deterministic, virtual-time simulation of complete hosts.
///
/// Control planes, tables and workers are real. The kernel (`SimulatedHost`), worker threads
/// (`SimulatedEngine`), underlay and containers are simulated. Frame accounting is checked after
/// each event; the first failure sets `problem` and stops the run.
final class HostWorld {
  final class Machine {
    let number: Int
    /// Kernel network state, which lasts until power is lost.
    var network: SimulatedHost
    /// Nil while the daemon is down.
    var daemon: Daemon?
    /// Counts daemon starts. Messages for an earlier incarnation are dropped.
    var incarnation = 0
    /// Whether the host is powered off.
    var isDark = false
    /// The host's network partition.
    var side = 0
    var disk = SimulatedDisk()
    var options: ControlPlaneOptions

    init(_ number: Int, _ network: SimulatedHost, _ options: ControlPlaneOptions) {
      self.number = number
      self.network = network
      self.options = options
    }

    /// The underlay address.
    var address: IPv4Address { network.address.address }
  }

  final class Daemon {
    let engine: SimulatedEngine
    let dispatcher: Dispatcher
    /// The time of the next scheduled `due` event.
    var deadlineAt: MeshInstant?
    var isBreathDue = false
    /// The containers that wait for an address.
    var controlRequests: [(order: AddressOrder, container: Int)] = []
    /// The other orders of the test, with their completion handlers.
    var callers: [(order: AddressOrder, then: (IPv4Address) -> Void)] = []
    /// The engine's `newsCount` when the control plane was last notified.
    var newsCount: UInt64 = 0
    var writer = SimulatedWriter()
    /// Counts control plane steps, for cache invalidation.
    var turnCount = 0

    init(_ engine: SimulatedEngine, _ dispatcher: Dispatcher) {
      self.engine = engine
      self.dispatcher = dispatcher
    }
  }

  typealias Happening = (HostWorld) -> Void

  let workerCount: Int
  let clock = WorldClock()
  let log: SimulatedLog
  var random: SeededGenerator
  var machines: [Machine] = []
  var containers: [SimulatedContainer] = []
  var wire = Wire()
  var sessions = SimulatedSessions()
  var ledger = FrameLedger()
  /// If set, receives IP frames delivered to containers instead of `ledger`.
  var witness: ((_ container: Int, _ bytes: [UInt8]) -> Void)?
  /// Called after each control plane step, before the workers run.
  var afterTurn: ((Machine) -> Void)?
  /// Called for each frame that a worker transmits.
  var onDeparture: ((Machine, SimulatedEngine.Departure) -> Void)?
  /// The underlay address of host 0.
  var firstAddress = HostWorld.address(0)
  /// Scenario changes so far.
  var changeCount = 0
  /// The first failure.
  private(set) var problem: String?
  private var events = EventQueue<Happening>()
  /// A hash of the event history, for checking determinism.
  private(set) var hash: UInt64 = 0xCBF2_9CE4_8422_2325

  init(seed: UInt64, workerCount: Int = 1) {
    random = SeededGenerator(seed: seed)
    self.workerCount = workerCount
    log = SimulatedLog(clock)
  }

  var now: MeshInstant { clock.now }

  func fail(_ text: String) {
    if problem == nil { problem = "after \(clock.seconds) s: \(text)" }
  }

  func mix(_ word: Int) {
    hash = (hash ^ UInt64(truncatingIfNeeded: word) ^ now.nanoseconds) &* 0x100_0000_01B3
    hash ^= hash >> 29
  }

  // MARK: Time

  func after(_ delay: Duration, _ happening: @escaping Happening) {
    events.insert(happening, at: now.advanced(by: delay))
  }

  func pass(_ duration: Duration) {
    let end = now.advanced(by: duration)
    while problem == nil, let next = events.firstMoment, next <= end {
      clock.now = max(now, next)
      events.removeFirst()?(self)
    }
    clock.now = end
  }

  /// Jumps the clock as if all hosts were suspended. Overdue events and timers then fire once.
  func suspend(for duration: Duration) { clock.now = now.advanced(by: duration) }

  /// Returns a random duration.
  func milliseconds(below count: Int) -> Duration { .milliseconds(random.number(below: count)) }

  // MARK: Hosts

  static func address(_ number: Int) -> IPv4Address {
    IPv4Address(bits: 0x0A01_0001 + UInt32(number))
  }

  /// Adds a host without starting its daemon.
  @discardableResult
  func add(_ configure: (inout ControlPlaneOptions) -> Void) -> Machine {
    let number = machines.count
    var options = ControlPlaneOptions(Configuration(), hostName: "host\(number)")
    options.config.underlay.interface = SimulatedHost.underlayName
    configure(&options)
    let machine = Machine(number, network(number), options)
    machines.append(machine)
    return machine
  }

  /// Returns the network state of a freshly booted host.
  func network(_ number: Int) -> SimulatedHost {
    SimulatedHost(
      address: IPv4Prefix(IPv4Address(bits: firstAddress.bits + UInt32(number)), clamping: 16),
      underlayQueueCount: 1 + number % workerCount
    ) { [unowned self] container in
      after(.zero) { $0.announce(container) }
    }
  }

  func start(_ machine: Machine) {
    machine.incarnation += 1
    machine.isDark = false
    log.record("host \(machine.number) starts")
    do {
      let engine = try SimulatedEngine(workerCount: workerCount)
      let model = try ForwardingModel(
        memory: engine.snapshot, seed: random.next(), options: ForwardingModel.Options())
      let handler = SimulatedLog.Handler(log: log, host: machine.number)
      let dependencies = Dependencies(
        host: machine.network, engine: engine, logger: Logger(label: "played") { _ in handler },
        clock: { [clock] in clock.now },
        wallClock: { [clock, number = machine.number] in clock.timeOfDay(on: number) },
        prefix: machine.options.ipv6Prefix)
      var options = machine.options
      let saved = try machine.disk.open(for: &options)
      let daemon = Daemon(
        engine,
        Dispatcher(
          options, model: model, saved: saved,
          random: SeededGenerator(seed: random.next()),
          dependencies))
      daemon.writer.isOpen = machine.disk.opens
      machine.daemon = daemon
      let transport = SimulatedTransport(self, machine.number, machine.incarnation)
      try daemon.dispatcher.start(
        after: saved.targets, random: SeededGenerator(seed: random.next())
      ) { _ in transport }
      settle(machine)
      every(.seconds(1), .second, at: machine, of: daemon)
      every(.seconds(60), .minute, at: machine, of: daemon)
    } catch {
      fail("host \(machine.number) does not start: \(error)")
    }
  }

  private func every(
    _ interval: Duration, _ event: Event, at machine: Machine, of daemon: Daemon
  ) {
    after(interval) { world in
      guard machine.daemon === daemon else { return }
      world.emit(event, to: machine)
      if case .second = event { world.retryStore(on: machine, of: daemon) }
      world.every(interval, event, at: machine, of: daemon)
    }
  }

  /// Kills the daemon. With `isDark` the host also loses power, and with it all containers.
  func kill(_ machine: Machine, isDark: Bool) {
    log.record("host \(machine.number) \(isDark ? "loses power" : "is killed")")
    runIteration(machine)
    if let daemon = machine.daemon {
      ledger.recordEnd(of: daemon.engine)
      for (_, container) in daemon.controlRequests { containers[container].isExpected = false }
    }
    machine.isDark = isDark
    cutSessions(of: machine)
    machine.daemon = nil
    guard isDark else { return }
    for container in containers.indices where containers[container].host == machine.number {
      containers[container].host = nil
    }
    machine.network = network(machine.number)
  }

  var living: [Machine] { machines.filter { $0.daemon != nil } }

  // MARK: Events

  func emit(_ event: Event, to machine: Machine) { send(.event(event), to: machine) }

  func send(_ message: Message, to machine: Machine) {
    guard let daemon = machine.daemon else { return }
    daemon.dispatcher.send(message)
    settle(machine)
  }

  /// Performs pending effects, schedules the next deadline and runs the workers.
  func settle(_ machine: Machine) {
    guard let daemon = machine.daemon else { return }
    daemon.turnCount += 1
    for effect in daemon.dispatcher.takeEffects() { run(effect, on: machine, of: daemon) }
    deliverGrants(on: machine, of: daemon)
    if let error = log.firstError { fail(error) }
    afterTurn?(machine)
    if let deadline = daemon.dispatcher.deadline,
      daemon.deadlineAt.map({ deadline < $0 }) ?? true
    {
      let at = max(deadline, now.advanced(by: .microseconds(100)))
      daemon.deadlineAt = at
      events.insert(
        { world in
          guard machine.daemon === daemon, daemon.deadlineAt == at else { return }
          daemon.deadlineAt = nil
          world.emit(.due, to: machine)
        }, at: at)
    }
    runIteration(machine)
  }

  /// Schedules the workers after a short delay, so that arrivals are batched.
  func breatheSoon(_ machine: Machine) {
    guard let daemon = machine.daemon, !daemon.isBreathDue else { return }
    daemon.isBreathDue = true
    after(.microseconds(random.number(below: 50))) { world in
      daemon.isBreathDue = false
      if machine.daemon === daemon { world.runIteration(machine) }
    }
  }

  /// Runs the workers until idle and checks their accounting.
  func runIteration(_ machine: Machine) {
    guard let daemon = machine.daemon else { return }
    let engine = daemon.engine
    engine.setTime(nanoseconds: now.nanoseconds)
    engine.runIteration()
    for departure in engine.takeDepartures() { leave(departure, machine) }
    if let problem = engine.problem { fail("host \(machine.number), \(problem)") }
    guard engine.newsCount != daemon.newsCount else { return }
    daemon.newsCount = engine.newsCount
    after(.microseconds(100)) { world in
      if machine.daemon === daemon { world.emit(.workersReported, to: machine) }
    }
  }
}
