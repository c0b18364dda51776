// SPDX-License-Identifier: Apache-2.0

import CPrograms
import DataplaneTestSupport
import Forwarding
import HostNetwork
import Inet
import Routing
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane
@testable import FastPath
@testable import MeshComponents

extension LoadedPrograms {
  /// Tests the tc programs while no daemon runs. `Tests/Clients/restarts` covers real restarts.
  @Suite struct UnattendedTests {
    @Test func arpIsTheWorkersAsLongAsADaemonRunsAndAfterTheLease() throws {
      try FastPathBench.run { bench throws in
        let frame = Self.request(from: 0)
        #expect(try bench.fate(of: frame, at: port(4)) == .punted(frame, from: port(4)))
        bench.lapse()
        #expect(try bench.fate(of: frame, at: port(4)) == .copied)
        #expect(try bench.fate(of: outer(from: 0, Self.request(from: 5)), at: .underlay) == .copied)
        bench.programs.lease[0]?.end = 1
        #expect(try bench.fate(of: frame, at: port(4)) == .punted(frame, from: port(4)))
      }
    }

    @Test func stationThatMovesIsFollowedUntilTheDaemonIsBack() throws {
      try FastPathBench.run { bench throws in
        func exit() throws -> PortIndex? {
          let fate = try bench.fate(of: Site.datagram(from: 0, to: 1), at: port(4))
          if case .carried(_, let exit) = fate { return exit }
          return nil
        }
        bench.lapse()
        #expect(try bench.fate(of: outer(from: 0, Self.request(from: 1)), at: .underlay) == .copied)
        #expect(try exit() == .underlay)
        bench.emit(.second)
        #expect(try exit() == port(5))
        bench.lapse(since: 2)
        #expect(try exit() == port(5))
      }
    }

    @Test func isolatedContainerClaimsNoOtherAddressAndNobodyThatOfServices() throws {
      try FastPathBench.run { bench throws in
        var rules = IsolationRules()
        let own = Site.stations[0]
        rules.ports[port(4)] = .init(
          mac: own.mac, addresses: [IPv4Prefix(own.address, clamping: 24)])
        bench.emit(.isolation(rules))
        bench.lapse()
        #expect(try bench.fate(of: Self.request(from: 0), at: port(4)) == .copied)
        // Spoof the Ethernet source, the ARP sender MAC address and the ARP sender IP address.
        for place in [11, 27, 31] {
          var frame = Self.request(from: 0)
          frame[place] ^= 0x40
          #expect(try bench.fate(of: frame, at: port(4)) == .punted(frame, from: port(4)))
        }
        var frame = Self.request(from: 1)
        frame[6..<12] = Self.bytes(FilterTables.frontendMAC.bits, 6)[...]
        #expect(try bench.fate(of: frame, at: port(5)) == .punted(frame, from: port(5)))
      }
    }

    @Test func hostAsksFromItsAddressInTheInnermostSubnet() throws {
      try FastPathBench.run { bench throws in
        var rules = IsolationRules()
        rules.gateway = port(4)
        rules.gatewayAddresses = ["10.32.0.1/12", "10.33.0.9/24"].compactMap { IPv4Prefix($0) }
        bench.emit(.isolation(rules))
        bench.lapse()
        for (target, sender) in [(1, [10, 32, 0, 1]), (2, [10, 33, 0, 9] as [UInt8])] {
          var request = Site.builder(from: 0, to: target).arpRequest()
          request[..<6] = octets(Site.stations[target].mac.bits, 6)[...]
          let run = try ProgramRun(
            bench.programs.descriptor(of: .station), request,
            at: #require(bench.links[port(4)]).own.index)
          #expect(Array(run.frame[28..<32]) == sender)
        }
      }
    }

    @Test func neighbourDiscoveryIsSwitchedAndGuardedAsARPIs() throws {
      try FastPathBench.run(prefix: testPrefix) { bench throws in
        var rules = IsolationRules()
        let (own, other) = (Site.stations[0], Site.stations[1])
        rules.ports[port(4)] = .init(
          mac: own.mac, addresses: [IPv4Prefix(own.address, clamping: 24)])
        rules.prefix = testPrefix
        bench.emit(.isolation(rules))
        bench.lapse()
        let builder = Site.builder(from: 0, to: 1)
        let asking = builder.neighbour(135, of: other.address)
        for frame in [
          asking, builder.fromLinkLocal(asking), builder.neighbour(136, of: own.address),
        ] {
          #expect(try bench.fate(of: frame, at: port(4)) == .copied)
        }
        for frame in [
          builder.neighbour(136, of: other.address),
          builder.neighbour(135, of: other.address, at: other.mac),
          builder.fromLinkLocal(builder.neighbour(135, of: Site.stations[2].address)),
          builder.icmpv6(type: 134, [UInt8](repeating: 0, count: 28)),
        ] {
          #expect(try bench.fate(of: frame, at: port(4)) == .punted(frame, from: port(4)))
        }
      }
    }

    @Test func onlyProbesAndBeaconsAreAnsweredAndOnlyWithoutADaemon() throws {
      try FastPathBench.run { bench throws in
        var mesh = Site.mesh
        mesh.peers[0].outlivesDaemon = true
        bench.send(.tables(.meshState(mesh)))
        func heartbeat(_ signal: GracefulRestartMessage) -> [UInt8] {
          [UInt8](repeating: 0, count: 14) + Self.bytes(signal.rawValue, 8) + [0, 64]
            + [UInt8](repeating: 0, count: 40)
        }
        func answer(to signal: GracefulRestartMessage) throws -> [UInt8]? {
          let run = try ProgramRun(
            bench.programs.descriptor(of: .outer),
            Site.arrival(of: heartbeat(signal), from: 7).frame,
            at: try #require(bench.links[.underlay]).own.index)
          guard run.action == .redirect, run.mark == 0 else { return nil }
          #expect(Array(run.frame[30..<34]) == Self.bytes(UInt64(peerAddress(1).bits), 4))
          return Array(run.frame.dropFirst(50))
        }
        #expect(try answer(to: .probe) == nil)
        bench.lapse()
        let answers = try [.probe, .beacon, .answer, .goodbye].map(answer)
        #expect(answers == [heartbeat(.answer), heartbeat(.answer), nil, nil])
      }
    }

    @Test func packetOfIPv6IsStrippedWithoutTheDecapDevice() throws {
      try FastPathBench.run { bench throws in
        let frame = Site.builder(from: 5, to: 0).ipv6(
          nextHeader: 17, payload: [0, 1, 0, 2, 0, 8, 0, 0])
        // The kernel removes these devices when the daemon crashes.
        DecapDevice.removeDevices()
        #expect(
          try bench.fate(of: outer(from: 0, frame), at: .underlay) == .carried(frame, to: port(4)))
        #expect(!bench.usedDecapDevice)
      }
    }

    private static func bytes(_ number: UInt64, _ count: Int) -> [UInt8] {
      (0..<count).reversed().map { UInt8(truncatingIfNeeded: number >> UInt64(8 * $0)) }
    }

    /// Returns a broadcast ARP request from a station.
    private static func request(from number: Int) -> [UInt8] {
      let station = Site.stations[number]
      let mac = bytes(station.mac.bits, 6)
      let parts = [
        bytes(.max, 6), mac, [8, 6, 0, 1, 8, 0, 6, 4, 0, 1], mac,
        bytes(UInt64(station.address.bits), 4), bytes(0, 6), [10, 32, 0, 99],
      ]
      return Array(parts.joined())
    }
  }
}

extension FastPathBench {
  /// Makes the tc programs treat the daemon as stopped until the lease is renewed.
  fileprivate func lapse(since nanoseconds: UInt64 = 1) {
    programs.lease[0]?.attendance_end = nanoseconds
  }
}
