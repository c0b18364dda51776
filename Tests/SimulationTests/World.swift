// SPDX-License-Identifier: Apache-2.0

import DNS
import Inet
import MeshTestSupport
import TestSupport

@testable import Components
@testable import ControlPlane
@testable import DNSComponents
@testable import Mesh

/// A deterministic, virtual-time simulation of mesh state machines on an unreliable network.
///
/// The nth host has the name 02:00:00:00:00:n and the address 10.1.n/256.n%256. `World+Judgement`
/// checks invariants after each event; the first failure sets `problem` and stops the run.
/// `Agreement` checks convergence.
final class World {
  enum Life {
    case up
    /// The process has exited; the kernel refuses connections.
    case stopped
    /// Powered off.
    case dark
  }

  /// A mesh state machine and its simulated environment.
  /// A class, because reading a member of an array element would copy the whole state machine.
  final class Host {
    var options: MeshStateMachine.Options
    var machine: MeshStateMachine
    let address: UnderlaySocketAddress
    /// The public address, if the host is behind NAT.
    var gateway: UnderlayAddress?
    var life = Life.up
    /// Counts restarts. Events for an earlier incarnation are dropped.
    var incarnation = 0
    /// The host clock's offset from simulation time.
    var clockLead = Duration.zero
    /// Inputs queued during a stall; nil if not stalled.
    var backlog: [MeshInput]?
    var ends: [SessionIdentifier: SessionEnd] = [:]
    /// Sessions that the state machine knows to be open.
    var live: Set<SessionIdentifier> = []
    var dialing: Set<SessionIdentifier> = []
    /// The next scheduled deadline event, in simulation time.
    var deadlineAt: MeshInstant?
    /// The accept rate limiter's next slot.
    var acceptAt = MeshInstant(nanoseconds: 0)
    /// The host's topology version at the last check.
    var version: UInt64 = 0
    var established: Set<PeerName> = []
    /// The test gossip channel's state.
    var tally: Tally
    /// Set only in DNS simulations.
    var names: NameRegistry?
    var nameDigests = DNSGossipDigests()
    var dialCount = 0
    /// Logged warning counts, by message.
    var warnings: [String: Int] = [:]

    init(
      options: MeshStateMachine.Options, machine: MeshStateMachine, address: UnderlaySocketAddress
    ) {
      (self.options, self.machine, self.address) = (options, machine, address)
      tally = Tally(own: options.name)
    }
  }

  /// One end of a TCP connection.
  struct SessionEnd: Hashable {
    let session: Int
    let side: Int
    var other: SessionEnd { SessionEnd(session: session, side: 1 - side) }
  }

  /// Indirect, because the event queue moves its entries often.
  indirect enum Event {
    case input(host: Int, incarnation: Int, MeshInput)
    /// An encrypted control frame.
    case sealed(host: Int, incarnation: Int, OverlayControlFrame, Seal)
    case arrival(SessionEnd, MeshInput)
    case answer(host: Int, incarnation: Int, SessionIdentifier, UnderlaySocketAddress)
    case deadline(host: Int, incarnation: Int)
    case wakeUp(host: Int, incarnation: Int)
    /// An action scheduled by the test.
    case script(@Sendable (World) -> Void)
  }

  /// An established connection that one end lost.
  struct Loss {
    let at: MeshInstant
    let host: Int
    let peer: PeerName
  }

  let run: WorldRun
  var random: SeededGenerator
  var now = MeshInstant(nanoseconds: 1_000_000_000)
  var hosts: [Host] = []
  var conditions = Conditions()
  var network = Network()
  var events = EventQueue<Event>()
  var journal = Journal()
  /// The first failure.
  var problem: String?
  var losses: [Loss] = []
  /// Every name that any host ever had.
  var names: Set<PeerName> = []
  var eventCount = 0
  var traffic = Traffic()
  /// A per-host cache, invalidated when forwarding changes.
  var directories: [Int: Directory] = [:]
  var acceptedCount: UInt64 = 1 << 63

  init(_ run: WorldRun) {
    self.run = run
    random = SeededGenerator(seed: run.seed)
  }

  // MARK: Hosts

  static func name(_ number: Int) -> PeerName {
    PeerName(bits: 0x0200_0000_0000 + UInt64(number))
  }

  static func address(_ number: Int) -> UnderlaySocketAddress {
    UnderlaySocketAddress(UnderlayAddress(bits: 0x0A01_0000 + UInt32(number)), port: 6783)
  }

  func host(at address: UnderlayAddress) -> Int? {
    let number = Int(address.digest) - 0x0A01_0001
    return hosts.indices.contains(number) ? number : nil
  }

  /// Adds a host and returns its index.
  @discardableResult
  func add(
    shortID: UInt16? = nil, _ configure: (inout MeshStateMachine.Options) -> Void = { _ in }
  ) -> Int {
    let number = hosts.count
    var options = MeshStateMachine.Options(
      name: Self.name(number + 1), uid: random.next() | 1, nickname: "host\(number)")
    options.hasDigests = !run.isMixed || number % 3 != 1
    configure(&options)
    hosts.append(
      Host(
        options: options, machine: machine(options, shortID: shortID),
        address: Self.address(number + 1)))
    names.insert(options.name)
    return number
  }

  func machine(_ options: MeshStateMachine.Options, shortID: UInt16? = nil) -> MeshStateMachine {
    let rest = SeededGenerator(seed: random.next())
    return MeshStateMachine(
      options, random: LoadedGenerator(first: shortID.map { UInt64($0) }, rest: rest))
  }

  func connect(_ number: Int, to others: [Int]) {
    let targets = others.map {
      ConfiguredDialTarget(
        text: hosts[$0].address.address.description, addresses: [hosts[$0].address],
        hasPort: false)
    }
    give(.connect(targets, isReplacing: false), to: number)
  }

  var living: [Int] { hosts.indices.filter { hosts[$0].life == .up } }

  // MARK: Time

  func pass(_ duration: Duration) { _ = pass(atMost: duration) { _ in false } }

  /// Advances time, polling the condition every 250 ms. Returns the elapsed time, or nil on
  /// timeout.
  func pass(atMost duration: Duration, until isTrue: (World) -> Bool) -> Duration? {
    let start = now
    let end = now.advanced(by: duration)
    var question = now
    while problem == nil {
      if question <= now {
        if isTrue(self) { return start.duration(to: now) }
        question = now.advanced(by: .milliseconds(250))
      }
      let next = min(events.firstMoment ?? end, question, end)
      if next >= end, events.firstMoment.map({ $0 > end }) ?? true {
        now = end
        return isTrue(self) ? start.duration(to: now) : nil
      }
      now = max(now, next)
      guard let first = events.firstMoment, first <= now, let event = events.removeFirst() else {
        continue
      }
      happen(event)
    }
    return nil
  }

  func schedule(_ event: Event, after delay: Duration) {
    events.insert(event, at: now.advanced(by: delay))
  }

  func after(_ delay: Duration, _ action: @escaping @Sendable (World) -> Void) {
    schedule(.script(action), after: delay)
  }

  private func happen(_ event: Event) {
    switch event {
    case .input(let number, let incarnation, let input):
      if isAlive(number, incarnation) { give(input, to: number) }
    case .sealed(let number, let incarnation, let special, let seal):
      if isAlive(number, incarnation) { open(special, seal, at: number) }
    case .arrival(let end, let input): arrive(input, at: end)
    case .answer(let number, let incarnation, let link, let address):
      if isAlive(number, incarnation) { answer(number, link, address) }
    case .deadline(let number, let incarnation):
      guard isAlive(number, incarnation), hosts[number].deadlineAt == now else { return }
      hosts[number].deadlineAt = nil
      if hosts[number].backlog == nil { give(.deadline, to: number) }
    case .wakeUp(let number, let incarnation):
      if isAlive(number, incarnation) { wakeUp(number) }
    case .script(let action): action(self)
    }
  }

  func isAlive(_ number: Int, _ incarnation: Int) -> Bool {
    hosts[number].life == .up && hosts[number].incarnation == incarnation
  }

  // MARK: Inputs

  /// Delivers an input and performs its effects, or queues it if the host is stalled.
  func give(_ input: MeshInput, to number: Int) {
    guard problem == nil else { return }
    if hosts[number].backlog != nil {
      hosts[number].backlog?.append(input)
      return
    }
    eventCount += 1
    let clock = now.advanced(by: hosts[number].clockLead)
    let forwarding = hosts[number].machine.forwarding
    let effects = hosts[number].machine.handle(input, now: clock)
    journal.record(now, host: number, input, effects)
    evaluate(number, input, effects, clock: clock, before: forwarding)
    for effect in effects { execute(effect, of: number) }
    scheduleDeadline(of: number)
  }

  private func scheduleDeadline(of number: Int) {
    guard let next = hosts[number].machine.nextDeadline else { return }
    let lead = hosts[number].clockLead
    let at = max(now, next.advanced(by: .zero - lead))
    // An earlier deadline is harmless and will reschedule this one.
    if let known = hosts[number].deadlineAt, known <= at { return }
    hosts[number].deadlineAt = at
    events.insert(.deadline(host: number, incarnation: hosts[number].incarnation), at: at)
  }

  private func execute(_ effect: MeshEffect, of number: Int) {
    switch effect {
    case .dial(let link, let address): dial(number, link, address)
    case .send(let link, let bytes): send(bytes, on: link, from: number)
    case .bridge, .floodInterest: break
    case .close(let link): close(link, at: number)
    case .probe(let probe): send(probe, from: number)
    case .forwardingChanged:
      noteEstablished(of: number)
      directories[number] = nil
    case .keysAwaited: give(.keysRead(except: []), to: number)
    case .peersFound, .peersForgotten, .gossipDelivered, .stateWanted, .digestWanted,
      .authentication:
      if hosts[number].names != nil { return hearOfNames(effect, number) }
      if let answer = hosts[number].tally.take(effect) { give(answer, to: number) }
    case .note(let note):
      if note.level == .warning { hosts[number].warnings[note.text, default: 0] += 1 }
    }
  }

  private func noteEstablished(of number: Int) {
    let neighbours = hosts[number].machine.forwarding.neighbours
    let established = Set(neighbours.filter(\.isEstablished).map(\.name))
    for peer in hosts[number].established.subtracting(established).sorted() {
      losses.append(Loss(at: now, host: number, peer: peer))
    }
    hosts[number].established = established
  }
}

/// A generator with a preset first value, which determines the peer's short ID.
struct LoadedGenerator: RandomNumberGenerator, Sendable {
  var first: UInt64?
  var rest: SeededGenerator

  mutating func next() -> UInt64 {
    if let number = first {
      first = nil
      return number
    }
    return rest.next()
  }
}
