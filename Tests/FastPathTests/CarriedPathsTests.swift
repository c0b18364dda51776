// SPDX-License-Identifier: Apache-2.0

import DataplaneTestSupport
import Forwarding
import ForwardingAPI
import HostNetwork
import Inet
import Routing
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane
@testable import FastPath

extension LoadedPrograms {
  @Suite struct CarriedPathsTests {
    @Test func onlyEndpointsAndNeighboursInClearAreCarried() throws {
      try FastPathBench.run { bench throws in
        let hosts = [endpointAddress(0), endpointAddress(1), peerAddress(1)]
        #expect(bench.fastPath.report.hosts.map(\.ipv4) == hosts)
        #expect(try (5...9).filter { try bench.carries(from: 0, to: $0) } == [5, 6, 7])
        #expect(try (5...9).filter { try bench.carries(from: $0, to: 0) } == [5, 6, 7])
      }
    }

    @Test func pathsFollowTheirNextHops() throws {
      try FastPathBench.run { bench in
        var routes = Site.endpoints
        routes[0].path?.destinationMAC = hopMAC(9)
        routes[1].path = nil
        bench.send(.tables(.endpoints(routes)))
        let fate = try bench.fate(of: Site.datagram(from: 0, to: 5), at: port(4))
        guard case .carried(let frame, .underlay) = fate else { throw Surprise(fate: fate) }
        #expect(Array(frame[..<6]) == octets(hopMAC(9).bits, 6))
        #expect(try bench.carries(from: 5, to: 0))
        #expect(try !bench.carries(from: 0, to: 6))
        #expect(try !bench.carries(from: 6, to: 0))
      }
    }

    @Test func packetsForAnAddressThatIsGoneAreTheHosts() throws {
      try FastPathBench.run { bench in
        try bench.fastPath.setOverlayAddresses([Site.addresses[2]], port: .underlay)
        let packet = outer(from: 0, Site.datagram(from: 5, to: 0))
        #expect(try bench.fate(of: packet, at: .underlay) == .passed(packet))
        #expect(try bench.carries(from: 7, to: 0))
      }
    }

    @Test func onlyESPOfOurAssociationsIsPunted() throws {
      try FastPathBench.run { bench in
        let builder = FrameBuilder(
          destinationMAC: MemorySwitch.ownMAC, destination: MemorySwitch.ownAddress)
        let packets = [UInt32(256), 257].map {
          builder.ipv4(protocolNumber: 50, payload: octets($0) + [UInt8](repeating: 0, count: 32))
        }
        for ours in 0...1 {
          let association = InboundSAIdentifier(
            address: .init(MemorySwitch.ownAddress), identifier: 256 + UInt32(ours))
          try bench.fastPath.setSecurityAssociations([association], port: .underlay)
          let (own, other) = (packets[ours], packets[1 - ours])
          #expect(try bench.fate(of: own, at: .underlay) == .punted(own, from: .underlay))
          #expect(try bench.fate(of: other, at: .underlay) == .passed(other))
        }
      }
    }

    @Test func decapDeviceThatDeliversNothingIsLeftForAMinute() throws {
      try FastPathBench.run { bench in
        let segment = Site.builder(from: 5, to: 0).tcp(sourcePort: 1, destinationPort: 2, flags: 16)
        let packet = outer(from: 0, segment)
        // One missing frame is tolerated, since it may still be in flight.
        for isLeft in [false, true] {
          bench.sendStreamsByDecapDevice()
          _ = try bench.fate(of: packet, at: .underlay, isQueueLosing: true)
          #expect(bench.usedDecapDevice)
          bench.fastPath.renew()
          #expect((bench.fastPath.blocker?.contains("does not deliver") == true) == isLeft)
        }
        for _ in 1..<60 { bench.fastPath.renew() }
        #expect(try bench.fate(of: packet, at: .underlay) == .punted(packet, from: .underlay))
        #expect(try bench.carries(from: 0, to: 5))
        #expect(bench.fastPath.status(of: .underlay)?.kernelDrops.receiveDropped == 2)
        bench.fastPath.renew()
        #expect(try bench.carries(from: 5, to: 0))
        #expect(bench.fastPath.blocker == nil)
      }
    }

    @Test(arguments: ["weft-gate", "weft-vx4789", "weft-near"])
    func deviceThatIsDeletedIsMadeAgain(name: String) throws {
      try FastPathBench.run { bench in
        var netlink = try NetlinkSocket()
        let old = try netlink.existingLink(named: name).index
        _ = try netlink.deleteLink(old)
        bench.fastPath.renew()
        let new = try netlink.existingLink(named: name)
        #expect(new.isUp && new.index != old)
        #expect(try bench.carries(from: 5, to: 0))
      }
    }
  }
}

private struct Surprise: Error { let fate: Fate }
