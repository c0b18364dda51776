// SPDX-License-Identifier: Apache-2.0

import Config
import Forwarding
import Inet
import Logging
import Mesh
import Routing
import TestSupport

@testable import ControlEvents
@testable import ControlPlane
@testable import ControlTypes

/// Whole hosts in a played network, in a time of its own: everything follows from the seed.
///
/// Each host has its control plane, its forwarding tables and real workers. Played are the kernel
/// (`SimulatedHost`), the threads of the data plane (`SimulatedEngine`), the network between the
/// hosts, and containers. After every event the books of all workers that had to do with it are
/// looked at; what is wrong first is kept in `problem`, and nothing happens any more.
final class HostWorld {
  /// A host of the world.
  final class Machine {
    let number: Int
    /// Its kernel's network, which is there as long as the host has power.
    var network: SimulatedHost
    /// What runs there; nil while nothing does.
    var daemon: Daemon?
    /// Counts starts of the daemon; what is on its way to an earlier one is lost.
    var incarnation = 0
    /// Whether nothing answers there at all.
    var isDark = false
    /// It has sessions only with hosts on the same side.
    var side = 0
    /// What its disk keeps, whatever happens to the daemon.
    var disk = SimulatedDisk()
    /// What the daemon is started with.
    var options: ControlPlaneOptions

    init(_ number: Int, _ network: SimulatedHost, _ options: ControlPlaneOptions) {
      self.number = number
      self.network = network
      self.options = options
    }

    /// Its address on the network between the hosts.
    var address: IPv4Address { network.address.address }
  }

  /// Control plane, tables and workers of a host.
  final class Daemon {
    let engine: SimulatedEngine
    let dispatcher: Dispatcher
    /// When its parts are told that a deadline is reached.
    var deadlineAt: MeshInstant?
    var isBreathDue = false
    /// Containers that wait for an address, by the request's number.
    var controlRequests: [UInt64: Int] = [:]
    /// Others who do.
    var callers: [UInt64: (IPv4Address) -> Void] = [:]
    /// What its workers had to tell when the control plane last heard of them.
    var newsCount: UInt64 = 0
    var writer = SimulatedWriter()
    /// Counts what its control plane has heard or done.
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
  /// Sees the frames of IPv4 that come to containers, in the place of `ledger`.
  var witness: ((_ container: Int, _ bytes: [UInt8]) -> Void)?
  /// Changes of the story so far.
  var changeCount = 0
  /// What was wrong first.
  private(set) var problem: String?
  private var events = EventQueue<Happening>()
  /// Equal for worlds in which the same happened.
  private(set) var hash: UInt64 = 0xCBF2_9CE4_8422_2325

  init(seed: UInt64, workerCount: Int = 1) {
    random = SeededGenerator(seed: seed)
    self.workerCount = workerCount
    log = SimulatedLog(clock)
  }

  var now: MeshInstant { clock.now }

  /// Notes what is wrong, unless something was before.
  func fail(_ text: String) {
    if problem == nil { problem = "after \(clock.seconds) s: \(text)" }
  }

  /// Adds something that happened to the hash.
  func mix(_ word: Int) {
    hash = (hash ^ UInt64(truncatingIfNeeded: word) ^ now.nanoseconds) &* 0x100_0000_01B3
    hash ^= hash >> 29
  }

  // MARK: Time

  /// Has something happen later.
  func after(_ delay: Duration, _ happening: @escaping Happening) {
    events.insert(happening, at: now.advanced(by: delay))
  }

  /// Lets time pass.
  func pass(_ duration: Duration) {
    let end = now.advanced(by: duration)
    while problem == nil, let next = events.firstMoment, next <= end {
      clock.now = max(now, next)
      events.removeFirst()?(self)
    }
    clock.now = end
  }

  /// All hosts are suspended for a while, which costs nothing however long it is.
  ///
  /// What was due meanwhile happens at once, and each timer once.
  func suspend(for duration: Duration) { clock.now = now.advanced(by: duration) }

  /// A duration up to so many milliseconds.
  func milliseconds(below count: Int) -> Duration { .milliseconds(random.number(below: count)) }

  // MARK: Hosts

  /// The address of a host.
  static func address(_ number: Int) -> IPv4Address {
    IPv4Address(bits: 0x0A01_0001 + UInt32(number))
  }

  /// Adds a host, on which nothing runs yet.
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

  /// The network of a host that has just got power.
  func network(_ number: Int) -> SimulatedHost {
    SimulatedHost(
      address: IPv4Prefix(Self.address(number), length: 16) ?? IPv4Prefix.none,
      underlayQueueCount: 1 + number % workerCount
    ) { [unowned self] container in
      after(.zero) { $0.announce(container) }
    }
  }

  /// Starts the daemon of a host.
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
        wallClock: { [clock, number = machine.number] in clock.timeOfDay(on: number) })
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

  /// A host's daemon is gone from one moment to the next; its kernel refuses what comes, or if the
  /// host `isDark`, is gone as well, with all containers.
  func kill(_ machine: Machine, isDark: Bool) {
    log.record("host \(machine.number) \(isDark ? "loses power" : "is killed")")
    runIteration(machine)
    if let daemon = machine.daemon {
      ledger.recordEnd(of: daemon.engine)
      for container in daemon.controlRequests.values { containers[container].isExpected = false }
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

  /// Hosts whose daemons run.
  var living: [Machine] { machines.filter { $0.daemon != nil } }

  // MARK: Events

  /// Has a host's control plane hear something.
  func emit(_ event: Event, to machine: Machine) { send(.event(event), to: machine) }

  func send(_ message: Message, to machine: Machine) {
    guard let daemon = machine.daemon else { return }
    daemon.dispatcher.send(message)
    settle(machine)
  }

  /// Does what is left to do after the control plane did something.
  func settle(_ machine: Machine) {
    guard let daemon = machine.daemon else { return }
    daemon.turnCount += 1
    for effect in daemon.dispatcher.takeEffects() { run(effect, on: machine, of: daemon) }
    if let error = log.firstError { fail(error) }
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

  /// Has a host's workers breathe in a moment, with all that comes until then.
  func breatheSoon(_ machine: Machine) {
    guard let daemon = machine.daemon, !daemon.isBreathDue else { return }
    daemon.isBreathDue = true
    after(.microseconds(random.number(below: 50))) { world in
      daemon.isBreathDue = false
      if machine.daemon === daemon { world.runIteration(machine) }
    }
  }

  /// Has a host's workers breathe until they find nothing to do, and looks at their books.
  func runIteration(_ machine: Machine) {
    guard let daemon = machine.daemon else { return }
    let engine = daemon.engine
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

extension IPv4Prefix {
  /// All addresses.
  fileprivate static var none: IPv4Prefix {
    guard let prefix = IPv4Prefix("0.0.0.0/0") else { preconditionFailure("it is a prefix") }
    return prefix
  }
}
