// SPDX-License-Identifier: Apache-2.0

import DataplaneTestSupport
import Forwarding
import Foundation
import HostNetwork
import TestSupport
import Testing

@testable import FastPath

extension LoadedPrograms {
  /// Checks how containers share the punt queues.
  @Suite struct PuntQuotaTests {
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
        // The pool of 24 MiB holds 3,072 such frames. One more passes per port and clock tick.
        let share = 3072 / (count + 1)
        #expect(queued.values.allSatisfy { share * 3 / 4...share * 3 / 2 ~= $0.count })
        #expect(try flood(bench, from: 4, count: 8).count == 8)

        // The flooders' shares return to the pool although they send nothing more.
        let backlogs = PuntBacklogs(bench.programs.backlogs.words)
        for marks in queued.values { backlogs.recordConsumed(try #require(marks.last)) }
        // The pool is recounted at most once per tick.
        let tick = coarseTime()
        while coarseTime() == tick { sched_yield() }
        #expect(try flood(bench, from: 5, count: 1000).count == 1000)
      }
    }

    @Test func idleWorkerDoesNotRenewTheQuotaAtABusyWorker() throws {
      try FastPathBench.run(workerCount: 2) { bench throws in
        let last = try #require(flood(bench, from: 4, count: 1100).last)
        let passed = try (2..<18).map { try flood(bench, from: 4, count: 40, sourcePort: $0).count }
        #expect(passed.contains(40) && passed.contains { $0 < 20 })
        let isRenewed = try (0..<2).map { worker in
          let backlogs = PuntBacklogs(bench.programs.backlogs.words, worker: worker)
          backlogs.recordConsumed(last)
          defer { backlogs.recordConsumed(1 << 12 | port(4).mark) }
          return try flood(bench, from: 4, count: 40).count == 40
        }
        #expect(isRenewed[0] != isRenewed[1])
      }
    }
  }
}
