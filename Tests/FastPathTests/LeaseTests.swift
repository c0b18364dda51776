// SPDX-License-Identifier: Apache-2.0

import CPrograms
import Config
import DataplaneTestSupport
import Dispatch
import Forwarding
import Inet
import Testing

@testable import Components
@testable import ControlPlane
@testable import FastPath

extension LoadedPrograms {
  @Suite struct LeaseTests {
    @Test func nothingIsCarriedOrTakenFromTheHostOnceTheLeaseHasEnded() throws {
      try FastPathBench.run { bench in
        var lease = try #require(bench.programs.lease[0])
        #expect(lease.end <= DispatchTime.now().uptimeNanoseconds + 300_000_000_000)
        // The programs' clock is up to a tick behind.
        lease.end -= 301_000_000_000
        bench.programs.lease[0] = lease
        let (frame, packet) = (
          Site.datagram(from: 0, to: 1), outer(from: 0, Site.datagram(from: 5, to: 0))
        )
        #expect(try bench.fate(of: frame, at: port(4)) == .punted(frame, from: port(4)))
        #expect(try bench.fate(of: packet, at: .underlay) == .passed(packet))
        bench.emit(.second)
        #expect(try bench.carries(from: 0, to: 1))
        #expect(try bench.carries(from: 5, to: 0))
      }
    }

    @Test func leaseIsAsLongAsTheConfigurationSays() throws {
      try FastPathBench.run { bench in
        var options = Site.options
        options.config.attachments.leaseSeconds = 5000
        let before = DispatchTime.now().uptimeNanoseconds
        bench.emit(.configured(options))
        let begin = try #require(bench.programs.lease[0]).end - 5_000_000_000_000
        #expect(before...DispatchTime.now().uptimeNanoseconds ~= begin)
      }
    }

    @Test func workersGetAllWhileATraceOrTheConfigurationSaysSo() throws {
      try FastPathBench.run { bench in
        let packet = outer(from: 0, Site.datagram(from: 5, to: 0))
        try bench.fastPath.startTrace(TraceFilter(), count: 1)
        bench.emit(.second)
        #expect(try bench.fate(of: packet, at: .underlay) == .punted(packet, from: .underlay))
        #expect(try !bench.carries(from: 0, to: 1))
        bench.fastPath.setCarrying(false)
        bench.fastPath.stopTrace()
        #expect(try !bench.carries(from: 0, to: 1))
        #expect(bench.fastPath.blocker == FastPath.offReason)
        bench.fastPath.setCarrying(true)
        #expect(try bench.carries(from: 0, to: 1))
        #expect(try bench.carries(from: 5, to: 0))
      }
    }

    @Test func senderOfACarriedFrameIsSeenOnce() throws {
      try FastPathBench.run { bench throws in
        #expect(try bench.carries(from: 0, to: 1))
        let marks = [0, 0, 1].map { bench.fastPath.takeSeenFlag(of: Site.stations[$0].mac) }
        #expect(marks == [true, false, false])
        #expect(try bench.carries(from: 0, to: 1))
      }
    }
  }
}
