// SPDX-License-Identifier: Apache-2.0

import DataplaneTestSupport
import Forwarding
import Foundation
import TestSupport
import Testing

@testable import ControlPlane
@testable import ControlTypes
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
        // Ordering is enforced for only 100 ms, so retry if the machine stalls.
        for _ in 0..<100 {
          let began = ContinuousClock.now
          try puntOne(bench, from: from, to: to)
          var carried = [try bench.carries(from: from, to: to)]
          let otherFate = try bench.fate(of: frame, at: port)
          for _ in 0..<3 {
            // Leave one frame pending in the first round only.
            for mark in bench.unsentMarks?.dropLast(carried.count == 1 ? 1 : 0) ?? [] {
              bench.recordSent(mark)
            }
            carried.append(try bench.carries(from: from, to: to))
          }
          guard ContinuousClock.now - began < .milliseconds(80) else { continue }
          #expect(carried == [false, false, true, true])
          #expect(otherFate != .punted(frame, from: port))
          return
        }
        Issue.record("no try took less than 80 ms")
      }
    }

    @Test func flowWhoseFramesWereLostIsCarriedAfterAWhile() throws {
      try FastPathBench.run { bench throws in
        try puntOne(bench, from: 0, to: 1)
        Thread.sleep(forTimeInterval: 0.12)
        #expect(try bench.carries(from: 0, to: 1))
      }
    }

    private func puntOne(_ bench: FastPathBench, from: Int, to: Int) throws {
      bench.unsentMarks = []
      bench.fastPath.setCarrying(false)
      #expect(try !bench.carries(from: from, to: to))
      bench.fastPath.setCarrying(true)
    }
  }
}
