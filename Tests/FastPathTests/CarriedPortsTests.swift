// SPDX-License-Identifier: Apache-2.0

import CPrograms
import DataplaneTestSupport
import Forwarding
import ForwardingAPI
import HostNetwork
import Inet
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane
@testable import FastPath

extension LoadedPrograms {
  @Suite struct CarriedPortsTests {
    @Test func closedPortNeitherSendsNorReceives() throws {
      try FastPathBench.run { bench throws in
        let (forth, back) = (Site.datagram(from: 0, to: 1), Site.datagram(from: 1, to: 0))
        #expect(try bench.fate(of: forth, at: port(4)) == .carried(forth, to: port(5)))
        _ = bench.fastPath.closePort(port(4), keepsProgram: true)
        #expect(try bench.fate(of: forth, at: port(4)) == .dropped)
        #expect(try bench.fate(of: back, at: port(5)) == .punted(back, from: port(5)))
        // The program stays attached so that the container's frames do not reach the host's stack.
        #expect(try TCPrograms.isAttached(to: bench.index(of: port(4))))
      }
    }

    @Test func portHasAShareOfThePuntPathUntilAWorkerHasDrawnItsFrames() throws {
      try FastPathBench.run { bench throws in
        let request = Site.builder(from: 0, to: 1).arpRequest()
        let program = bench.programs.descriptor(of: .station)
        let marks = try (0..<3000).compactMap { _ in
          let run = try ProgramRun(program, request, at: #require(bench.links[port(4)]).own.index)
          return run.action == .drop ? nil : run.mark
        }
        // Above the quota, one frame passes per clock tick.
        let backlogs = PuntBacklogs(bench.programs.backlogs.words)
        #expect(marks.count >= 1024 && backlogs.refusedCount(of: port(4)) == 3000 - marks.count)
        bench.fastPath.renew()
        #expect(bench.fastPath.quotaProblems.map { $0.message.contains("on own4 ") } == [true])
        let other = Site.builder(from: 1, to: 0).arpRequest()
        #expect(try bench.fate(of: other, at: port(5)) == .punted(other, from: port(5)))
        for mark in marks { bench.recordSent(mark) }
        for _ in 0..<3 {
          #expect(try bench.fate(of: request, at: port(4)) == .punted(request, from: port(4)))
        }
      }
    }

    @Test func portGivesUpTheShortcutWhileItHasAQdisc() throws {
      try FastPathBench.run { bench throws in
        for hasQdisc in [true, false] {
          bench.fastPath.setHasQdisc(hasQdisc, port: port(5))
          #expect(bench.programs.ports[5]?.has_near_peer == (hasQdisc ? 1 : 0))
          #expect(try bench.carries(from: 0, to: 1))
        }
      }
    }

    @Test func closedUnderlayIsTheHostsAgain() throws {
      try FastPathBench.run { bench throws in
        #expect(try TCPrograms.isAttached(to: bench.index(of: .underlay)))
        _ = bench.fastPath.closePort(.underlay, keepsProgram: true)
        #expect(try !TCPrograms.isAttached(to: bench.index(of: .underlay)))
        #expect(try !bench.carries(from: 0, to: 5))
        #expect(bench.fastPath.blocker != nil)
      }
    }

    @Test func portWithFaultsOrOnAVLANIsTheWorkers() throws {
      try FastPathBench.run { bench in
        try bench.fastPath.setFaults(FaultInjectionRates(seed: 1), port: port(4))
        #expect(try !bench.carries(from: 0, to: 1))
        #expect(try !bench.carries(from: 1, to: 0))
        #expect(
          bench.fastPath.status(of: port(4))?.reason == "workers only, because of fault injection")
        try bench.fastPath.setFaults(nil, port: port(4))
        #expect(try bench.carries(from: 0, to: 1))
        #expect(try bench.carries(from: 1, to: 0))

        var request = try bench.request(for: port(4))
        request.vlanRole = .member
        _ = bench.fastPath.closePort(port(4), keepsProgram: true)
        try bench.fastPath.openPort(request)
        try bench.fastPath.setFaults(nil, port: port(4))
        #expect(try !bench.carries(from: 0, to: 1))
        #expect(try !bench.carries(from: 1, to: 0))
      }
    }

    @Test func countersHaveOuterHeadersAndBeginAnewWithAPort() throws {
      try FastPathBench.run { bench in
        #expect(try bench.carries(from: 0, to: 5))
        #expect(try bench.carries(from: 0, to: 1))
        #expect(try bench.carries(from: 5, to: 0))
        #expect(try bench.counters(of: port(4)) == [2, 84, 1, 42])
        #expect(try bench.counters(of: .underlay) == [1, 92, 1, 92])
        _ = bench.fastPath.closePort(port(4), keepsProgram: true)
        try bench.fastPath.openPort(bench.request(for: port(4)))
        #expect(try bench.counters(of: port(4)) == [0, 0, 0, 0])
        #expect(bench.fastPath.report.carried == 3)
      }
    }

    @Test func gsoPacketCountsAndFitsAsItsSegments() throws {
      try FastPathBench.run { bench in
        let packet = Site.builder(from: 0, to: 3).tcp(
          sourcePort: 1, destinationPort: 2, flags: 0x10,
          payload: [UInt8](repeating: 7, count: 2000))
        let fates = try [960, 961].map { try bench.fate(of: packet, at: port(4), segmentSize: $0) }
        #expect(fates == [.carried(packet, to: port(7)), .punted(packet, from: port(4))])
        #expect(try bench.counters(of: port(7)) == [0, 0, 3, 2000 + 3 * 54])
      }
    }

    @Test func portWithoutItsFilterAsksToBeOpenedAgain() throws {
      try FastPathBench.run { bench in
        #expect(bench.fastPath.status(of: port(4))?.programIdentifier == 0)
        TCPrograms.detach(from: try bench.index(of: port(4)))
        #expect(bench.fastPath.status(of: port(4))?.programIdentifier == .max)
      }
    }
  }
}

extension FastPathBench {
  fileprivate func index(of port: PortIndex) throws -> Int32 {
    try #require(links[port]).own.index.rawValue
  }

  /// Returns RX frames, RX bytes, TX frames and TX bytes.
  fileprivate func counters(of port: PortIndex) throws -> [UInt64] {
    let all = try #require(fastPath.status(of: port)).counters
    return [PortCounter.receivedFrames, .receivedBytes, .sentFrames, .sentBytes].map {
      all[$0.rawValue]
    }
  }
}
