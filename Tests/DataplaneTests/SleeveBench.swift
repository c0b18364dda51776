// SPDX-License-Identifier: Apache-2.0

import Dataplane
import DataplaneTestSupport
import Forwarding
import Inet
import SimulatedPorts
import TestSupport
import Testing

/// A switch whose neighbours 1 and 2 are reached by sleeve, with station 11 behind peer 1, 12
/// behind peer 2 and 13 behind peer 3, whose next hop is neighbour 2, too.
struct SleeveBench {
  let bridge: MemorySwitch
  let mesh: SleeveMesh
  let sleeve: SleeveOptions

  struct Record: Equatable {
    let source: PeerName
    let destination: PeerName
    let frame: [UInt8]
  }

  init(
    _ sleeve: SleeveOptions = SleeveOptions(),
    _ change: (inout MemorySwitch.Options) -> Void = { _ in }
  )
    throws
  {
    var options = MemorySwitch.Options()
    options.endpointCount = 0
    change(&options)
    bridge = try MemorySwitch(options)
    mesh = try bridge.joinSleeve(sleeve)
    self.sleeve = sleeve
    for peer in 1...3 {
      bridge.learn(10 + peer, at: behind(peer: try #require(mesh.peers[peer])))
    }
    bridge.worker.runIteration(times: 2)
  }

  /// Processes `frames` in one iteration and returns the transmitted frames.
  func pass(_ frames: [[UInt8]], into port: PortIndex = port(0)) throws -> [PortIndex: [[UInt8]]] {
    let memory = try #require(bridge.ports[port])
    for bytes in frames { try #require(memory.arrive(bytes)) }
    #expect(bridge.worker.runIteration() == frames.count)
    return bridge.drain()
  }

  /// Checks that the frame counters balance and no chunk has leaked.
  func check() throws {
    bridge.worker.runIteration(times: 2)
    let account = try bridge.account
    #expect(account.isBalanced)
    #expect(account.held == 0)
    #expect(bridge.knownChunkCount == bridge.options.frameCount)
  }

  /// Verifies the outer headers and returns the UDP payload.
  func payload(_ outer: [UInt8], toPeer peer: Int) -> [UInt8] {
    let payload = Array(outer.dropFirst(42))
    #expect(outer == sleeveOuter(toPeer: peer, payload))
    return payload
  }

  /// Unpacks a transmitted sleeve datagram, sharing only the cipher with the code under test.
  func records(_ outer: [UInt8], toPeer peer: Int) throws -> [Record] {
    let payload = payload(outer, toPeer: peer)
    #expect(Array(payload.prefix(6)) == octets(MemorySwitch.peerNames[0].bits, 6))
    var bytes = Array(payload.dropFirst(6))
    if let key = sleeve.keys[peer] {
      let opened = openedDatagram(payload, key: key, isOutbound: sleeve.isOutbound)
      bytes = try #require(opened).records
    }
    return try #require(splitRecords(bytes)).map {
      Record(source: $0.source, destination: $0.destination, frame: $0.frame)
    }
  }

  static func record(_ source: Int, _ destination: Int, _ frame: [UInt8]) -> Record {
    Record(
      source: MemorySwitch.peerNames[source], destination: MemorySwitch.peerNames[destination],
      frame: frame)
  }
}
