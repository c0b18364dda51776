// SPDX-License-Identifier: Apache-2.0

import Dataplane
import DataplaneTestSupport
import Forwarding
import Inet
import SimulatedPorts
import TestSupport
import Testing
import Wire

/// Tests partial checksums, which a kernel VXLAN device sends when no NIC is on the path.
struct UnfinishedChecksumTests {
  /// Stations 0 and 1 are behind ports, 3 behind endpoint 0.
  private func makeSwitch(frameLengthMax: Int = 1514) throws -> MemorySwitch {
    var options = MemorySwitch.Options()
    options.frameLengthMax = frameLengthMax
    let bridge = try MemorySwitch(options)
    for station in 0...1 { bridge.learn(station, at: behind(port: station)) }
    bridge.learn(3, at: behind(endpoint: 0))
    bridge.worker.runIteration(times: 1)
    return bridge
  }

  private func builder(to station: Int = 0) -> FrameBuilder {
    FrameBuilder(sourceMAC: stationMAC(3), destinationMAC: stationMAC(station))
  }

  /// Returns a UDP frame with a complete (`whole`) and a partial (`open`) checksum.
  private func datagram(_ length: Int, to station: Int = 0) -> (whole: [UInt8], open: [UInt8]) {
    let whole = builder(to: station).udp(
      sourcePort: 1, destinationPort: 2, payload: [UInt8](repeating: 7, count: length))
    return (whole, open(whole, at: 40))
  }

  private func segment(flags: UInt8) -> (whole: [UInt8], open: [UInt8]) {
    let whole = builder().tcp(
      sourcePort: 1, destinationPort: 2, flags: flags, payload: [1, 2, 3, 4, 5])
    return (whole, open(whole, at: 50))
  }

  /// The frame with the pseudo header's sum in place of the checksum.
  private func open(_ frame: [UInt8], at place: Int) -> [UInt8] {
    let length = octets(UInt16(frame.count - 34))
    let sum = ~internetChecksum(Array(frame[26..<34]) + [0, frame[23]] + length)
    return Array(frame.prefix(place)) + octets(sum) + frame.dropFirst(place + 2)
  }

  @Test func theyArriveFinished() throws {
    let bridge = try makeSwitch()
    for (whole, open) in [datagram(5), datagram(1400), segment(flags: 0x10), segment(flags: 2)] {
      #expect(whole != open)
      for sent in [open, whole] {
        let left = try bridge.pass(outer(from: 0, sent), into: MemorySwitch.underlay)
        #expect(left == [port(0): [whole]])
      }
    }
    #expect(try bridge.account.isBalanced)
  }

  @Test func longOnesToo() throws {
    let bridge = try makeSwitch(frameLengthMax: 9014)
    for length in [3761, 3762, 8901, 8902] {
      let (whole, open) = datagram(length)
      let left = try bridge.pass(outer(from: 0, open), into: MemorySwitch.underlay)
      #expect(left == [port(0): [whole]], "\(length) bytes")
    }
  }

  /// Without a NIC on the path, TSO packets arrive unsegmented.
  @Test(arguments: [3_000, 60_000])
  func segmentsOfAConnectionAreCut(length: Int) throws {
    let bridge = try makeSwitch()
    try bridge.stop(MemorySwitch.underlay)
    try bridge.start(MemorySwitch.underlay, kind: .underlay, frameLengthMax: Frame.lengthMax)
    let data = (0..<length).map { UInt8(truncatingIfNeeded: $0 / 7) }
    let whole = builder().tcp(sourcePort: 1, destinationPort: 2, flags: 0x18, payload: data)
    let left = try bridge.pass(outer(from: 0, open(whole, at: 50)), into: MemorySwitch.underlay)
    let segments = left[port(0)] ?? []
    #expect(left.count == 1 && segments.allSatisfy { $0.count <= 1514 })
    #expect(segments.count == (length + 1459) / 1460)
    #expect(Array(segments.map { $0.dropFirst(54) }.joined()) == data)
    for segment in segments {
      let pseudo = Array(segment[26..<34]) + [0, 6] + octets(UInt16(segment.count - 34))
      #expect(internetChecksum(pseudo + segment[34...]) == 0)
    }
    let account = try bridge.account
    #expect(account.isBalanced && account.copied == UInt64(segments.count - 1))
    #expect(bridge.knownChunkCount == bridge.options.frameCount)
  }

  /// A partial checksum in a batch's first frame or in a SYN enables the check for all frames.
  @Test func oneIsASignForAllOthers() throws {
    let bridge = try makeSwitch()
    let memory = try #require(bridge.ports[MemorySwitch.underlay])
    let (plain, late, opening) = (datagram(10).whole, datagram(20), segment(flags: 2))
    for frame in [plain, late.open, opening.open, late.open] {
      #expect(memory.arrive(outer(from: 0, frame)))
    }
    _ = bridge.worker.runIteration()
    #expect(bridge.drain() == [port(0): [plain, late.whole, opening.whole, late.whole]])
    for frame in [plain, late.open] { #expect(memory.arrive(outer(from: 0, frame))) }
    _ = bridge.worker.runIteration()
    #expect(bridge.drain() == [port(0): [plain, late.whole]])
  }

  @Test func whatWasDamagedStaysDamaged() throws {
    let bridge = try makeSwitch()
    _ = try bridge.pass(outer(from: 0, datagram(9).open), into: MemorySwitch.underlay)
    for frame in [datagram(100).whole, segment(flags: 2).whole] {
      var damaged = frame
      damaged[frame.count - 1] ^= 1
      let left = try bridge.pass(outer(from: 0, damaged), into: MemorySwitch.underlay)
      #expect(left == [port(0): [damaged]])
    }
  }

  @Test func whatComesFromAPortIsItsOwnBusiness() throws {
    let bridge = try makeSwitch()
    let frame = datagram(10, to: 1).open
    #expect(try bridge.pass(frame, into: port(0)) == [port(1): [frame]])
  }
}
