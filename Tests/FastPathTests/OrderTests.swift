// SPDX-License-Identifier: Apache-2.0

import DataplaneTestSupport
import Forwarding
import HostNetwork
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane
@testable import FastPath

extension LoadedPrograms {
  /// Checks that a flow is not reordered when it moves from a worker to the kernel.
  @Suite struct OrderTests {
    @Test(arguments: [(0, 1), (0, 5), (5, 0)])
    func flowFollowsItsPuntedFramesUntilTheLastIsSent(from: Int, to: Int) throws {
      try FastPathBench.run { bench in
        let other = Site.builder(from: from, to: to).udp(sourcePort: 1001, destinationPort: 2000)
        var (frame, port) = Site.arrival(of: other, from: from)
        if port == .underlay { frame[35] ^= 1 }
        let clock = try puntOne(bench, from: from, to: to)
        var carried = [try bench.carries(from: from, to: to)]
        let otherFate = try bench.fate(of: frame, at: port)
        for _ in 0..<3 {
          // Leave one frame pending in the first round only.
          for mark in bench.unsentMarks?.dropLast(carried.count == 1 ? 1 : 0) ?? [] {
            bench.recordSent(mark)
          }
          try clock.advance()
          carried.append(try bench.carries(from: from, to: to))
        }
        #expect(carried == [false, false, true, true])
        #expect(otherFate != .punted(frame, from: port))
      }
    }

    @Test func flowWhoseFramesWereLostIsCarriedAfterAWhile() throws {
      try FastPathBench.run { bench throws in
        let clock = try puntOne(bench, from: 0, to: 1)
        try clock.advance(milliseconds: 99)
        #expect(try !bench.carries(from: 0, to: 1))
        try clock.advance(milliseconds: 1)
        #expect(try bench.carries(from: 0, to: 1))
      }
    }

    @Test(arguments: [(0, 1), (0, 5), (5, 0)], [false, true])
    func datagramWaitsForTheLastFragmentBeforeIt(ends: (Int, Int), isIPv6: Bool) throws {
      try FastPathBench.run { bench in
        let frames = Site.fragmentedFlow(from: ends.0, to: ends.1, sourcePort: 9, isIPv6: isIPv6)
          .map { Site.arrival(of: $0, from: ends.0) }
        let clock = OrderClock(bench, at: frames[0].1)
        bench.unsentMarks = []
        bench.fastPath.setCarrying(false)
        for (frame, port) in frames.dropFirst() { _ = try bench.fate(of: frame, at: port) }
        bench.fastPath.setCarrying(true)
        bench.recordSent(try #require(bench.unsentMarks?.first))
        try clock.advance()
        let fate = try bench.fate(of: frames[0].0, at: frames[0].1)
        #expect(fate == .punted(frames[0].0, from: frames[0].1))
      }
    }

    @Test(arguments: [(0, 1), (5, 0)])
    func flowThatSaturatesItsWorkerMovesOnlyAfterItsQueueHasDrained(from: Int, to: Int) throws {
      try FastPathBench.run { bench in
        let (frame, port) = Site.arrival(of: Site.datagram(from: from, to: to), from: from)
        let program = bench.programs.descriptor(of: port == .underlay ? .outer : .station)
        let interface = try #require(bench.links[port]).own.index
        let clock = try puntOne(bench, from: from, to: to)
        var (queue, overtakingCount, dropCount) = ((bench.unsentMarks ?? [])[...], 0, 0)
        // The worker sends one frame for every four that arrive, for 150 ms.
        for step in 0..<20_000 where dropCount < 100 {
          try clock.advance(milliseconds: step < 150 ? 1 : 0)
          let run = try ProgramRun(program, frame, at: interface)
          if run.mark != 0 { queue.append(run.mark) }
          if run.action == .drop { dropCount += 1 } else if run.mark == 0 { overtakingCount += 1 }
          if step % 4 == 3, let mark = queue.popFirst() { bench.recordSent(mark) }
        }
        for mark in queue { bench.recordSent(mark) }
        try clock.advance()
        #expect(overtakingCount == 0 && dropCount == 100)
        #expect(try bench.carries(from: from, to: to))
      }
    }

    /// Returns a clock that stands at the time of the punt.
    private func puntOne(_ bench: FastPathBench, from: Int, to: Int) throws -> OrderClock {
      let (_, port) = Site.arrival(of: Site.datagram(from: from, to: to), from: from)
      let clock = OrderClock(bench, at: port)
      bench.unsentMarks = []
      bench.fastPath.setCarrying(false)
      #expect(try !bench.carries(from: from, to: to))
      bench.fastPath.setCarrying(true)
      try clock.advance()
      return clock
    }
  }
}
