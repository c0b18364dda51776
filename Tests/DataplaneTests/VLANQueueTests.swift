// SPDX-License-Identifier: Apache-2.0

import DataplaneTestSupport
import Forwarding
import Testing

/// The VLAN of a kernel-bypass underlay, around a memif queue.
struct VLANQueueTests {
  private let client: MemifClient
  private let bench: MemifBench

  init() throws {
    client = try MemifClient(order: 6, bufferLength: 16_384)
    bench = try MemifBench()
    bench.vlan = 0x123
    #expect(bench.handle(client.handshake) == nil)
    client.receive()
  }

  private func tagged(_ frame: [UInt8], with tag: [UInt8] = [0x81, 0, 0x01, 0x23]) -> [UInt8] {
    Array(frame.prefix(12)) + tag + frame.dropFirst(12)
  }

  private func forwarded() -> [[UInt8]] {
    bench.bridge.worker.runIteration(times: 2)
    return bench.bridge.drain()[port(1)] ?? []
  }

  private func expectNothingLost() throws {
    bench.bridge.worker.runIteration(times: 2)
    #expect(try bench.bridge.account.isBalanced)
    #expect(bench.bridge.knownChunkCount == bench.bridge.options.frameCount)
  }

  @Test func framesOfAllLengthsLoseAndGainTheTag() throws {
    for length in [14, 15, 60, 1514, 9014] + Array(3578...3590) + Array(3834...3846) {
      let out = opaqueFrame(from: 5, to: 1, length: length)
      let back = opaqueFrame(from: 1, to: 5, length: length)
      client.send(tagged(out))
      #expect(forwarded() == [out], "\(length)")
      try bench.bridge.pass(back, into: port(1))
      #expect(client.receive() == [tagged(back)], "\(length)")
    }
    try expectNothingLost()
  }

  @Test func onlyTheOwnVLANIsReceivedWithAnyPriority() throws {
    let good = opaqueFrame(from: 5, to: 1, length: 60)
    let strangers = [
      good, tagged(good, with: [0x81, 0, 0x01, 0x24]), tagged(good, with: [0x81, 0, 0, 0]),
      tagged(good, with: [0x88, 0xA8, 0x01, 0x23]), Array(tagged(good).prefix(17)), [1],
    ]
    for stranger in strangers {
      client.send(stranger)
      client.send(tagged(good, with: [0x81, 0, 0xF1, 0x23]))
    }
    #expect(forwarded() == Array(repeating: good, count: 6))
    #expect(try bench.bridge.account.dropped(.otherVLAN) == 6)
    try expectNothingLost()
  }

  @Test func framesThatFindTheRingFullAreDroppedOnce() throws {
    let frame = opaqueFrame(from: 1, to: 5, length: 60)
    for _ in 0..<70 { try bench.bridge.pass(frame, into: port(1)) }
    #expect(client.receive() == Array(repeating: tagged(frame), count: 64))
    #expect(try bench.bridge.account.dropped(.transmitRingFull) == 6)
    try expectNothingLost()
  }
}
