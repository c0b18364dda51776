// SPDX-License-Identifier: Apache-2.0

import CWatch
import Dataplane
import DataplaneTestSupport
import Forwarding
import Inet
import TestSupport
import Testing
import Watching

/// Tests flow monitoring and packet capture in a worker.
struct WatchTests {
  private let bridge: MemorySwitch
  private let table: FlowTable
  private let second: UInt64 = 1_000_000_000

  init() throws {
    bridge = try MemorySwitch()
    table = try FlowTable(isForKernel: false, seed: 7)
    for station in 1...2 { bridge.learn(station, at: behind(port: station - 1)) }
    bridge.learn(3, at: behind(endpoint: 0))
    bridge.watch(FlowAndCaptureSinks(flows: table))
  }

  private func builder(from: Int, to: Int) -> FrameBuilder {
    FrameBuilder(
      sourceMAC: stationMAC(from), destinationMAC: stationMAC(to),
      source: IPv4Address(bits: 0x0A20_0010 - UInt32(from)),
      destination: IPv4Address(bits: 0x0A20_0010 - UInt32(to)))
  }

  /// A segment between port 1000 of station 1 and port 2000 of station 2.
  private func send(
    _ flags: UInt8, isAnswer: Bool = false, sequence: UInt8 = 1, data: Int = 0
  ) throws {
    var bytes = builder(from: isAnswer ? 2 : 1, to: isAnswer ? 1 : 2).tcp(
      sourcePort: isAnswer ? 2000 : 1000, destinationPort: isAnswer ? 1000 : 2000, flags: flags,
      payload: Array(repeating: 7, count: data))
    bytes[41] = sequence
    _ = try bridge.pass(bytes, into: port(isAnswer ? 1 : 0))
  }

  private func sweeps(_ count: Int, after seconds: UInt64 = 0) -> [Flow] {
    (0..<count).flatMap { _ in table.sweep(at: FlowTable.now + seconds * second) }
  }

  // MARK: Flows

  @Test func connectionIsToldOfWhileItLastsAndAtItsEnd() throws {
    try send(0x02)
    try send(0x02)
    #expect(sweeps(3).map(\.progress) == [.unanswered])
    try send(0x12, isAnswer: true)
    try send(0x10, data: 100)
    #expect(sweeps(3, after: 60).map(\.progress) == [.open])
    try send(0x11)
    try send(0x11, isAnswer: true)
    let last = sweeps(3)
    try #require(last.count == 1)
    #expect(last[0].hasEnded && last[0].progress == .closed && last[0].isSeenFromStart)
    #expect(last[0].client.address.port == 1000 && last[0].server.location == behind(port: 1))
    #expect(last[0].client.frames == 4 && last[0].client.bytes == 4 * 54 + 100)
    #expect(last[0].server.frames == 2 && last[0].isByWorker && !last[0].isByKernel)
    // Trailing segments must not create a new flow.
    for flags: UInt8 in [0x10, 0x11, 0x04] { try send(flags) }
    #expect(table.flows.isEmpty)
  }

  @Test func portsThatAreUsedAgainMakeAnotherFlow() throws {
    for sequence: UInt8 in 1...3 {
      try send(0x02, sequence: sequence)
      try send(0x14, isAnswer: true)
    }
    #expect(sweeps(3).map(\.progress) == [.rejected, .rejected, .rejected])
  }

  @Test func clientOfAnEarlierConnectionIsWhoHasTheHigherPort() throws {
    try send(0x10, data: 1)
    #expect(table.flows.map(\.client.address.port) == [2000])
    #expect(table.flows.map(\.isSeenFromStart) == [false])
  }

  @Test func echoesAreOneFlowThatEndsInSilence() throws {
    var reply = builder(from: 3, to: 1).echoRequest()
    reply[34] = 0
    _ = try bridge.pass(builder(from: 1, to: 3).echoRequest(), into: port(0))
    _ = try bridge.pass(outer(from: 0, reply), into: MemorySwitch.underlay)
    #expect(sweeps(3).map(\.server.location) == [behind(endpoint: 0)])
    #expect(sweeps(2, after: 9).isEmpty)
    #expect(sweeps(2, after: 3600).map { [$0.client.frames, $0.server.frames] } == [[1, 1]])
  }

  @Test func floodOfConnectionsIsCountedAndLeavesRoomForOthers() throws {
    let captureControl = CaptureControl()
    captureControl.post(FlowAndCaptureSinks(flows: table), for: 0)
    func open(_ count: Int, at place: UInt32) {
      for number in 0..<UInt64(count) {
        var seen = cwatch_sighting()
        (seen.source, seen.destination) = (UInt64(place) << 40 | number, 1 << 47 | 80)
        (seen.protocol, seen.flags, seen.frames, seen.from) = (6, 2, 1, place)
        captureControl.slot.handles.record(&seen)
      }
    }
    open(200_000, at: 1)
    #expect(table.flows.count == 65_536 && table.lostCount == 200_000 - 65_536)
    open(1000, at: 2)
    #expect(table.flows.count > 65_536 + 970)
    #expect(UInt64(sweeps(1).count + sweeps(2, after: 3600).count) + table.lostCount == 201_000)
    open(1000, at: 1)
    #expect(table.flows.count == 1000)
  }

  // MARK: Captures

  private func capture(
    at locations: [Location] = [], _ program: [[UInt64]] = [[6, 0, 0, 1]]
  ) throws
    -> CaptureBuffers
  {
    let capture = try CaptureBuffers.ofAllFrames(program)
    capture.choose(locations)
    bridge.watch(FlowAndCaptureSinks(flows: table, capture: capture))
    return capture
  }

  @Test func portShowsWhatComesInAndLeavesThereWithFloods() throws {
    let capture = try capture(at: [behind(port: 1)])
    let frames = [
      (frame(from: 1, to: 2), 0), (frame(from: 2, to: 3), 1), (frame(from: 1, to: 3), 0),
      (builder(from: 1, to: 2).arpRequest(), 0),
    ]
    for (bytes, number) in frames { _ = try bridge.pass(bytes, into: port(number)) }
    let taken = capture.takeAll()
    #expect(taken.map(\.bytes) == [0, 1, 3].map { frames[$0].0 })
    #expect(taken.map(\.frame.isLeaving) == [true, false, true])
    #expect(taken.allSatisfy { $0.frame.location == behind(port: 1) && $0.frame.drop == nil })
  }

  @Test func droppedFramesHaveTheirReasonAlsoWhenTheyAreSent() throws {
    let capture = try capture()
    _ = try bridge.pass(frame(from: 2, to: 1), into: port(0))
    try bridge.stop(port(1))
    _ = try bridge.pass(frame(from: 1, to: 2), into: port(0))
    #expect(capture.takeAll().map(\.frame.drop) == [DropCause(.samePort), DropCause(.portGone)])
  }

  @Test func packetOfGSOIsCapturedWholeAndCountedAsItsSegments() throws {
    let capture = try capture()
    let packet = builder(from: 1, to: 2).tcp(
      sourcePort: 2, destinationPort: 1, flags: 0x10,
      payload: (0..<9500).map { UInt8(truncatingIfNeeded: $0 * 7) })
    #expect(bridge.pass(packet, OffloadHeader(), into: port(0))[port(1)]?.count == 10)
    #expect(capture.takeAll().map(\.bytes) == [packet])
    #expect(table.flows.map { [$0.client.frames, $0.client.bytes] } == [[10, 9500 + 540]])
  }

  @Test func ringThatIsFullLosesFramesAndGoesOnAroundItsEnd() throws {
    let capture = try CaptureBuffers.ofAllFrames(ringLength: 1 << 17)
    bridge.watch(FlowAndCaptureSinks(capture: capture))
    var takenCount: UInt64 = 0
    for round in 0..<4 {
      let bytes = frame(from: 1, to: 2, payloadLength: 1001 + round)
      for _ in 0..<150 { _ = try bridge.pass(bytes, into: port(0)) }
      let taken = capture.takeAll()
      #expect(taken.count > 100 && taken.allSatisfy { $0.bytes == bytes })
      takenCount += UInt64(taken.count)
    }
    #expect(capture.lostCount > 0 && takenCount + capture.lostCount == 600)
  }

  @Test func randomProgramsNeitherTrapNorChangeAFrame() throws {
    var random = SeededGenerator(seed: testSeed(38))
    let bytes = frame(from: 1, to: 2)
    var takenCount = 0
    for _ in 0..<300 {
      let program = (0..<6).map { _ in
        [256, 3, 3, 80].map { UInt64(random.number(below: $0)) }
      }
      let capture = try capture(at: [], program + [[6, 0, 0, 1]])
      #expect(try bridge.pass(bytes, into: port(0)) == [port(1): [bytes]])
      takenCount += capture.takeAll().count
    }
    #expect(10..<290 ~= takenCount)
  }
}
