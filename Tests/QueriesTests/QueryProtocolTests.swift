// SPDX-License-Identifier: Apache-2.0

import APICore
import Foundation
import Inet
import Testing

@testable import Queries

private let asker = PeerName(bits: 1000)
private let host = PeerName(bits: 1)
private let request = RemoteRequest(method: "POST", target: "/diagnosis", body: Array("{ }".utf8))

private func response(length: Int) -> RemoteResponse {
  RemoteResponse(body: Array((0..<251).map(UInt8.init).cycled(to: length)))
}

extension [UInt8] {
  fileprivate func cycled(to length: Int) -> ArraySlice<UInt8> {
    count >= length ? prefix(length) : (self + self).cycled(to: length)
  }
}

/// One client and its servers. A tick passes only while no message is under way.
private struct Network {
  var client = QueryClient()
  var servers: [PeerName: QueryServer] = [:]
  /// Nil for handlers that never return.
  var answer: RemoteResponse? = response(length: 10)
  var isLost: (QueryMessage, PeerName) -> Bool = { _, _ in false }
  var ticks = 0
  var runs = 0
  var bytesInFlightMax = 0

  mutating func ask(_ hosts: [PeerName], skipsSilent: Bool = false) -> QueryClient.Results {
    let requests = Dictionary(uniqueKeysWithValues: hosts.map { ($0, request) })
    client.begin(requests, id: 7, skipsSilent: skipsSilent)
    ticks = 0
    while ticks <= QueryLimits.deadlineTicks {
      var replies: [([UInt8], PeerName)] = []
      for effect in client.takeEffects() {
        switch effect {
        case .finished(_, let results): return results
        case .send(let message, let peer):
          guard !isLost(message, peer), let reply = serve(message.payload, at: peer),
            !isLost(reply, peer)
          else { continue }
          replies.append((reply.payload, peer))
        }
      }
      bytesInFlightMax = max(bytesInFlightMax, replies.reduce(0) { $0 + $1.0.count })
      for (payload, peer) in replies {
        if let message = QueryMessage(payload: payload) { client.receive(message, from: peer) }
      }
      guard replies.isEmpty else { continue }
      ticks += 1
      client.tick()
    }
    return [:]
  }

  private mutating func serve(_ payload: [UInt8], at peer: PeerName) -> QueryMessage? {
    guard let message = QueryMessage(payload: payload) else { return nil }
    switch servers[peer, default: QueryServer()].receive(message, from: asker) {
    case .reply(let reply)?: return reply
    case .run(let key, request)?:
      runs += 1
      return answer.flatMap { servers[peer]?.finish(key, with: $0) }
    default: return nil
    }
  }
}

@Suite struct QueryProtocolTests {
  @Test(arguments: [0, 1024, 1025, 66_560, 200_000])
  func thirtyResponsesArriveWithinTheWindow(length: Int) {
    let sent = response(length: length)
    var network = Network(answer: sent)
    let results = network.ask((1...30).map { PeerName(bits: $0) })
    #expect(results.values.count { $0 == .success(sent) } == 30)
    #expect(network.bytesInFlightMax < QueryLimits.window + 1024)
    #expect(network.ticks == 0)
    #expect(network.client.isIdle && network.servers.values.allSatisfy { $0.isIdle })
  }

  @Test(arguments: 1...6) func aLostMessageIsRepeatedAndTheHandlerRunsOnce(lost: Int) {
    let sent = response(length: 100_000)
    var (network, count) = (Network(answer: sent), 0)
    network.isLost = { _, _ in
      count += 1
      return count == lost
    }
    let isComplete = network.ask([host]) == [host: .success(sent)]
    #expect(isComplete && network.runs == 1)
  }

  @Test func aSilentHostIsFrozenIfItHasSpokenAndOtherwiseTooOld() {
    let old = PeerName(bits: 2)
    var network = Network(isLost: { _, _ in true })
    network.client.receive(.hello(wantsReply: false), from: host)
    let expected: QueryClient.Results = [host: .failure(.timeout), old: .failure(.tooOld)]
    #expect(network.ask([host, old]) == expected)
    #expect(QueryLimits.tick * network.ticks == .seconds(2))
    #expect(network.ask([host, old], skipsSilent: true) == expected)
    #expect(network.ticks == 0)
    network.isLost = { _, _ in false }
    network.client.receive(.hello(wantsReply: false), from: host)
    #expect(network.ask([host], skipsSilent: true) == [host: .success(response(length: 10))])
  }

  @Test func hostsThatFreezeMidwayReleaseTheWindow() {
    var network = Network(answer: response(length: 200_000))
    network.isLost = { message, peer in
      if case .fetch = message { peer.bits <= 4 } else { false }
    }
    let results = network.ask((1...5).map { PeerName(bits: $0) })
    #expect(results.values.count { $0 == .failure(.timeout) } == 4)
    #expect((try? results[PeerName(bits: 5)]?.get().body.count) == 200_000)
  }

  @Test func aSlowHandlerHasUntilTheDeadline() {
    var network = Network(answer: nil)
    #expect(network.ask([host]) == [host: .failure(.tooSlow)])
    #expect(network.ticks == QueryLimits.deadlineTicks && network.runs == 1)
  }

  @Test func bothEndsLimitTheLengthOfResponses() {
    var network = Network(answer: response(length: QueryLimits.responseLength + 1))
    #expect(network.ask([host])[host]?.flatMap(\.json) == .failure(.tooLarge))
    network.answer = response(length: QueryLimits.responseLength)
    network.isLost = { message, _ in if case .fetch = message { true } else { false } }
    let results = network.ask((1...5).map { PeerName(bits: $0) })
    #expect(results.values.count { $0 == .failure(.tooLarge) } == 3)
  }

  @Test func aClientCannotTakeAllOfAServer() {
    var (server, runs) = (QueryServer(), 0)
    for id in 0..<UInt64(100) {
      if case .run? = server.receive(.request(id: id, request), from: asker) { runs += 1 }
      _ = server.receive(.close(id: id), from: asker)
    }
    #expect(runs == QueryServer.requestCountMax.perClient)
    let other = server.receive(.request(id: 0, request), from: host)
    #expect(other == .run(.init(client: host, id: 0), request))
  }

  @Test func aResponseIsOnlyForItsClientAndExpires() {
    var server = QueryServer()
    _ = server.receive(.request(id: 1, request), from: asker)
    _ = server.finish(.init(client: asker, id: 1), with: response(length: 5000))
    #expect(server.receive(.fetch(id: 1, offset: 1024), from: host) == nil)
    #expect(server.receive(.fetch(id: 1, offset: 5001), from: asker) == nil)
    for _ in 0...QueryLimits.deadlineTicks { server.tick() }
    #expect(server.isIdle)
  }

  @Test func malformedMessagesAreIgnored() {
    let chunk = QueryMessage.chunk(id: .max, offset: 5, length: 5, RemoteResponse()).payload
    for count in chunk.indices { #expect(QueryMessage(payload: Array(chunk[..<count])) == nil) }
    #expect(QueryMessage(payload: chunk + [0]) == nil)
    #expect(QueryMessage(payload: [99] + chunk) == nil)
  }

  @Test func aBadResponseAffectsOnlyItsHost() throws {
    let bodies = ["[1]", "", "[1", "1},{\"local\":true", "\u{FEFF}[1]", "[\01\0]\0", "{}", "[2]"]
    let hosts = bodies.map {
      HostAnswer(
        PeerReference(name: host, nickname: "\""), isLocal: false,
        RemoteResponse(body: Array($0.utf8)).json)
    }
    let json = try ClusterAnswer(hosts).splicedJSON()
    let answer = try JSONCoding.decode(ClusterAnswer<[Int]>.self, from: json)
    #expect(answer.hosts.compactMap(\.response) == [[1], [2]])
    #expect(answer.hosts.count { $0.failure == .unreadable } == bodies.count - 2)
  }

  @Test func aSharedNicknameNeedsThePeerNameUnlessOneHostLives() throws {
    let known = [host, asker].map { PeerReference(name: $0, nickname: "twin") }
    #expect(throws: RequestValidationError.self) {
      try ClusterQuery.status(of: "twin").select(from: known)
    }
    #expect(try ClusterQuery.status(of: "\(host)").select(from: known) == [known[0]])
    let query = try ClusterQuery.status(of: "twin")
    #expect(try query.select(from: known, living: [asker]) == [known[1]])
  }
}

extension ClusterQuery {
  fileprivate static func status(of host: String) throws -> ClusterQuery {
    let json = #"{"path": "/status", "hosts": ["\#(host)"]}"#
    return try JSONDecoder().decode(ClusterQuery.self, from: Data(json.utf8))
  }
}
