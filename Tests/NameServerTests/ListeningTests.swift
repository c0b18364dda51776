// SPDX-License-Identifier: Apache-2.0

import DNS
import Foundation
import Inet
import Laboratory
import NameServer
import Synchronization
import TestSupport
import Testing

@Suite struct ListeningTests {
  @Test func addressesGoAndComeAgain() throws {
    let station = try ServerFixture()
    let (one, two) = (station.local(1), station.local(2))
    for _ in 0..<10 {
      // Remove and re-add addresses without waiting in between.
      station.server.listen(at: [])
      try station.listen(at: [one, two])
      #expect(try station.sendQuery("web", at: 1).addresses.count == 1)
      #expect(try station.sendQuery("web", over: .tcp, at: 2).addresses.count == 1)
      station.server.listen(at: [two])
    }
    try station.wait("the first address is free") {
      let socket = try? TestSocket(.udp)
      return (try? socket?.bind(to: station.place(1))) != nil
    }
    #expect(station.notes.allSatisfy { !$0.isProblem || $0 == .servers([]) })
  }

  @Test(arguments: DNSTransport.allCases)
  func takenAddressIsToldOnceAndListenedAtWhenItIsFree(transport: DNSTransport) throws {
    let station = try ServerFixture()
    var holder: TestSocket? = try TestSocket(transport)
    try holder?.bind(to: station.place(2))
    if transport == .tcp { try holder?.listen() }
    station.server.listen(at: [station.home, station.local(2)])
    func problems() -> [String] {
      station.notes.compactMap {
        if case .listenFailure(station.place(2), let reason) = $0 { reason } else { nil }
      }
    }
    try station.wait("a problem") { !problems().isEmpty }
    // The message names the process that holds the port.
    let port = "\(transport.rawValue.uppercased()) port \(station.port)"
    #expect(problems()[0].contains("(process \(getpid())) is using \(port);"), "\(problems())")
    #expect(try station.sendQuery("web").addresses.count == 1)
    usleep(300_000)
    #expect(problems().count == 1)
    holder = nil
    try station.wait("listening") { station.notes.last == .listening(station.place(2)) }
    #expect(try station.sendQuery("web", over: transport, at: 2).addresses.count == 1)
  }

  /// Models the host's overlay address, which can appear and disappear after startup.
  @Test(.enabled(if: geteuid() == 0, "needs root, for a network namespace"))
  func addressThatTheHostHasNotYetIsWaitedFor() throws {
    let result = Mutex<Result<[Bool], any Error>?>(nil)
    Thread.detachNewThread {
      let outcome = Result { try ListeningTests.answersWhileAddressComesAndGoes() }
      result.withLock { $0 = outcome }
    }
    _ = becomesTrue(within: .seconds(150)) { result.withLock { $0 != nil } }
    let answers = try #require(result.withLock { $0 }, "no result in time").get()
    #expect(answers == [false, true, false, true])
  }

  /// Returns whether the server responds initially, and after the address is added, removed and
  /// re-added.
  private static func answersWhileAddressComesAndGoes() throws -> [Bool] {
    try enterNewNetworkNamespace()
    try run("ip", "link", "set", "lo", "up")
    let station = try ServerFixture(isListening: false)
    let overlay = SocketAddress(address("10.32.0.1"), port: station.port)
    try station.listen(at: [overlay.address])
    func isAnswering() throws -> Bool {
      let answers = try DNSTransport.allCases.map { transport in
        let socket = try TestSocket(transport, timeout: 500)
        guard (try? socket.connect(to: overlay)) != nil else { return false }
        let query = ServerFixture.query("web").bytes()
        socket.send(transport == .udp ? query : TCPMessageFramer.framed(query) ?? [])
        return socket.receive().map { !$0.isEmpty } ?? false
      }
      return answers == [true, true]
    }
    var answers = [try isAnswering()]
    for _ in 0..<2 {
      try run("ip", "address", "add", "10.32.0.1/12", "dev", "lo")
      answers.append(try isAnswering())
      guard answers.count < 4 else { break }
      try run("ip", "address", "del", "10.32.0.1/12", "dev", "lo")
      answers.append(try isAnswering())
    }
    return answers
  }
}
