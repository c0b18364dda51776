// SPDX-License-Identifier: Apache-2.0

import Components
import Forwarding
import Foundation
import Testing

@testable import HostNetwork
@testable import Node

/// Tests what a new daemon accepts of the ports that the old one passes.
@Suite struct HandedPortTests {
  /// As 0.8.0 sends it: a listener, and a client with two messages.
  private static let record = """
    {"memif":{"name":"vw1","hasListener":true,"handshake":[
    {"bytes":"Aw==","hasDescriptor":false},{"bytes":"BA==","hasDescriptor":true}]}}
    """

  @Test func descriptorsFollowTheOrderOfTheRecord() {
    var ports = HandedPorts()
    let tap = #"{"tap":{"address":"192.0.2.1/24","mac":"02:00:00:00:00:01"}}"#
    let results = [
      ports.add(.init(text: Self.record, descriptors: [7, 8, 9])),
      ports.add(.init(text: tap, descriptors: [10])),
    ]
    #expect(results == [true, true] && ports.tap?.descriptor == 10)
    let client = MemifConnection(
      socket: 8, handshake: [.init(bytes: [3], descriptor: nil), .init(bytes: [4], descriptor: 9)])
    #expect(ports.memif == ["vw1": ReleasedMemifPort(listener: 7, client: client)])
  }

  @Test(arguments: [(record, 2), (record, 4), ("{}", 1), ("{\"memif\":3}", 1), ("no JSON", 3)])
  func descriptorsThatMatchNoRecordAreClosed(text: String, count: Int) throws {
    var ends: [Int32] = [-1, -1]
    try #require(unsafe pipe(&ends) == 0)
    defer { close(ends[0]) }
    let copies = [ends[1]] + (1..<count).map { _ in dup(ends[1]) }
    var ports = HandedPorts()
    let isAdded = ports.add(.init(text: text, descriptors: copies))
    #expect(!isAdded && ports.memif.isEmpty)
    var event = pollfd(fd: ends[0], events: Int16(POLLIN), revents: 0)
    #expect(unsafe poll(&event, 1, 30_000) == 1, "the pipe has no writer")
  }

  @Test func anOfferGivesOnlyTheIndicesOfContainers() {
    let offer = PortOffer(standsBy: true, indices: ["vw1": PortIndex(5)])
    #expect(PortOffer(offer.text + " 1=underlay 2000=sockets 70000=big vw2") == offer)
    #expect(PortOffer("leaving")?.standsBy == false && PortOffer("retired") == nil)
  }

  @Test func onlyThePortsOwnSocketIsAdopted() throws {
    let name = "@weft-test-\(getpid())"
    let socket = try MemifSocket(listeningAt: name)
    #expect(MemifSocket(adopting: socket.descriptor, at: name) != nil)
    #expect(MemifSocket(adopting: socket.descriptor, at: name + "0") == nil)
    #expect(MemifSocket(adopting: STDERR_FILENO, at: name) == nil)
    #expect(!MemifSocket.isConnection(socket.descriptor, at: name))
    withExtendedLifetime(socket) {}
  }
}
