// SPDX-License-Identifier: Apache-2.0

import Dataplane
import DataplaneTestSupport
import Forwarding
import Inet
import Routing
import SimulatedPorts
import TestSupport

extension FuzzTarget {
  /// Runs a worker and checks that its frame counters balance after each step.
  ///
  /// A step is an opcode byte, followed for a frame by a two-byte length and the data.
  static func worker(_ bytes: [UInt8]) throws {
    for isOverIPv6 in [false, true] {
      var input = Reading(bytes)
      var play = try WorkerPlay(isOverIPv6: isOverIPv6)
      // Longer scripts add no coverage.
      for _ in 0..<100 where !input.isAtEnd { try play.step(&input) }
      try play.end()
    }
  }
}

/// Drives a switch from fuzzer input and checks its output and counters.
private struct WorkerPlay {
  private let bridge: MemorySwitch
  private var arrived: UInt64 = 0
  private var left: UInt64 = 0
  private var wasPortClosed = false
  private var wasPortBad = false

  init(isOverIPv6: Bool) throws {
    var options = MemorySwitch.Options()
    options.isOverIPv6 = isOverIPv6
    // A few dozen frames exhaust the chunks.
    options.stationPortCount = 2
    options.frameCount = 32
    options.ringCapacity = 16
    options.fillTarget = 6
    bridge = try MemorySwitch(options)
    bridge.learn(1, at: behind(port: 0))
    bridge.learn(2, at: behind(port: 1))
    bridge.learn(3, at: behind(endpoint: 0))
    bridge.learn(4, at: behind(endpoint: 1))
    let peers = try bridge.joinMesh()
    if let peer = peers[3] { bridge.learn(5, at: behind(peer: peer)) }
  }

  mutating func step(_ input: inout Reading) throws {
    let kind = input.byte()
    switch kind & 7 {
    case 0...4: try arrive(&input, kind)
    case 5 where kind & 0x20 != 0: makeBad(&input, kind)
    case 5 where kind & 0x40 != 0: trace(kind)
    case 5: left += UInt64(bridge.discard())
    case 6:
      let reported = bridge.takeLearnEvents()
      for learnEvent in reported { bridge.model.learn(learnEvent, nowSeconds: 0) }
      _ = bridge.model.commit()
    default: try replacePort(kind)
    }
    try runIteration()
  }

  /// Injects a frame. Bits 0 to 2 of `kind` select the port, bit 3 fixes the checksum, and bit 4
  /// adds VXLAN headers, which are those of the mesh if the low three bits equal 4.
  private mutating func arrive(_ input: inout Reading, _ kind: UInt8) throws {
    let chosen = kind & 7 < 2 ? port(Int(kind & 7)) : MemorySwitch.underlay
    var frame = input.bytes(Int(input.number()) % 2048)
    if kind & 23 == 20 {
      frame = meshEnvelope(from: Int(kind >> 5) % 4, frame)
    } else if kind & 16 != 0 {
      frame = outer(from: Int(kind >> 5) % 3, frame)
    }
    if bridge.options.isOverIPv6, kind & 16 != 0 || kind & 8 != 0 && frame.count >= 34 {
      frame = overIPv6(frame)
    } else if kind & 8 != 0 {
      frame = withChecksum(frame)
    }
    guard let memory = bridge.ports[chosen] else { return }
    if bridge.ports.values.allSatisfy({ $0.isQuiet }), kind & 0x80 == 0, !wasPortBad {
      try arriveAlone(frame, memory)
    } else if memory.arrive(frame) {
      arrived += 1
    }
  }

  /// Encapsulates a mesh frame. The first two bytes select the short IDs in the VNI.
  private func meshEnvelope(from peer: Int, _ bytes: [UInt8]) -> [UInt8] {
    let numbers = MemorySwitch.meshShortIDs + [0, 0xFFF]
    let named = bytes.prefix(2).map { numbers[Int($0) % numbers.count] } + [0, 0]
    return meshOuter(
      fromPeer: peer, Array(bytes.dropFirst(2)), network: meshNetwork(from: named[0], to: named[1]))
  }

  private func open(_ frame: [UInt8]) -> PlainOpening {
    PlainOpening(ipv6: frame) ?? PlainOpening(frame: frame)
  }

  /// Returns the address as `PlainOpening` represents it.
  private func number(_ address: IPv4Address) -> UInt64 {
    UInt64(bridge.options.underlay(address).digest)
  }

  /// Injects a frame into an idle switch and checks that all output derives from that frame.
  private mutating func arriveAlone(_ frame: [UInt8], _ memory: MemoryPort) throws {
    guard memory.arrive(frame) else { return }
    arrived += 1
    try runIteration()
    var inner = frame
    if memory.kind == .underlay, case .opened(_, _, _, _, let range) = open(frame) {
      inner = Array(frame[range])
    }
    // An oversized frame is fragmented or answered with an ICMP error.
    let mayBeCut = inner.count > bridge.options.frameLengthMax
    for (port, sent) in bridge.drain() {
      left += UInt64(sent.count)
      let isAnswer = port == memory.port && memory.kind == .station
      try hold(!isAnswer || mayBeCut, "no frame goes back, but for an answer to one too long")
      try hold(sent.count <= 4 || mayBeCut, "a copy for each endpoint and neighbour at most")
      guard !mayBeCut else {
        for outgoing in sent { try checkCut(outgoing, port) }
        continue
      }
      for outgoing in sent { try check(outgoing, carries: inner, port, memory.kind) }
    }
  }

  /// Checks that output for an oversized frame fits the MTU and, on the underlay, is valid VXLAN.
  private func checkCut(_ outgoing: [UInt8], _ port: PortIndex) throws {
    let limit = bridge.options.frameLengthMax
    guard port == MemorySwitch.underlay else {
      return try hold(outgoing.count <= limit, "no more than fits the port")
    }
    guard case .opened(let source, _, _, _, let range) = open(outgoing) else {
      throw Violation(description: "what goes to an endpoint is VXLAN")
    }
    try hold(source == number(MemorySwitch.ownAddress), "from our address")
    try hold(range.count <= limit, "no more than fits the underlay")
  }

  private func check(
    _ outgoing: [UInt8], carries inner: [UInt8], _ port: PortIndex, _ from: PortKind
  ) throws {
    guard port == MemorySwitch.underlay else {
      return try hold(outgoing == inner, "a frame arrives as it was sent")
    }
    if bridge.options.isOverIPv6 {
      var summed: [UInt8] = [0, 17, outgoing[18], outgoing[19]]
      summed += outgoing[22...]
      try hold(internetChecksum(summed) == 0, "with UDP's checksum")
    }
    guard
      case .opened(let source, let destination, let port, let network, let range) = open(outgoing)
    else { throw Violation(description: "what goes to an endpoint is VXLAN") }
    try hold(source == number(MemorySwitch.ownAddress), "from our address")
    try hold(outgoing[range] == inner[...], "with the frame as it was sent")
    guard port == 4789 else {
      try hold(port == UInt64(MemorySwitch.meshPort), "to the port of one kind or the other")
      return try checkMesh(destination: destination, network: UInt32(network), from)
    }
    try hold(from == .station, "endpoints reach each other without us")
    let isKnown = (0..<2).contains { destination == number(endpointAddress($0)) }
    try hold(isKnown && network == UInt64(MemorySwitch.network), "to an endpoint, in its network")
  }

  private func checkMesh(destination: UInt64, network: UInt32, _ from: PortKind) throws {
    let isNeighbour = (1...2).contains { destination == number(peerAddress($0)) }
    try hold(isNeighbour, "packets of the mesh go to neighbours")
    let numbers = MemorySwitch.meshShortIDs
    let (sender, receiver) = (UInt16(network & 0xFFF), UInt16(network >> 12))
    try hold(numbers.dropFirst().contains(receiver), "for another peer")
    try hold(numbers.contains(sender) && sender != receiver, "from a peer that is not the receiver")
    try hold((sender == numbers[0]) == (from == .station), "in the name of whose frame it is")
  }

  /// Configures fault injection. Bits 3 and 4 select the port, and five input bytes give the rates.
  private mutating func makeBad(_ input: inout Reading, _ kind: UInt8) {
    wasPortBad = true
    let rates = (0..<5).map { _ in UInt32(input.byte()) * 3000 }
    let chosen = Int(kind >> 3) & 3
    bridge.setFaults(
      FaultInjectionRates(
        seed: 1, loss: rates[0], duplication: rates[1], reordering: rates[2],
        corruption: rates[3], truncation: rates[4]),
      chosen < 2 ? port(chosen) : MemorySwitch.underlay)
  }

  /// Starts a trace if bit 3 is set, and otherwise stops it.
  private func trace(_ kind: UInt8) {
    if kind & 8 != 0 {
      bridge.startTrace(count: 5)
    } else {
      bridge.command(WorkerCommand(.stopTrace))
    }
    _ = bridge.takeTrace()
  }

  private mutating func replacePort(_ kind: UInt8) throws {
    wasPortClosed = true
    let chosen = Int(kind >> 3) % 3
    let port = chosen == 2 ? MemorySwitch.underlay : port(chosen)
    try bridge.stop(port)
    try runIteration()
    try bridge.start(port, kind: chosen == 2 ? .underlay : .station)
  }

  private func runIteration() throws {
    _ = bridge.worker.runIteration()
    let account = try bridge.account
    try hold(account.isBalanced, "the books balance: \(account)")
    try hold(bridge.knownChunkCount == bridge.options.frameCount, "no chunk is lost")
  }

  mutating func end() throws {
    // A delayed frame is released after 256 idle iterations.
    for _ in 0..<(wasPortBad ? 300 : 4) {
      left += UInt64(bridge.discard())
      try runIteration()
    }
    let account = try bridge.account
    try hold(account.held == 0, "nothing is held at rest: \(account)")
    // Closing a port discards the frames on its rings.
    guard !wasPortClosed else { return }
    try hold(account.received == arrived, "\(arrived) arrived: \(account)")
    try hold(account.sent == left, "\(left) left: \(account)")
  }
}
