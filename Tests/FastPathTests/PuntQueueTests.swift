// SPDX-License-Identifier: Apache-2.0

import DataplaneTestSupport
import Forwarding
import Foundation
import HostNetwork
import TestSupport
import Testing
import Wire

@testable import Components
@testable import FastPath

/// Whether a punted frame with this skb mark is in a bulk queue.
func isBulk(_ mark: UInt32) -> Bool { mark & 1 << 12 != 0 }

extension LoadedPrograms {
  /// Checks how containers, peers and flows share the punt queues.
  @Suite struct PuntQueueTests {
    /// Sends frames to an unknown MAC address, 8 KiB each by their charge. Returns the marks of the
    /// frames that were queued.
    private func flood(
      _ bench: FastPathBench, from number: Int, count: Int, sourcePort: UInt16 = 1
    ) throws -> [UInt32] {
      let frame = FrameBuilder(sourceMAC: stationMAC(50), destinationMAC: stationMAC(51))
        .udp(sourcePort: sourcePort, destinationPort: 2)
      let interface = try #require(bench.links[port(number)]).own.index
      let program = bench.programs.descriptor(of: .station)
      return try (0..<count).map { _ in try ProgramRun(program, frame, at: interface).mark }
        .filter { $0 != 0 }
    }

    @Test(arguments: [8, 24]) func floodingContainersLeaveAShareToOthers(count: Int) throws {
      try FastPathBench.run { bench throws in
        let flooders = 10..<10 + count
        for number in flooders { try bench.plug(port(number), frameLengthMax: 1514) }
        var queued: [Int: [UInt32]] = [:]
        for _ in 0..<8192 / count / 16 {
          for number in flooders {
            queued[number, default: []] += try flood(bench, from: number, count: 16)
          }
        }
        // The pool of 24 MiB holds 3,072 such frames. One more passes per clock tick.
        let share = 3072 / (count + 1)
        #expect(queued.values.allSatisfy { share * 3 / 4...share * 3 / 2 ~= $0.count })
        #expect(try flood(bench, from: 4, count: 8).count == 8)

        // The flooders' shares return to the pool although they send nothing more.
        for mark in queued.values.joined() { bench.recordSent(mark) }
        #expect(try flood(bench, from: 5, count: 1000).count == 1000)
      }
    }

    @Test func idleWorkerDoesNotRenewTheQuotaAtABusyWorker() throws {
      try FastPathBench.run(workerCount: 2) { bench throws in
        let marks = try flood(bench, from: 4, count: 1700)
        let passed = try (2..<18).map { try flood(bench, from: 4, count: 40, sourcePort: $0).count }
        #expect(marks.count < 1700 && passed.contains(40) && passed.contains { $0 < 20 })
      }
    }

    @Test func framesFollowTheirBucketToAWorkerThatWasAdded() throws {
      try FastPathBench.run { bench throws in
        let (first, added) = (bench.programs.backlogs, try bench.programs.addBacklogs(of: 5))
        let steering = PuntSteering(first.words)
        steering.enable()
        let plan = LanePlan(workerCount: 1, remoteWorkerCount: 8, arePortsOpen: true)
        for port in UInt16(1)...40 {
          let frame = FrameBuilder(sourceMAC: stationMAC(50), destinationMAC: stationMAC(51))
            .udp(sourcePort: port, destinationPort: 2)
          let hash = outerSourcePort(flowHash(frame.span))
          let bucket = Int(plan.lane(worker: 0, flowHash: hash).number) - 1
          for (worker, memory) in [(0, first), (5, added)] {
            steering.assign(bucket, to: worker)
            #expect(try flood(bench, from: 4, count: 1, sourcePort: port).count == 1)
            #expect(PuntSteering.takeWork(of: bucket, in: memory.words) == 12)
          }
        }
        let queues = [2, 3].map { PuntBacklogs(added.words, queue: PuntQueue(index: $0)) }
        #expect(queues[0].punted + queues[1].punted == 40 * 8)
      }
    }

    @Test func flowStaysInTheBulkQueueUntilItsLastFrameThereIsSent() throws {
      try FastPathBench.run { bench throws in
        var marks = try flood(bench, from: 4, count: 100)
        #expect(marks.prefix(24).allSatisfy { !isBulk($0) } && marks.suffix(50).allSatisfy(isBulk))
        for mark in marks.dropLast() { bench.recordSent(mark) }
        #expect(try flood(bench, from: 4, count: 1, sourcePort: 2).map(isBulk) == [false])
        #expect(try flood(bench, from: 5, count: 1).map(isBulk) == [false])
        marks = try flood(bench, from: 4, count: 1)
        #expect(marks.map(isBulk) == [true])
        bench.recordSent(marks[0])
        #expect(try flood(bench, from: 4, count: 1).map(isBulk) == [false])
      }
    }

    @Test func floodOfNewFlowsLeavesOtherContainersSparseAndCollisionsKeepTheOrder() throws {
      try FastPathBench.run { bench throws in
        func round() throws -> [UInt32] {
          try (1...700).flatMap { try flood(bench, from: 4, count: 1, sourcePort: $0) }
        }
        let first = try round()
        #expect(first.count(where: isBulk) > 350)
        #expect(try flood(bench, from: 5, count: 1).map(isBulk) == [false])
        for mark in first where !isBulk(mark) { bench.recordSent(mark) }
        #expect(try zip(first, round()).allSatisfy { !isBulk($0) || isBulk($1) })
      }
    }

    @Test func workersLimitHoldsUntilItExpires() throws {
      try FastPathBench.run { bench throws in
        let backlogs = PuntBacklogs(
          bench.programs.backlogs.words, queue: PuntQueue(isUnderlay: false, isBulk: true))
        backlogs.setLimit(2048, until: .max)
        let marks = try flood(bench, from: 4, count: 1000).filter(isBulk)
        #expect(128..<500 ~= marks.count && backlogs.length == marks.count * 8)
        backlogs.setLimit(2048, until: 1)
        #expect(try flood(bench, from: 4, count: 500).count == 500)

        let later = coarseTime() + 1_000_000_000_000
        #expect(backlogs.takeWait(at: later) == nil)
        bench.recordSent(marks[0])
        #expect(try 999...1600 ~= #require(backlogs.takeWait(at: later)) / 1_000_000_000)
      }
    }

    @Test func laneKeepsItsQueueWhenItsMarkingChanges() throws {
      try FastPathBench.run { bench throws in
        bench.fastPath.setCarrying(false)
        let (frame, _) = Site.arrival(of: Site.datagram(from: 5, to: 0), from: 5)
        var (byTTL, byPort) = (frame, frame)
        (byTTL[34], byTTL[35], byTTL[22]) = (frame[36], frame[37], frame[22] + 7)
        byPort.replaceSubrange(34..<36, with: octets(Lane.firstPort + 7))
        let interface = try #require(bench.links[.underlay]).own.index
        let program = bench.programs.descriptor(of: .outer)
        let marks = try (0..<400).map { _ in try ProgramRun(program, byTTL, at: interface).mark }
        for mark in marks.dropLast() { bench.recordSent(mark) }
        #expect(try isBulk(ProgramRun(program, byPort, at: interface).mark))
      }
    }

    @Test func floodingPeerLeavesItsOtherLanesAndOtherPeersSparse() throws {
      try FastPathBench.run { bench throws in
        bench.fastPath.setCarrying(false)
        let (frame, _) = Site.arrival(of: Site.datagram(from: 5, to: 0), from: 5)
        let interface = try #require(bench.links[.underlay]).own.index
        func mark(changing offset: Int? = nil) throws -> UInt32 {
          var frame = frame
          if let offset { frame[offset] ^= 1 }
          return try ProgramRun(bench.programs.descriptor(of: .outer), frame, at: interface).mark
        }
        let marks = try (0..<14_000).map { _ in try mark() }
        #expect(marks.contains(0))
        for mark in marks where mark != 0 && !isBulk(mark) { bench.recordSent(mark) }
        // The TTL, the source address and the source port.
        #expect(try [22, 29, 35].map(mark).allSatisfy { $0 != 0 && !isBulk($0) })
      }
    }
  }
}
