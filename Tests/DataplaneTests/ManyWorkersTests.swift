// SPDX-License-Identifier: Apache-2.0

import DataplaneTestSupport
import Inet
import Routing
import Tables
import TestSupport
import Testing
import XDP

@testable import Dataplane
@testable import Forwarding
@testable import SimulatedPorts

/// Checks that shared writes and memory do not grow with the number of workers or queues.
/// `Benchmarks/check` counts the instructions.
struct ManyWorkersTests {
  private typealias Bed = FilterBed

  /// The workers take turns. Each opens a connection to a service, and denies another.
  @Test(arguments: [1, 2, 8, 32]) func newConnectionsRarelyWriteSharedCounters(workers: Int) throws
  {
    let bed = try Bed()
    bed.filter(1, egress: [Bed.admit(2, to: 8080), Bed.admit(3, to: 8080), Bed.rest])
    bed.serve([2: 1, 3: 1])
    let (tables, table) = (bed.tables, bed.tables.connections)
    var memory = FrameMemory(memory: try MappedMemory(length: 4096, name: "test"))
    let allocated = memory.allocateFrame(length: 50)
    let frame = try #require(allocated)
    let frontend = tables.target(Bed.socket((Bed.service, 80)), transport: 17)
    let account = ConntrackQuotas.ChargedAccounts(openedAt: port(1)).opener
    func counters() -> [Int] {
      [table.shares.freeCount, table.shares.count(of: account), Int(tables.words[frontend + 2])]
    }
    var (writeCount, chosen) = (0, [UInt8: Int]())
    for number in 0..<4096 {
      let before = counters()
      for server in [4, Bed.service] {
        let bytes = Bed.frame((1, UInt16(1000 + number)), (server, 80))
        memory.scatter(bytes.span, into: frame, at: 0)
        _ = Conntrack(tables: tables.forWorker(number % workers), port: port(1), direction: .egress)
          .pass(frame, &memory)
      }
      chosen[memory.bytes(of: frame)[33], default: 0] += 1
      if number >= 2048 { writeCount += zip(before, counters()).count { $0 != $1 } }
    }
    // Two entries per connection, two accounts, and one write per 32 entries.
    #expect(writeCount == 2048 / 8)
    #expect(8192 - 63 * workers...8192 ~= table.shares.count(of: account))
    #expect(abs(chosen[2, default: 0] - 2048) <= workers)
    #expect(bed.bridge.model.tracker.takeDenials().map(\.count) == [4096])
    #expect(bed.bridge.model.tracker.takeDenials().isEmpty)
  }

  @Test func workerVisitsOnlyTheRingsThatHaveFrames() throws {
    let shared = try HandoffMemory(workerCount: 32)
    let events = [CInt](repeating: -1, count: 32)
    var memory = FrameMemory(memory: try MappedMemory(length: 16 * 4096, name: "test"))
    let allocated = memory.allocateFrame(length: 50)
    let frame = try #require(allocated)
    var receiver = HandoffRings(worker: 7, memory: shared, wakeEvents: events)
    for worker in [0, 8, 31] {
      var sender = HandoffRings(worker: worker, memory: shared, wakeEvents: events)
      for _ in 0...worker / 31 { _ = sender.send(frame, to: 7, port: UInt16(worker), from: memory) }
      sender.publish()
    }
    #expect((0..<32).filter { shared.doorbell(of: $0).isRung } == [7])
    for expected in [[0, 8, 31], [31], []] as [[UInt16?]] {
      let ready = receiver.takeReadyPeers()
      var senders: [UInt16?] = []
      for place in 0..<31 where ready >> place & 1 == 1 {
        senders.append(receiver.next(at: place, into: &memory)?.port)
        receiver.release(at: place)
      }
      #expect(senders == expected)
    }
  }

  @Test func queuesOfContainersAreSpreadOverAllWorkers() {
    let firsts = (8..<16).map {
      PortRequest(
        port: port($0), kind: .station, interface: "", interfaceIndex: 1,
        queues: QueueCounts(receive: 4, transmit: 4), frameLengthMax: 1514
      ).firstWorker(of: 32)
    }
    #expect(firsts == [0, 4, 8, 12, 16, 20, 24, 28])
  }

  @Test func eightNICRingsOf2048LeaveHalfOfTheChunks() throws {
    var memory = FrameMemory(memory: try MappedMemory(length: 16_384 * 4096, name: "test"))
    let ends = try WorkerResources(frameCount: 1)
    let losses = DriverDropCounter(worker: ends.counters, port: ends.strayCounters)
    for slot in 0..<8 as Range<UInt16> {
      let rings = try SimulatedXDPRings(capacity: 2048)
      defer { withExtendedLifetime((rings, ends)) {} }
      var nic: [UInt64] = []
      var batch = Batch()
      var kernel = rings.kernelHalf()
      var queue = AFXDPQueue(
        rings: rings.socketHalf(), descriptor: -1, kind: .underlay, frameLengthMax: 1514,
        fillTarget: 512,
        chunkCountMax: UInt32(PacketBufferBudget.zeroCopyShare(queueCount: 8, of: 16_384))
      )
      queue.notice(.started(slot: slot), memory: &memory)
      for round in 0..<8 {
        while nic.count < 2048, let chunk = kernel.fill.next() { nic.append(chunk) }
        kernel.fill.release()
        #expect(round == 0 || nic.count == 1024)
        _ = kernel.receive.append(XDPDescriptor(address: nic.removeLast() + 256, length: 64))
        kernel.receive.publish()
        _ = queue.receive(into: &batch, memory: &memory, losses: losses)
        memory.give(batch.frames[0])
        _ = queue.flush(memory: &memory)
      }
    }
    let freeCount = memory.freeCount
    #expect(freeCount == 8192)
  }
}
