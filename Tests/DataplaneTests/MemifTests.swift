// SPDX-License-Identifier: Apache-2.0

import DataplaneTestSupport
import Forwarding
import Glibc
import Testing

/// Tests the memif rings and handshake by single-stepping a worker.
struct MemifTests {
  private func connect(_ client: MemifClient) throws -> MemifBench {
    let bench = try MemifBench()
    #expect(bench.handle(client.handshake) == nil)
    client.receive()
    return bench
  }

  /// Runs one iteration and returns the frames transmitted on port 1.
  private func runIteration(_ bench: MemifBench) -> [[UInt8]] {
    bench.bridge.worker.runIteration(times: 1)
    return bench.bridge.drain()[port(1)] ?? []
  }

  private func expectNothingLost(_ bench: MemifBench) throws {
    bench.bridge.worker.runIteration(times: 2)
    #expect(try bench.bridge.account.isBalanced)
    #expect(bench.bridge.knownChunkCount == bench.bridge.options.frameCount)
  }

  @Test(arguments: [128, 2048, 16_384])
  func framesOfAllLengthsPassBothWays(bufferLength: Int) throws {
    let client = try MemifClient(order: 10, bufferLength: bufferLength)
    let bench = try connect(client)
    for length in Array(14...140) + Array(190...260) + [
      1514, 1600, 1601, 2048, 2049, 3584, 3585, 9014, 65_499,
    ] {
      let (out, back) = (
        opaqueFrame(from: 5, to: 1, length: length), opaqueFrame(from: 1, to: 5, length: length)
      )
      let short = opaqueFrame(from: 5, to: 1, length: 60)
      for frame in [short, out, short] { client.send(frame) }
      #expect(runIteration(bench) + runIteration(bench) == [short, out, short], "\(length)")
      try bench.bridge.pass(back, into: port(1))
      #expect(client.receive() == [back], "\(length)")
    }
    try expectNothingLost(bench)
  }

  @Test func cursorsWrapAndOrderIsKept() throws {
    let client = try MemifClient(order: 7)
    let bench = try connect(client)
    let frames = (0..<100).map { opaqueFrame(from: 5, to: 1, length: 14 + $0 % 7) }
    for _ in 0..<660 {
      for frame in frames { client.send(frame) }
      guard runIteration(bench) + runIteration(bench) != frames else { continue }
      Issue.record("frames were lost or changed places")
      break
    }
    #expect(try bench.bridge.account.sent == 66_000)
  }

  @Test func clientThatDoesNotReadLosesOnlyWhatDoesNotFit() throws {
    let client = try MemifClient(order: 3, bufferLength: 128)
    let bench = try connect(client)
    let (short, long) = (frame(from: 1, to: 5), frame(from: 1, to: 5, payloadLength: 300))
    for frame in [short, short, short, long, long, short, short, short] {
      try bench.bridge.pass(frame, into: port(1))
    }
    #expect(client.receive() == [short, short, short, long, short, short])
    #expect(try bench.bridge.account.dropped(.transmitRingFull) == 2 && bench.problem == nil)
    try expectNothingLost(bench)
  }

  @Test func descriptorOutsideOfTheMemoryCostsOnlyItsFrame() throws {
    let client = try MemifClient()
    let bench = try connect(client)
    let good = frame(from: 5, to: 1)
    let wrong = [
      (1, 60, 0), (16, 60, 0), (0xFFFF, 60, 0), (0, 60, client.length - 59), (0, 1, 0xFFFF_FFFF),
      (0, 0xFFFF_FFFF, 1), (0, 65_550, 0),
    ]
    for (region, length, offset) in wrong {
      client.send(good)
      client.send(region: region, length: length, offset: offset)
    }
    client.send(length: 60, offset: 0, flags: 1)
    client.send(region: 3, length: 60, offset: 0, flags: 1)
    client.send(length: 60, offset: 0)
    client.send(good)
    #expect(runIteration(bench) == Array(repeating: good, count: 8))
    #expect(try bench.bridge.account.dropped(.descriptorInvalid) == 8 && bench.problem == nil)
    try expectNothingLost(bench)
  }

  @Test(arguments: ["head", "head to it", "no end", "buffer", "shrunk", "shrunk before a frame"])
  func ringThatMakesNoSenseHasTheClientCutOff(harm: String) throws {
    let client = try MemifClient()
    let bench = try connect(client)
    switch harm {
    case "head": client.setHead(257, ring: 0)
    case "head to it": client.setHead(1000, ring: 1)
    case "no end": client.send(length: 60, offset: 0, flags: 1)
    case "buffer": client.write([0, 0, 7, 0], at: client.offset(ofDescriptor: 0, ring: 1))
    case "shrunk": client.shrink()
    default:
      client.send(frame(from: 5, to: 1))
      _ = runIteration(bench)
      client.shrink()
    }
    try bench.bridge.pass(frame(from: 1, to: 5), into: port(1))
    let wanted = harm.hasPrefix("shrunk") ? "its memory shrank" : "a ring makes no sense"
    #expect(bench.problem?.hasPrefix(wanted) == true)
    #expect(try bench.bridge.pass(frame(from: 2, to: 1), into: port(0))[port(1)]?.count == 1)
    try expectNothingLost(bench)
  }

  @Test func clientIsInterruptedOnlyIfItAsksAndCannotMakeThatWait() throws {
    let client = try MemifClient()
    let bench = try connect(client)
    let flags = client.offset(ofRing: 1) + 4
    client.write([1, 0], at: flags)
    try bench.bridge.pass(frame(from: 1, to: 5), into: port(1))
    #expect(!MemifClient.isSignalled(client.events[1]))
    // The client enables interrupts after the frame was sent, and then sleeps.
    client.write([0, 0], at: flags)
    _ = runIteration(bench)
    #expect(MemifClient.isSignalled(client.events[1]))
    // Saturate the eventfd and make it blocking, so that a write would hang.
    var count: UInt64 = 0
    #expect(unsafe read(client.events[1], &count, 8) == 8 && count == 1)
    count = .max - 1
    #expect(
      unsafe write(client.events[1], &count, 8) == 8 && fcntl(client.events[1], F_SETFL, 0) == 0)
    for _ in 0..<1000 {
      try bench.bridge.pass(frame(from: 1, to: 5), into: port(1))
      #expect(!client.receive().isEmpty)
    }
  }

  @Test(arguments: [
    (0, 3, 3, "version 3.0"), (0, 4, 1, "interface id 1"), (0, 8, 1, "mode 1"),
    (0, 0, 2, "type 2"), (0, 0, 6, "INIT has to be"), (1, 0, 3, "INIT has to be"),
    (1, 2, 1, "region 1 is out of turn"), (1, 7, 1, "its file has not"),
    (2, 4, 1, "ring 1 from the client is out of turn"), (2, 6, 1, "not within a region"),
    (2, 8, 8, "multiple of 16"), (2, 8, 16, "cookie"), (2, 11, 200, "not within a region"),
    (2, 12, 15, "more than 16384"), (2, 13, 4, "private header"), (3, 0, 6, "each direction"),
  ])
  func wrongMessageIsRefusedWithASentence(
    message: Int, place: Int, byte: UInt8, sentence: String
  ) throws {
    let client = try MemifClient()
    var messages = client.handshake
    messages[message].bytes[place] = byte
    let refusal = try #require(try MemifBench().handle(messages))
    #expect(refusal.contains(sentence), "\(refusal)")
    #expect(refusal.utf8.count < 96, "the client is told all of it")
  }

  @Test func descriptorsHaveToBeMemoryAndEventCounters() throws {
    let client = try MemifClient()
    for (message, descriptor, sentence) in [
      (1, client.events[0], "is no memory"), (2, client.handshake[1].descriptor, "no eventfd"),
      (1, nil, "without its descriptor"),
    ] {
      var messages = client.handshake
      messages[message].descriptor = descriptor
      #expect(try MemifBench().handle(messages)?.contains(sentence) == true)
    }
  }
}
