// SPDX-License-Identifier: Apache-2.0

import CPrograms
import DataplaneTestSupport
import Forwarding
import HostNetwork
import TestSupport
import Testing
import Wire

@testable import Components
@testable import FastPath

extension LoadedPrograms {
  /// Checks how the tc programs fill the ring of sparse frames.
  @Suite struct PuntRingTests {
    private static let queue = PuntQueue(isUnderlay: false, isBulk: false)

    /// A frame for an unknown MAC address, which is charged at least 8 KiB.
    private func datagram(length: Int = 100, fill: UInt8 = 7) -> [UInt8] {
      let head = FrameBuilder(sourceMAC: stationMAC(50), destinationMAC: stationMAC(51))
        .udp(sourcePort: 1, destinationPort: 2)
      return head + repeatElement(fill, count: length - head.count)
    }

    private func run(
      _ frame: [UInt8], on bench: FastPathBench, from number: Int = 4, segmentSize: UInt32 = 0
    ) throws -> ProgramRun {
      try ProgramRun(
        bench.programs.descriptor(of: .station), frame,
        at: #require(bench.links[port(number)]).own.index, segmentSize: segmentSize)
    }

    @Test func framesArriveWholeInEverySlotAndAcrossTheEndOfTheRing() throws {
      try FastPathBench.run { bench throws in
        for number in 0..<600 {
          // A frame between known stations takes one slot, so that the others start in any slot.
          bench.fastPath.setCarrying(false)
          let short = Site.arrival(of: Site.datagram(from: 0, to: 1), from: 0)
          #expect(try bench.fate(of: short.0, at: short.1) == .punted(short.0, from: short.1))
          let long = datagram(length: 100 + number * 5, fill: UInt8(truncatingIfNeeded: number))
          #expect(try bench.fate(of: long, at: port(4)) == .punted(long, from: port(4)))
        }
        let sparse = PuntBacklogs(bench.programs.backlogs.words, queue: Self.queue)
        #expect(sparse.punted == 600 * 9)
      }
    }

    @Test func framesThatTheWorkerHasReadButNotSentAreNeverOverwritten() throws {
      try FastPathBench.run { bench throws in
        let sparse = PuntBacklogs(bench.programs.backlogs.words, queue: Self.queue)
        var marks: [UInt32] = []
        for number in 0..<100 {
          marks.append(try run(datagram(fill: UInt8(number)), on: bench).mark)
          sparse.recordRead(upTo: sparse.punted)
        }
        #expect(marks.firstIndex(where: isBulk) == 64)
        #expect(marks.prefix(64).map(bench.ringFrame) == (0..<64).map { datagram(fill: $0) })
        sparse.release(upTo: 8)
        let later = try (0..<2).map { _ in try run(datagram(), on: bench, from: 5).mark }
        #expect(later.map(isBulk) == [false, true])
      }
    }

    @Test func oneFrameOfEachClockTickWakesASleepingWorker() throws {
      try FastPathBench.run { bench throws in
        let ring = PuntBacklogs(bench.programs.backlogs.words, queue: Self.queue).ring
        func wakes() throws -> Bool {
          let result = try run(datagram(), on: bench)
          #expect(bench.ringFrame(with: result.mark) == datagram())
          bench.recordSent(result.mark)
          return result.action == .redirect
        }
        #expect(try !wakes())
        ring.requestWakeup()
        let start = coarseTime()
        let results = try (0..<200).map { _ in try wakes() }
        // A tick lasts at least a millisecond.
        #expect(results[0] && results.count { $0 } <= (coarseTime() - start) / 1_000_000 + 2)
        #expect(try becomesTrue(wakes), "a lost wakeup is repeated")
        ring.cancelWakeup()
        #expect(try !wakes())
      }
    }

    @Test func gsoPacketsKeepTheirSegmentSizeUnlessTheirHeadersNeedTheSocket() throws {
      try FastPathBench.run { bench throws in
        let ring = PuntBacklogs(bench.programs.backlogs.words, queue: Self.queue).ring
        var stream = datagram(length: 3000)
        stream[23] = IPProtocol.tcp
        var withOptions = stream
        withOptions[14] = 0x46
        let marks = try [stream, withOptions].map { try run($0, on: bench, segmentSize: 1000).mark }
        #expect(marks.map(isBulk) == [false, true])
        let record = try #require(ring.record(at: 0))
        #expect(record.segmentKind == 1 && record.segmentSize == 1000 && record.length == 3000)
      }
    }

    @Test func framesForTheNextDaemonsPuntDeviceStayOutOfTheRing() throws {
      try FastPathBench.run { bench throws in
        #expect(try !isBulk(run(datagram(), on: bench).mark))
        bench.programs.lease[0]?.punt_device += 100
        let result = try run(datagram(), on: bench)
        #expect(isBulk(result.mark) && result.action == .redirect)
      }
    }
  }
}
