// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Dataplane

/// Tests how a UDP socket suspends and retries GSO after failures.
struct SegmentationFallbackTests {
  private let socket = UDPSocket(descriptor: -1, udpPort: 6783, hasSegmentation: true)

  /// Returns how many of `count` datagrams would be sent with GSO.
  private func cutCount(of count: Int, _ length: UInt32, by socket: inout UDPSocket) -> Int {
    var cut = 0
    for _ in 0..<count where socket.cuts(length) { cut += 1 }
    return cut
  }

  @Test func oneWayThatCutsNothingDoesNotEndItForOthers() {
    var socket = socket
    for _ in 0..<1000 {
      for _ in 0..<63 { socket.recordGSOFailure() }
      socket.recordGSOSuccess()
    }
    let counts = [1472, 9000].map { cutCount(of: 10, $0, by: &socket) }
    #expect(counts == [10, 10])
  }

  @Test func manyInARowEndItForAWhile() {
    var socket = socket
    for _ in 0..<64 { socket.recordGSOFailure() }
    let during = cutCount(of: 4096, 1472, by: &socket)
    let after = cutCount(of: 10, 1472, by: &socket)
    #expect(during == 0 && after == 10)
    // A single failure now suspends GSO again, unless a send has succeeded.
    socket.recordGSOFailure()
    let again = cutCount(of: 4096, 1472, by: &socket)
    socket.recordGSOSuccess()
    socket.recordGSOFailure()
    let later = cutCount(of: 10, 1472, by: &socket)
    #expect(again == 0 && later == 10)
  }

  @Test func lengthsThatWereRefusedAreTriedAgainLater() {
    var socket = socket
    socket.recordGSOSizeRejected(1472)
    let shorter = cutCount(of: 10, 1471, by: &socket)
    let during = cutCount(of: 4096, 1472, by: &socket)
    let after = cutCount(of: 10, 1472, by: &socket)
    #expect(shorter == 10 && during == 0 && after == 10)
  }

  @Test func socketThatCannotCutNeverDoes() {
    var socket = UDPSocket(descriptor: -1, udpPort: 6783, hasSegmentation: false)
    let before = cutCount(of: 5000, 1472, by: &socket)
    socket.recordGSOSuccess()
    let after = cutCount(of: 10, 1472, by: &socket)
    #expect(before == 0 && after == 0)
  }
}
