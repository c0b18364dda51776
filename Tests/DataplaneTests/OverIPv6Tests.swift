// SPDX-License-Identifier: Apache-2.0

import DataplaneTestSupport
import Forwarding
import Inet
import Routing
import TestSupport
import Testing

/// Checks that forwarding over an IPv6 underlay matches forwarding over IPv4.
@Suite struct OverIPv6Tests {
  private let switches: [MemorySwitch]

  init() throws {
    switches = try [false, true].map { isOverIPv6 in
      var options = MemorySwitch.Options()
      options.isOverIPv6 = isOverIPv6
      let bridge = try MemorySwitch(options)
      let peers = try bridge.joinMesh()
      bridge.learn(1, at: behind(port: 0))
      bridge.learn(2, at: behind(endpoint: 0))
      bridge.learn(3, at: behind(peer: try #require(peers[3])))
      return bridge
    }
  }

  /// Compares both switches' output for `frame` and returns the number of frames transmitted.
  private func compare(_ frame: [UInt8], into port: PortIndex) throws -> Int {
    var expected = try switches[0].pass(frame, into: port)
    expected[MemorySwitch.underlay] = expected[MemorySwitch.underlay]?.map(overIPv6)
    let arriving: [UInt8] = port == MemorySwitch.underlay ? overIPv6(frame) : frame
    #expect(try switches[1].pass(arriving, into: port) == expected)
    return expected.values.reduce(0) { $0 + $1.count }
  }

  @Test(arguments: [0, 1, 20, 333, 1472])
  func framesLeaveForEndpointsPeersAndAll(length: Int) throws {
    for (station, count) in [(2, 1), (3, 1), (9, 6)] {
      let sent = frame(from: 1, to: station, payloadLength: length)
      #expect(try compare(sent, into: port(0)) == count)
    }
  }

  @Test func sleeveIsRelayedToAnotherNeighbourButNeverBack() throws {
    var options = MemorySwitch.Options()
    options.isOverIPv6 = true
    let bench = try UnpackBench(options)
    let records = [sleeveRecord(from: 1, to: 3, frame(from: 1, to: 9))]
    for (neighbour, relayed) in [(1, 1), (2, 0)] {
      let packet = sleeveOuter(fromPeer: neighbour, bench.datagram(from: neighbour, records))
      let sent = try bench.bridge.pass(overIPv6(packet), into: MemorySwitch.underlay)
      #expect(sent[MemorySwitch.underlay, default: []].count == relayed)
    }
    #expect(try bench.bridge.account.dropped(.meshLoop) == 1)
  }

  @Test func framesArriveAndAreRelayed() throws {
    let (numbers, underlay) = (MemorySwitch.meshShortIDs, MemorySwitch.underlay)
    #expect(try compare(outer(from: 0, frame(from: 2, to: 1)), into: underlay) == 1)
    for (station, receiver) in [(1, 0), (3, 3)] {
      let network = meshNetwork(from: numbers[1], to: numbers[receiver])
      let packet = meshOuter(fromPeer: 1, frame(from: 4, to: station), network: network)
      #expect(try compare(packet, into: underlay) == 1)
    }
  }

  @Test func addressOfOneFamilyDoesNotPassForTheOther() throws {
    let packet = outer(from: 0, frame(from: 2, to: 1))
    var mapped = overIPv6(packet)
    #expect(try switches[0].pass(mapped, into: MemorySwitch.underlay).isEmpty)
    #expect(try switches[1].pass(packet, into: MemorySwitch.underlay).isEmpty)
    mapped.replaceSubrange(22..<38, with: UnderlayAddress(endpointAddress(0)).mapped.bytes)
    #expect(try switches[0].pass(mapped, into: MemorySwitch.underlay).isEmpty)
  }
}
