// SPDX-License-Identifier: Apache-2.0

import Dataplane
import DataplaneTestSupport
import Forwarding
import SimulatedPorts
import TestSupport

extension FuzzTarget {
  /// The input is a 10-byte `virtio_net_hdr` and a packet. The header's two unused bytes select the
  /// port and the amount of extra payload.
  static func gso(_ bytes: [UInt8]) throws {
    var input = Reading(bytes)
    var header = OffloadHeader()
    (header.flags, header.kind) = (input.byte(), input.byte())
    let (choice, added) = (input.byte(), Int(input.byte()) * 256)
    (header.size, header.start, header.offset) = (input.number(), input.number(), input.number())
    var packet = input.bytes(2048) + repeatElement(7, count: added)
    if choice & 4 != 0, packet.count >= 34, packet.count < 65_550 {
      // Random input rarely has a valid IPv4 length and checksum.
      packet[16..<18] = octets(UInt16(packet.count - 14))[...]
      packet[24..<26] = [0, 0]
      packet[24..<26] = octets(internetChecksum(Array(packet[14..<34])))[...]
    }
    var options = MemorySwitch.Options()
    (options.stationPortCount, options.frameCount, options.fillTarget) = (2, 128, 4)
    let bridge = try MemorySwitch(options)
    bridge.learn(2, at: behind(port: 1))
    bridge.learn(3, at: behind(endpoint: 0))
    if choice & 8 != 0 { bridge.startTrace(count: 5) }
    let left = bridge.pass(packet, header, into: choice & 1 == 0 ? port(0) : MemorySwitch.underlay)
    let account = try bridge.account
    try hold(account.isBalanced && account.received > 0, "all is accounted for: \(account)")
    try hold(account.sent == left.values.reduce(0) { $0 + $1.count }, "what was sent has left")
    try hold(bridge.knownChunkCount == options.frameCount, "no chunk is lost")
    try hold(left[port(1)]?.allSatisfy { $0.count <= 1514 } ?? true, "all fits its port")
  }

  /// Acts as a misbehaving memif client.
  ///
  /// The first byte gives the number of 3-byte mutations to a valid handshake. Each 4-byte step
  /// after them sends a frame or overwrites ring memory.
  static func memif(_ bytes: [UInt8]) throws {
    var input = Reading(bytes)
    let client = try MemifClient(sending: 2, order: 4, bufferLength: 512)
    var messages = client.handshake
    for _ in 0..<input.byte() % 4 {
      let (message, place, byte) = (Int(input.byte()) % messages.count, input.byte(), input.byte())
      if place < 128 {
        messages[message].bytes[Int(place)] = byte
      } else {
        messages[message].descriptor = messages[Int(byte) % messages.count].descriptor
      }
    }
    let bench = try MemifBench(frameCount: 64)
    if let refusal = bench.handle(messages) { return try hold(!refusal.isEmpty, "it is told why") }
    client.receive()
    let (bridge, good) = (bench.bridge, frame(from: 2, to: 1))
    for _ in 0..<100 where !input.isAtEnd {
      let (kind, byte, number) = (input.byte(), input.byte(), Int(input.number()))
      switch kind & 3 {
      case 0:
        client.send(
          frame(from: 5, to: Int(byte), payloadLength: number % 5000), ring: Int(kind >> 7))
      case 1: _ = bridge.ports[port(1)]?.arrive(frame(from: 1, to: 5, payloadLength: number % 5000))
      default: client.write([byte], at: number % client.offset(ofRing: 3))
      }
      guard kind & 4 == 0 else { continue }
      for _ in 0..<3 {
        bridge.worker.runIteration(times: 1)
        _ = bridge.discard()
      }
      try hold(bridge.account.isBalanced, "all is accounted for")
      try hold(bridge.knownChunkCount == 64, "no chunk is lost")
    }
    for _ in 0..<40 {
      bridge.worker.runIteration(times: 1)
      _ = bridge.discard()
    }
    try hold(bridge.pass(good, into: port(0))[port(1)] == [good], "other ports lose nothing")
  }
}
