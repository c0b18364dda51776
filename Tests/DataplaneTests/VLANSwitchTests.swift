// SPDX-License-Identifier: Apache-2.0

import Dataplane
import DataplaneTestSupport
import Forwarding
import Inet
import Routing
import Testing

/// Tests VLAN separation. Ports 0 to 2 are on the overlay, 21 and 22 use uplink 20, and 31 uses
/// uplink 30.
struct VLANSwitchTests {
  private static func bridge() throws -> MemorySwitch {
    var options = MemorySwitch.Options()
    (options.fillTarget, options.endpointCount) = (16, 0)
    let bridge = try MemorySwitch(options)
    for number in [20, 21, 22, 23, 30, 31] {
      try bridge.start(port(number), kind: .station, role: number % 10 == 0 ? .uplink : .member)
    }
    bridge.model.setVLANs([
      port(20): [stationMAC(21): port(21), stationMAC(22): port(22)],
      port(30): [stationMAC(21): port(31)],
    ])
    bridge.learn(1, at: behind(port: 1))
    return bridge
  }

  static func provoked() throws -> MemorySwitch {
    let bridge = try bridge()
    var tagged = frame(from: 21, to: 22)
    tagged.insert(contentsOf: [0x81, 0, 0, 200], at: 12)
    _ = try bridge.pass(tagged, into: port(21))
    return bridge
  }

  /// Returns the egress ports of a frame. Station 0 means broadcast.
  private func exits(_ bridge: MemorySwitch, at number: Int, to station: Int) throws -> [Int] {
    var bytes = frame(from: number, to: station)
    if station == 0 { bytes.replaceSubrange(0..<6, with: repeatElement(0xFF, count: 6)) }
    let sent = try bridge.pass(bytes, into: port(number))
    return sent.flatMap { port, frames in frames.map { _ in Int(port.number) } }.sorted()
  }

  @Test func framesStayInTheirNetworkAndTeachTheOverlayNothing() throws {
    let bridge = try Self.bridge()
    let cases: [(at: Int, to: Int, exits: [Int])] = [
      (21, 0, [20, 22]), (20, 0, [21, 22]), (31, 0, [30]), (1, 0, [0, 2]), (21, 22, [22]),
      (20, 21, [21]), (30, 21, [31]), (31, 22, [30]), (30, 22, []), (21, 1, [20]), (20, 1, []),
      (1, 21, [0, 2]), (23, 0, []), (23, 1, []),
    ]
    for one in cases { #expect(try exits(bridge, at: one.at, to: one.to) == one.exits, "\(one)") }
    #expect(bridge.takeLearnEvents().isEmpty)
    #expect(try bridge.account.isBalanced)
  }

  @Test func portThatGoesToAnotherVLANLeavesNothingBehind() throws {
    let bridge = try Self.bridge()
    bridge.model.setVLANs([
      port(20): [stationMAC(22): port(22)], port(30): [stationMAC(21): port(21)],
    ])
    _ = bridge.model.commit()
    #expect(try exits(bridge, at: 20, to: 0) == [22])
    #expect(try exits(bridge, at: 22, to: 21) == [20])
    #expect(try exits(bridge, at: 21, to: 0) == [30])
    #expect(try exits(bridge, at: 31, to: 0) == [])
  }
}
