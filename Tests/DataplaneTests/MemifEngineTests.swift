// SPDX-License-Identifier: Apache-2.0

import DataplaneTestSupport
import Forwarding
import Foundation
import Inet
import Routing
import TestSupport
import Testing

@testable import Dataplane

/// Tests memif ports on a running engine, with clients that connect, disconnect and misbehave.
@Suite(.serialized) struct MemifEngineTests {
  @Test func clientComesAndGoesAndCountersStay() throws {
    let bench = try Bench(portCount: 2)
    let sender = try bench.connect(0)
    for round in 1...3 {
      sender.send(frame(from: 10, to: 11))
      #expect(bench.eventually { bench.dropped(.linkDown) == round })
      let receiver = try bench.connect(1)
      #expect(bench.status(1)?.reason == "connected to test?", "no escape reaches a terminal")
      #expect(try MemifClient().connect(to: bench.listeners[1])?.contains("already") == true)
      #expect(bench.status(1)?.reason.contains("refused 1 more") == true)
      bench.expectPassing(from: sender, 10, to: receiver, 11)
      receiver.leave()
      #expect(bench.eventually { bench.status(1)?.isLinkUp == false })
      #expect(bench.status(1)?.reason == "waiting for a client; the last one left")
      #expect(bench.status(1)?.counters[PortCounter.sentFrames.rawValue] == UInt64(round))
    }
    #expect(bench.engine.closePort(port(0)).isEmpty)
    #expect(sender.handle() == "the port is closed")
  }

  @Test func clientsGoOnWithAnotherEngineAndLoseNoFrame() throws {
    var bench = try Bench(portCount: 2)
    let (sender, receiver) = (try bench.connect(0, sending: 2), try bench.connect(1))
    for round in 1...3 {
      // The positions pass the end of the rings.
      for _ in 0..<100 { bench.expectPassing(from: sender, 10, to: receiver, 11, ring: 1) }
      let ports = try (0..<2).map { try #require(bench.engine.releaseMemifPort(port($0))) }
      #expect(bench.status(0) == nil)
      let waiting = (0..<20).map { opaqueFrame(from: 10, to: 11, length: 60 + $0 + round) }
      for frame in waiting { sender.send(frame, ring: 1) }
      bench = try Bench(portCount: 2, inheriting: ports)
      #expect(bench.status(0)?.isLinkUp == true && bench.status(0)?.queueCount == 2)
      var arrived: [[UInt8]] = []
      #expect(
        bench.eventually {
          arrived += receiver.receive()
          return arrived.count >= waiting.count
        })
      #expect(arrived == waiting)
    }
    #expect(bench.engine.closePort(port(0)).isEmpty)
    #expect(sender.handle() == "the port is closed", "the first message since CONNECTED")
  }

  @Test func handshakeEndsWithAnotherEngine() throws {
    let old = try Bench(portCount: 2)
    let (sender, receiver) = (try MemifClient(), try old.connect(1))
    #expect(sender.connect(to: old.listeners[0], saying: Array(sender.handshake[..<3])) == nil)
    let ports = try (0..<2).map { try #require(old.engine.releaseMemifPort(port($0))) }
    let bench = try Bench(portCount: 2, inheriting: ports)
    #expect(bench.status(0)?.isLinkUp == false)
    #expect(sender.say(Array(sender.handshake[3...])) == nil)
    bench.expectPassing(from: sender, 10, to: receiver, 11)
  }

  @Test(arguments: [
    "region 0 is empty", "region 0 is no memory", "has no eventfd", "lacks the cookie",
    "a message of 5 bytes", "INIT has to be the first", "a ring makes no sense",
  ])
  func badInputInAHandoverDisconnectsOnlyThatClient(reason: String) throws {
    let old = try Bench(portCount: 3)
    let (sender, receiver, harmful) = (try old.connect(0), try old.connect(1), try old.connect(2))
    var ports = try (0..<3).map { try #require(old.engine.releaseMemifPort(port($0))) }
    var messages = try #require(ports[2].client).handshake
    let (region, event) = (try #require(messages[1].descriptor), harmful.events[0])
    switch reason {
    case "region 0 is empty": harmful.shrink()
    case "region 0 is no memory": dup2(event, region)
    case "has no eventfd": dup2(region, try #require(messages[2].descriptor))
    case "lacks the cookie": harmful.write([0], at: harmful.offset(ofRing: 1))
    case "a message of 5 bytes": messages[3].bytes.removeLast(123)
    case "INIT has to be the first": messages.removeFirst()
    default: harmful.write([0, 128], at: harmful.offset(ofRing: 0) + 64)
    }
    ports[2].client?.handshake = messages
    let bench = try Bench(portCount: 3, inheriting: ports)
    #expect(harmful.handle()?.contains(reason) == true)
    #expect(bench.status(2)?.reason.contains(reason) == true)
    bench.expectPassing(from: sender, 10, to: receiver, 11)
    bench.expectPassing(from: sender, 10, to: try bench.connect(2), 12)
  }

  @Test func clientThatStallsInItsHandshakeMakesRoom() throws {
    let bench = try Bench(portCount: 1)
    let stalled = try MemifClient()
    #expect(stalled.connect(to: bench.listeners[0], saying: Array(stalled.handshake[..<2])) == nil)
    _ = try bench.connect(0)
    #expect(stalled.handle() == "another one came before it had connected")
  }

  @Test func allQueuesAreServedByFewerWorkersAndReachOneRing() throws {
    let bench = try Bench(portCount: 2, workerCount: 2)
    let (sender, receiver) = (try bench.connect(0, sending: 5), try bench.connect(1))
    #expect(bench.status(0)?.queueCount == 5)
    for ring in 0..<5 { bench.expectPassing(from: sender, 10, to: receiver, 11, ring: ring) }
    #expect(bench.workers(of: 0) == [0, 1, 0, 1, 0] && bench.workers(of: 1) == [1])
    #expect(bench.eventually { bench.account.handedOver == 3 && bench.account.isBalanced })
  }

  @Test func clientsWithOneQueueAreSpreadOverTheWorkers() throws {
    let bench = try Bench(portCount: 5, workerCount: 3)
    let clients = try (0..<4).map { try bench.connect($0) }
    #expect((0..<4).flatMap(bench.workers) == [0, 1, 2, 0])
    clients[2].leave()
    #expect(bench.eventually { bench.workers(of: 2).isEmpty })
    let last = try bench.connect(4)
    #expect(bench.workers(of: 4) == [2])
    withExtendedLifetime((clients, last)) {}
  }

  @Test func portStartsNoWorkerAndAWorkerStopsOnlyWithoutQueues() throws {
    let bench = try Bench(portCount: 2, workerCount: 2, ceiling: 4)
    let (sender, receiver) = (try bench.connect(0), try bench.connect(1))
    #expect(bench.engine.workers().count == 1)
    // The second worker finds the handoff rings as the first has left them.
    for _ in 0..<2 {
      try bench.engine.startWorker(on: 0, Engine.Layout())
      #expect(bench.move(1, to: 1) && !bench.engine.retireWorker(beyond: 1))
      bench.expectPassing(from: sender, 10, to: receiver, 11)
      bench.expectPassing(from: receiver, 11, to: sender, 10)
      #expect(bench.move(1, to: 0) && bench.engine.retireWorker(beyond: 1))
    }
    #expect(bench.engine.workers().map(\.isActive) == [true, false])
    #expect(bench.status(1)?.counters[PortCounter.sentFrames.rawValue] == 2)
  }

  /// Three clients send in a circle, so each move concerns a sender, a receiver and a third worker.
  @Test func numberedFramesStayInOrderWhileQueuesMove() throws {
    let bench = try Bench(portCount: 3, workerCount: 3)
    let clients = try (0..<3).map { try bench.connect($0) }
    let ports = try (0..<3).map { try #require(bench.engine.device(of: port($0))?.port) }
    let moves = (0..<60).map { step in
      QueueMoverThread.Move(
        port: ports[step % 3], number: 0,
        worker: (step % 3 + (step / 3 + 1) * (1 + step % 3 % 2)) % 3)
    }
    let mover = try QueueMoverThread(moves)
    var (sent, received, isInOrder) = ([0, 0, 0], [0, 0, 0], true)
    func numbered(_ number: Int, from index: Int) -> [UInt8] {
      frame(from: 10 + index, to: 10 + (index + 1) % 3).dropLast(4) + MemifClient.number(number, 4)
    }
    let hasAllArrived = bench.eventually {
      for index in 0..<3 {
        for frame in clients[(index + 1) % 3].receive() {
          isInOrder = isInOrder && frame == numbered(received[index], from: index)
          received[index] += 1
        }
        while !mover.isFinished, sent[index] < received[index] + 100,
          clients[index].send(numbered(sent[index], from: index))
        {
          sent[index] += 1
        }
      }
      return mover.isFinished && (sent == received || !isInOrder)
    }
    #expect(mover.join() == 60 && hasAllArrived && isInOrder, "\(received) of \(sent)")
    #expect(bench.eventually { bench.account.isBalanced && bench.account.held == 0 })
    let counted = (0..<3).map { bench.status($0)?.counters[PortCounter.receivedFrames.rawValue] }
    #expect(counted == sent.map { UInt64($0) })
  }

  @Test func queueStaysWhileFaultsAreInjectedOrItsPortIsSuspended() throws {
    let bench = try Bench(portCount: 1, workerCount: 2)
    let client = try bench.connect(0)
    try bench.engine.setFaults(FaultInjectionRates(seed: 1, reordering: 1000), port: port(0))
    #expect(!bench.move(0, to: 1) && bench.status(0)?.polledQueues.map(\.isMovable) == [false])
    try bench.engine.setFaults(nil, port: port(0))
    #expect(bench.move(0, to: 1))
    try bench.engine.device(of: port(0))?.port.suspendQueues()
    #expect(!bench.move(0, to: 0))
    withExtendedLifetime(client) {}
  }

  @Test func timeIsChargedToTheQueuesThatHadFrames() throws {
    let bench = try Bench(portCount: 3)
    let clients = try (0..<3).map { try bench.connect($0) }
    bench.expectPassing(from: clients[0], 10, to: clients[2], 12)
    let queues = bench.engine.pool.polled.withLock { $0.sample(loads: [0.5], seconds: 1) }
    #expect(queues.map(\.share) == [1, 0, 0] && queues.map(\.partner) == [2, nil, nil])
    #expect((0..<3).map { bench.status($0)?.polledQueues.first?.load } == [0.5, 0, 0])
  }

  @Test func silentPortsAreLeftToInterruptsAndWakeTheWorker() throws {
    let bench = try Bench(portCount: 12, idle: .spin)
    let clients = try (0..<12).map { try bench.connect($0) }
    #expect(bench.eventually { clients.count { $0.isAskedForInterrupts() } == 4 })
    for (number, client) in clients.enumerated().dropFirst().reversed() {
      bench.expectPassing(from: client, 10 + number, to: clients[0], 10)
    }
  }

  @Test func dropsAreCountedForTheirPortAndNotForItsSuccessor() throws {
    let bench = try Bench(portCount: 2, workerCount: 2)
    let sender = try bench.connect(0)
    sender.send(frame(from: 10, to: 11))
    #expect(bench.eventually { bench.status(1)?.transmitDrops[.linkDown] == 1 })
    let stalled = try bench.connect(1)
    for count in 2...300 {
      sender.send(frame(from: 10, to: 11))
      try #require(bench.eventually { bench.account.received == count })
    }
    // The other worker, which sends to that port, may not have run yet.
    #expect(
      bench.eventually {
        let count = bench.dropped(.transmitRingFull)
        return count > 0 && bench.status(1)?.transmitDrops[.ringFull] == UInt64(count)
      })
    #expect(bench.status(0)?.transmitDrops == TransmitDrops())
    #expect(bench.eventually { bench.account.isBalanced })
    let request = try #require(bench.engine.device(of: port(1))).port.request
    withExtendedLifetime(stalled) { #expect(bench.engine.closePort(port(1)).isEmpty) }
    try bench.engine.openPort(request)
    #expect(bench.status(1)?.transmitDrops == TransmitDrops())
    for cause in TransmitDrops.Cause.allCases {
      #expect(TransmitDrops.Cause(cause.reason) == cause)
    }
    #expect(TransmitDrops.Cause.count == TransmitDrops.Cause.allCases.count)
  }

  @Test func sleepingWorkerAsksForInterrupts() throws {
    let bench = try Bench(portCount: 2)
    let (sender, receiver) = (try bench.connect(0), try bench.connect(1))
    for _ in 0..<5 {
      #expect(bench.eventually { sender.isAskedForInterrupts() })
      bench.expectPassing(from: sender, 10, to: receiver, 11)
    }
  }

  /// The client corrupts descriptors while the worker reads them, then truncates its shared memory.
  @Test func harmfulClientCostsOthersNothing() throws {
    let bench = try Bench(portCount: 3)
    let (sender, receiver, harmful) = (
      try bench.connect(0), try bench.connect(1), try bench.connect(2)
    )
    for round in 0..<300 {
      for _ in 0..<20 { harmful.send(frame(from: 12, to: 12)) }
      for cursor in 0..<UInt16(256) {
        let wild = [0, 0, 0, 0, 255, 255, UInt8(round & 1) * 255, 0, 0, 240, 255, 255] as [UInt8]
        harmful.write(wild, at: harmful.offset(ofDescriptor: cursor, ring: 0))
      }
      bench.expectPassing(from: sender, 10, to: receiver, 11)
    }
    harmful.shrink()
    sender.send(frame(from: 10, to: 12))
    #expect(harmful.handle()?.hasPrefix("its memory shrank") == true)
    #expect(bench.status(2)?.reason.contains("was cut off: its memory shrank") == true)
    bench.expectPassing(from: sender, 10, to: receiver, 11)
    bench.expectPassing(from: sender, 10, to: try bench.connect(2), 12)
    #expect(bench.eventually { bench.account.isBalanced })
  }

  /// A datagram socket pair replaces the tap, which needs root. Integration tests use a real tap.
  @Test func underlayGivesItsTapAllThatIsNotTheOverlays() throws {
    let bench = try Bench(portCount: 1)
    var ends: [CInt] = [-1, -1]
    let kind = CInt(SOCK_DGRAM.rawValue | SOCK_NONBLOCK.rawValue)
    try #require(unsafe socketpair(AF_UNIX, kind, 0, &ends) == 0)
    defer { for end in ends { close(end) } }
    try bench.open(.underlay, tap: ends[0])
    let (station, wire) = (try bench.connect(0), try bench.connect(1))
    let inner = frame(from: 20, to: 10)
    var otherPort = outer(from: 0, inner)
    otherPort[37] += 1
    for frame in [otherPort, outer(from: 0, inner), opaqueFrame(from: 1, to: 2, length: 60)] {
      wire.send(frame)
    }
    #expect(bench.eventually { station.receive() == [inner] })
    var buffer = [UInt8](repeating: 0, count: 2048)
    for wanted in [otherPort, opaqueFrame(from: 1, to: 2, length: 60)] {
      var length = -1
      #expect(
        bench.eventually {
          length = unsafe read(ends[1], &buffer, 2048)
          return length > 0
        })
      #expect(Array(buffer.prefix(max(length, 0))) == wanted)
    }
    #expect(unsafe write(ends[1], otherPort, otherPort.count) == otherPort.count)
    #expect(bench.eventually { wire.receive() == [otherPort] })
    #expect(bench.eventually { bench.account.sent == 4 && bench.account.isBalanced })
  }
}

/// An engine with station 10 + *n* behind port *n*, and one endpoint behind the next port.
private final class Bench {
  let engine: Engine
  private(set) var listeners: [CInt] = []
  private var model: ForwardingModel

  /// Takes over the descriptors of `inheriting`, which has no port or all.
  init(
    portCount: Int, workerCount: Int = 1, idle: IdleMode = .adaptive, ceiling: Int? = nil,
    inheriting released: [ReleasedMemifPort] = []
  ) throws {
    let memory = try SnapshotMemory(pageCount: 512, entryCountMax: 4096)
    model = try ForwardingModel(memory: memory, seed: 1, options: .init())
    for number in 0..<portCount {
      model.addPort(port(number), receivesFloods: true)
      model.learn(
        MACLearnEvent(mac: stationMAC(10 + number).bits, location: behind(port: number)),
        nowSeconds: 0)
    }
    model.addPort(port(portCount), receivesFloods: false)
    _ = model.addEndpoint(
      address: .init(endpointAddress(0)), network: VirtualNetwork(bits: MemorySwitch.network),
      underlayPort: port(portCount))
    _ = model.commit()
    let cores = Array(repeating: 0, count: workerCount)
    var options = Engine.Options(cores: cores, idle: idle, frameCount: 1024)
    options.scaling = ceiling.map(Engine.Scaling.init)
    engine = try Engine(options: options, snapshot: memory)
    guard !released.isEmpty else {
      for _ in 0..<portCount { try open(.station) }
      return
    }
    listeners = released.compactMap(\.listener)
    // Backwards, so that the frames that wait in the first port find the others open.
    for (number, one) in released.enumerated().reversed() {
      var request = request(number, .station)
      request.memifClient = one.client
      try engine.openPort(request)
      for descriptor in one.client?.descriptors ?? [] { close(descriptor) }
    }
  }

  deinit {
    engine.stop()
    for listener in listeners { close(listener) }
  }

  func open(_ kind: PortKind, tap: CInt? = nil) throws {
    listeners.append(MemifClient.listen())
    var request = request(listeners.count - 1, kind)
    request.tap = tap
    try engine.openPort(request)
  }

  private func request(_ number: Int, _ kind: PortKind) -> PortRequest {
    var request = PortRequest(
      port: port(number), kind: kind, interface: "memif", interfaceIndex: 0,
      queues: QueueCounts(receive: 1, transmit: 1), frameLengthMax: 1514,
      overlayAddresses: [UnderlaySocketAddress(MemorySwitch.ownAddress, port: 4789)])
    request.driver = .memif(listener: listeners[number])
    return request
  }

  func connect(_ number: Int, sending: Int = 1) throws -> MemifClient {
    let client = try MemifClient(sending: sending)
    try #require(client.connect(to: listeners[number]) == nil)
    client.receive()
    return client
  }

  func status(_ number: Int) -> PortStatus? { engine.status(of: port(number)) }

  func workers(of number: Int) -> [Int] { status(number)?.polledQueues.map(\.worker) ?? [] }

  func move(_ number: Int, to worker: Int) -> Bool {
    engine.device(of: port(number))?.port.moveQueue(0, to: worker) == true
  }

  var account: FrameAccounting {
    let none = FrameAccounting(values: Array(repeating: 0, count: WorkerCounter.blockCount))
    return engine.workers().reduce(none) { $0 + FrameAccounting(values: $1.counters) }
  }

  func dropped(_ reason: DropReason) -> Int { Int(account.dropped(reason)) }

  /// Polls a condition for about a minute.
  func eventually(_ holds: () -> Bool) -> Bool {
    becomesTrue(every: .microseconds(200), holds)
  }

  func expectPassing(
    from sender: MemifClient, _ source: Int, to receiver: MemifClient, _ destination: Int,
    ring: Int = 0
  ) {
    let sent = frame(from: source, to: destination)
    sender.send(sent, ring: ring)
    #expect(eventually { receiver.receive().contains(sent) })
  }
}
