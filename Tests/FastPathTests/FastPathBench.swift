// SPDX-License-Identifier: Apache-2.0

import CPrograms
import ControlPlaneTestSupport
import DataplaneTestSupport
import Forwarding
import Glibc
import HostNetwork
import Inet
import Logging
import Mesh
import Routing
import Synchronization
import TestSupport
import Testing
import Wire

@testable import Components
@testable import ControlPlane
@testable import FastPath
@testable import ForwardingComponents

/// Parent suite of the tests that load tc programs. They fail without root.
@Suite(.serialized) enum LoadedPrograms {}

/// What the tc programs did with a frame.
enum Fate: Equatable {
  /// Forwarded by the kernel.
  case carried([UInt8], to: PortIndex)
  case punted([UInt8], from: PortIndex)
  /// Passed to the host's stack.
  case passed([UInt8])
  /// The program sent clones of the frame.
  case copied
  case dropped
}

/// Both datapaths of one host: the tc programs on veths, and a worker on memory ports.
///
/// As in weftd, one `ForwardingController` configures both, and they share the conntrack table.
final class FastPathBench {
  let programs: TCPrograms
  let fastPath: FastPath
  let worker: MemorySwitch
  /// Both ends of each port's veth pair.
  private(set) var links: [PortIndex: (own: Link, discardEnd: Link)] = [:]
  /// Whether the last frame went through the decap device.
  private(set) var usedDecapDevice = false
  /// Marks of punted frames that are still pending. If nil, punted frames count as sent
  /// immediately.
  var unsentMarks: [UInt32]?

  private let engine: StubEngine
  private let sender = RawSender()
  private var tables: ForwardingController

  /// Runs `test` in a new network namespace with the `Site` topology and all MAC addresses learned.
  static func run(
    isOverIPv6: Bool = false, prefix: ContainerIPv6Prefix? = nil, workerCount: Int = 1,
    _ test: (FastPathBench) throws -> Void
  ) throws {
    try inOwnNamespace {
      let bench = try make(prefix, workerCount: workerCount)
      try bench.plug(.underlay, frameLengthMax: isOverIPv6 ? 1584 : 1564)
      for (port, length) in Site.ports { try bench.plug(port, frameLengthMax: length) }
      bench.send(
        .event(.configured(Site.options)),
        .tables(.endpoints(Site.endpoints(isOverIPv6: isOverIPv6))),
        .tables(.meshState(Site.mesh(isOverIPv6: isOverIPv6))))
      for station in Site.stations { bench.learn(station.mac, at: station.place) }
      bench.emit(.second)
      try test(bench)
    }
  }

  private static func make(_ prefix: ContainerIPv6Prefix?, workerCount: Int) throws -> FastPathBench
  {
    let engine = StubEngine()
    let fastPath = try FastPath(
      TCPrograms(workerCount: workerCount), beside: engine, isUnderlayOnXDP: false)
    var options = MemorySwitch.Options()
    (options.stationPortCount, options.endpointCount, options.fillTarget) = (0, 0, 32)
    let worker = try MemorySwitch(options)
    worker.model.tracker.backing = fastPath.connectionPlace
    // The controller consumes the worker's model, so swap in an unused one.
    let unread = try SnapshotMemory(pageCount: 512, entryCountMax: 4096)
    var model = try ForwardingModel(memory: unread, seed: 1, options: .init())
    swap(&model, &worker.model)
    return FastPathBench(fastPath, engine, worker, model, prefix)
  }

  private init(
    _ fastPath: FastPath, _ engine: StubEngine, _ worker: MemorySwitch,
    _ model: consuming ForwardingModel, _ prefix: ContainerIPv6Prefix?
  ) {
    programs = fastPath.programs
    self.fastPath = fastPath
    self.engine = engine
    self.worker = worker
    let dependencies = Dependencies(
      host: NoHost(), engine: fastPath,
      logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() },
      clock: { MeshInstant(nanoseconds: 0) }, wallClock: { 0 }, prefix: prefix)
    tables = ForwardingController(model, dependencies)
  }

  /// Sets whether remote TCP segments use the decap device, as they do after a GSO packet that the
  /// tc program cannot decapsulate.
  func sendStreamsByDecapDevice(_ isOn: Bool = true) {
    let ends: BPFMapHandle<UInt32, UInt64> = programs.map("queue_ends")
    for place in 0..<UInt32(1024) { ends[place] = isOn ? .max : 0 }
  }

  // MARK: Tables

  func plug(_ port: PortIndex, frameLengthMax: Int) throws {
    var netlink = try NetlinkSocket()
    var options = VethOptions(name: "own\(port.number)", peerName: "far\(port.number)")
    options.mtu = frameLengthMax - 14
    if port == .underlay { options.mac = MemorySwitch.ownMAC }
    let ends = try [netlink.createVethPair(options), netlink.existingLink(named: options.peerName)]
    for end in ends {
      try netlink.silence(end)
      try netlink.change(end.index, .up)
    }
    links[port] = (ends[0], ends[1])
    let request = try request(for: port)
    try fastPath.openPort(request)
    try worker.start(port, kind: request.kind, frameLengthMax: frameLengthMax)
    emit(.portOpened(port, receivesFloods: port != .underlay))
  }

  func request(for port: PortIndex) throws -> PortRequest {
    let link = try #require(links[port]).own
    return PortRequest(
      port: port, kind: port == .underlay ? .underlay : .station, interface: link.name,
      interfaceIndex: UInt32(link.index.rawValue), queues: QueueCounts(receive: 1, transmit: 1),
      frameLengthMax: link.mtu + 14, overlayAddresses: port == .underlay ? Site.addresses : [])
  }

  /// Delivers messages to the `ForwardingController` and publishes a snapshot.
  func send(_ messages: Message...) {
    var outbox = EventOutbox()
    let now = MeshInstant(nanoseconds: 0)
    for message in messages {
      if case .event(let event) = message { tables.handle(event, at: now, &outbox) }
      if case .tables(let request) = message { tables.handle(request, at: now, &outbox) }
    }
    tables.publish()
  }

  func emit(_ event: Event) { send(.event(event)) }

  /// Simulates a worker's MAC learning event.
  func learn(_ mac: MACAddress, at place: Site.Place) {
    let names = tables.names
    let location: Location? =
      switch place {
      case .port(let port): Location(port)
      case .endpoint(let number):
        names.endpoints.first { $1.address.bytes.last == UInt8(number) }.map { Location($0.key) }
      case .peer(let number):
        names.peers.first { $1 == Site.name(number) }.map { Location(peer: $0.key) }
      }
    guard let location else { preconditionFailure("the site has \(place)") }
    engine.learnEvents.withLock { $0.append(MACLearnEvent(mac: mac.bits, location: location)) }
    emit(.workersReported)
  }

  // MARK: Frames

  /// Runs the tc programs on a frame received at `port`. `isQueueLosing` simulates loss in the
  /// decap device.
  func fate(
    of frame: [UInt8], at port: PortIndex, segmentSize: UInt32 = 0, isQueueLosing: Bool = false
  ) throws -> Fate {
    let link = try #require(links[port])
    let before = counts
    usedDecapDevice = false
    var run: ProgramRun
    do {
      run = try ProgramRun(
        programs.descriptor(of: port == .underlay ? .outer : .station), frame, at: link.own.index,
        segmentSize: segmentSize)
    } catch let refusal as Refusal where refusal.number == EINVAL && frame.count < 54 {
      // Newer kernels reject test runs with a truncated IP header, but a container can send one.
      try sender.send(frame, from: link.discardEnd.index)
      return exit(since: before).map { .carried(frame, to: $0) } ?? .punted(frame, from: port)
    }
    if counts[.underlay]?.queued != before[.underlay]?.queued {
      usedDecapDevice = true
      if isQueueLosing { return .dropped }
      // Emulate the kernel's VXLAN device, which a test run does not reach.
      let queued = run.frame
      let isOverIPv6: Bool = queued[12] == 0x86
      let outerClass: UInt8 = isOverIPv6 ? queued[14] << 4 | queued[15] >> 4 : queued[15]
      if !isOverIPv6, internetChecksum(Array(queued[14..<34])) != 0 { return .dropped }
      var inner = Array(queued.dropFirst(isOverIPv6 ? 70 : 50))
      if let old = TrafficClass(inner.span) {
        if outerClass & 3 == 3, old.bits & 3 == 0 { return .dropped }
        var bytes = inner.mutableSpan
        old.replace(with: old.behind(outerClass), in: &bytes)
      }
      run = try ProgramRun(programs.descriptor(of: .decapsulated), inner, at: link.own.index)
    }
    switch try #require(run.action) {
    case .next: return .passed(run.frame)
    case .drop: return .dropped
    case .stolen where run.mark == 0: return .copied
    case _ where run.mark != 0:
      let punted = isBulk(run.mark) ? run.frame : ringFrame(with: run.mark)
      if unsentMarks?.append(run.mark) == nil { recordSent(run.mark) }
      return .punted(try #require(punted), from: PortIndex(mark: run.mark))
    default: return .carried(run.frame, to: try #require(exit(since: before)))
    }
  }

  /// Marks a punted frame as sent, as a worker does after an iteration.
  func recordSent(_ mark: UInt32, worker: Int = 0) {
    let queue = PuntQueue(isUnderlay: PortIndex(mark: mark) == .underlay, isBulk: isBulk(mark))
    let backlogs = PuntBacklogs(programs.backlogs.words, worker: worker, queue: queue)
    backlogs.recordRead(upTo: backlogs.position(in: mark))
    if queue.isBulk {
      backlogs.recordSent(mark)
    } else {
      backlogs.release(upTo: backlogs.position(in: mark))
    }
  }

  /// Returns the frame with this mark from the first worker's rings.
  func ringFrame(with mark: UInt32) -> [UInt8]? {
    let queue = PuntQueue(isUnderlay: PortIndex(mark: mark) == .underlay, isBulk: false)
    let backlogs = PuntBacklogs(programs.backlogs.words, queue: queue)
    let end = backlogs.position(in: mark)
    for start in (end - min(end, 17)..<end).reversed() {
      guard let record = backlogs.ring.record(at: start), record.end == end else { continue }
      // The frame follows 64 bytes of headroom.
      let first = backlogs.ring.slotIndex(at: start) + 8
      return (0..<record.length).map {
        UInt8(truncatingIfNeeded: backlogs.ring.words[first + $0 / 8] >> UInt64($0 % 8 * 8))
      }
    }
    return nil
  }

  /// Returns whether the kernel fast path forwards a UDP datagram between two stations.
  func carries(from: Int, to: Int) throws -> Bool {
    let (frame, port) = Site.arrival(of: Site.datagram(from: from, to: to), from: from)
    guard case .carried = try fate(of: frame, at: port) else { return false }
    return true
  }

  /// Infers the egress port from counters, because a test run does not report the redirect target.
  private func exit(since before: [PortIndex: (sent: UInt64, queued: UInt64)]) -> PortIndex? {
    counts.first { $1.sent != before[$0]?.sent }?.key
  }

  private var counts: [PortIndex: (sent: UInt64, queued: UInt64)] {
    var all: [PortIndex: (sent: UInt64, queued: UInt64)] = [:]
    for port in links.keys {
      all[port] = programs.counts(of: UInt32(port.number)).reduce((0, 0)) {
        ($0.0 + $1.sent_frames, $0.1 + $1.queued)
      }
    }
    return all
  }
}

private struct NoHost: IdleHost {}

/// A fake engine that only supplies MAC learning events.
private final class StubEngine: IdleEngine, PuntPathEngine {
  let learnEvents = Mutex<[MACLearnEvent]>([])

  var puntPathClosers: [@Sendable () -> Void] { [] }

  func openPuntPath(
    at interface: Int32, underlay: PortIndex, memory: any PuntMemory
  ) throws(EngineFailure) -> Bool {
    false
  }
  func puntPathDrops(of kind: PortKind) -> UInt64 { 0 }
  func cedeUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure) -> Bool { true }
  func reclaimUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure) {}

  func takeLearnEvents(_ body: (MACLearnEvent) -> Void) {
    for learnEvent in learnEvents.withLock({ $0 }) { body(learnEvent) }
    learnEvents.withLock { $0 = [] }
  }

  func status(of port: PortIndex) -> PortStatus? {
    PortStatus(mode: .segments, reason: "", programIdentifier: 0, zeroCopy: false, queueCount: 1)
  }
}
