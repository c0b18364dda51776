// SPDX-License-Identifier: Apache-2.0

import DataplaneTestSupport
import Forwarding
import Inet
import Policy
import Routing
import TestSupport
import Testing

/// An in-memory switch with a port for each pod and the external addresses behind a remote host.
final class Wiring {
  private let bridge: MemorySwitch
  /// Incremented so that each probe is a new connection.
  private var clientPort: UInt16 = 10_000
  private let isIPv6: Bool
  /// The IPv6 counterpart.
  let other: Wiring?

  init(isIPv6: Bool = false) throws {
    (self.isIPv6, other) = (isIPv6, isIPv6 ? nil : try Wiring(isIPv6: true))
    var options = MemorySwitch.Options()
    (options.stationPortCount, options.fillTarget) = (NinePods.pods.count, 32)
    bridge = try MemorySwitch(options)
    bridge.model.tracker.setPrefix(isIPv6 ? testPrefix : nil)
    for station in NinePods.addresses.indices {
      bridge.learn(station, at: isPod(station) ? behind(port: station) : behind(endpoint: 0))
    }
  }

  func set(_ filters: [PortFilter]) {
    bridge.model.setFilters(
      Dictionary(uniqueKeysWithValues: filters.enumerated().map { (port($0), $1) }))
    let isDone = bridge.model.commit()
    #expect(isDone)
  }

  /// Returns whether a connection's first frame arrives. If so, expects the reply to arrive too.
  func connects(
    _ client: Int, _ server: Int, _ transport: PolicyPortProtocol, _ port: UInt16
  ) throws -> Bool {
    guard isPod(client) || isPod(server) else { return true }
    clientPort += 1
    guard try passes((client, clientPort), (server, port), transport, flags: 0x02) else {
      return false
    }
    if try !passes((server, port), (client, clientPort), transport, flags: 0x12) {
      Issue.record("the answer of \(server) to \(client) by \(transport) is dropped")
    }
    return true
  }

  private func isPod(_ station: Int) -> Bool { station < NinePods.pods.count }

  private func passes(
    _ from: (Int, UInt16), _ to: (Int, UInt16), _ transport: PolicyPortProtocol, flags: UInt8
  ) throws -> Bool {
    let builder = FrameBuilder(
      sourceMAC: stationMAC(from.0), destinationMAC: stationMAC(to.0),
      source: NinePods.addresses[from.0], destination: NinePods.addresses[to.0])
    var frame =
      switch transport {
      case .tcp: builder.tcp(sourcePort: from.1, destinationPort: to.1, flags: flags)
      case .udp: builder.udp(sourcePort: from.1, destinationPort: to.1)
      case .sctp:
        builder.ipv4(protocolNumber: 132, payload: octets(from.1) + octets(to.1) + octets(0, 8))
      }
    if isIPv6 { frame = inIPv6(frame) }
    let sent =
      try isPod(from.0)
      ? bridge.pass(frame, into: port(from.0))
      : bridge.pass(outer(from: 0, frame), into: MemorySwitch.underlay)
    return sent[isPod(to.0) ? port(to.0) : MemorySwitch.underlay] != nil
  }
}
