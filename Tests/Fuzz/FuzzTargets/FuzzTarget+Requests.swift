// SPDX-License-Identifier: Apache-2.0

import Inet

@testable import Queries

extension FuzzTarget {
  /// Interprets the input as a sequence of events for a `QueryClient` and a `QueryServer`.
  static func requests(_ bytes: [UInt8]) throws {
    var (input, harness) = (Reading(bytes), RequestHarness())
    while !input.isAtEnd { try harness.step(&input) }
    try harness.drain()
  }
}

private struct RequestHarness {
  private var client = QueryClient()
  private var server = QueryServer()
  private var nextID: UInt64 = 0
  /// The hosts of each unfinished query.
  private var open: [UInt64: Set<PeerName>] = [:]
  private var running: [QueryServer.Key] = []

  /// An event begins with a byte of the peer (3 bits) and the kind (5 bits).
  mutating func step(_ input: inout Reading) throws {
    let choices: UInt8 = input.byte()
    let peer = PeerName(bits: 1 + UInt64(choices >> 5))
    switch (choices & 31) % 6 {
    case 0: try receive(input.bytes(Int(input.byte())), from: peer)
    case 1:
      let requests = (1...peer.bits).map { (PeerName(bits: $0), RemoteRequest(target: "/status")) }
      open[nextID] = Set(requests.map(\.0))
      client.begin(
        Dictionary(uniqueKeysWithValues: requests), id: nextID, skipsSilent: nextID % 2 == 1)
      nextID += 1
    case 2: try finishHandler(length: 16 * Int(input.byte()))
    case 3: client.cancel(UInt64(input.byte()))
    case 4: client.forget(peer)
    default: tick()
    }
    try checkEffects()
  }

  /// Whatever peers have sent, all state expires.
  mutating func drain() throws {
    while !running.isEmpty { try finishHandler(length: 0) }
    for _ in 0...QueryLimits.deadlineTicks where !client.isIdle || !server.isIdle { tick() }
    try checkEffects()
    try hold(open.isEmpty && client.isIdle && server.isIdle, "every request ends by its deadline")
  }

  private mutating func tick() {
    client.tick()
    server.tick()
  }

  private mutating func receive(_ payload: [UInt8], from peer: PeerName) throws {
    guard let message = QueryMessage(payload: payload) else { return }
    try checkEncoding(message)
    client.receive(message, from: peer)
    switch server.receive(message, from: peer) {
    case .reply(let reply)?: try checkEncoding(reply)
    case .run(let key, _)?:
      try hold(!running.contains(key), "a request runs once at a time")
      running.append(key)
      let (own, limits) = (running.count { $0.client == peer }, QueryServer.requestCountMax)
      try hold(own <= limits.perClient && running.count <= limits.total, "handlers are bounded")
    case nil: break
    }
  }

  private mutating func finishHandler(length: Int) throws {
    let response = RemoteResponse(body: Array(repeating: 7, count: length))
    guard let key = running.popLast(), let reply = server.finish(key, with: response) else {
      return
    }
    try checkEncoding(reply)
  }

  private func checkEncoding(_ message: QueryMessage) throws {
    try hold(QueryMessage(payload: message.payload) == message, "a message survives encoding")
  }

  private mutating func checkEffects() throws {
    for case .finished(let id, let results) in client.takeEffects() {
      let hosts: Set<PeerName>? = open.removeValue(forKey: id)
      try hold(hosts == Set(results.keys), "a query finishes once, with a result for each host")
    }
  }
}
