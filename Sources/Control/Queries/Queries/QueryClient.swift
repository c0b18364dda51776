// SPDX-License-Identifier: Apache-2.0

import Inet

/// Sends requests to other hosts and fetches their responses in chunks.
struct QueryClient {
  typealias Results = [PeerName: Result<RemoteResponse, HostFailure>]

  enum Effect {
    case send(QueryMessage, to: PeerName)
    case finished(id: UInt64, Results)
  }

  private struct Query {
    let hostCount: Int
    /// The tick at which the query fails.
    let deadline: Int
    var results: Results = [:]
    /// The sum of the announced response lengths, in bytes.
    var reserved: Int = 0
  }

  private struct Key: Hashable {
    let id: UInt64
    /// The host that was asked.
    let host: PeerName
  }

  private struct Transfer {
    let request: RemoteRequest
    /// The part of the response received so far; nil until the first chunk arrives.
    var response: RemoteResponse?
    /// The announced length of the whole response body, in bytes.
    var length: Int = 0
    /// The bytes requested by the outstanding fetch; 0 if there is none.
    var inFlight: Int = 0
    var silentTicks: Int = 0

    var offset: Int { response?.body.count ?? 0 }
  }

  static let queryCountMax: Int = 32
  /// The silence after which a host fails. A chunk may take a while on a slow link.
  static let timeoutTicks: (unannounced: Int, request: Int, fetch: Int) = (4, 8, 20)
  /// When to greet a new peer again: its route back to this host may come late.
  private static let helloTicks: (second: Int, last: Int) = (8, 40)

  private var queries: [UInt64: Query] = [:]
  private var transfers: [Key: Transfer] = [:]
  /// The transfers that wait for `inFlight` to fall below its limit, in round-robin order.
  private var waiting: [Key] = []
  /// The bytes requested by all outstanding fetches; at most `QueryLimits.window`.
  private var inFlight: Int = 0
  /// The peers that are known to support queries.
  private var announced: Set<PeerName> = []
  /// The peers that have sent nothing since a request timed out.
  private var silent: [PeerName: HostFailure] = [:]
  /// When the first `hello` was sent to each peer that has yet to answer.
  private var greetedAtTick: [PeerName: Int] = [:]
  /// The current time, in ticks of `QueryLimits.tick` (250 ms).
  private var now: Int = 0
  private var effects: [Effect] = []

  var isIdle: Bool { queries.isEmpty && greetedAtTick.isEmpty }

  mutating func takeEffects() -> [Effect] {
    defer { effects = [] }
    return effects
  }

  mutating func greet(_ peer: PeerName) {
    greetedAtTick[peer] = now
    effects.append(.send(.hello(wantsReply: true), to: peer))
  }

  mutating func forget(_ peer: PeerName) {
    for key in transfers.keys where key.host == peer { end(key, .failure(.disconnected)) }
    announced.remove(peer)
    (greetedAtTick[peer], silent[peer]) = (nil, nil)
  }

  /// Always leads to exactly one `finished` effect.
  ///
  /// With `skipsSilent`, a silent host is greeted instead, so that a later query can include it.
  mutating func begin(_ requests: [PeerName: RemoteRequest], id: UInt64, skipsSilent: Bool) {
    guard !requests.isEmpty, queries.count < Self.queryCountMax else {
      return effects.append(.finished(id: id, requests.mapValues { _ in .failure(.busy) }))
    }
    queries[id] = Query(hostCount: requests.count, deadline: now + QueryLimits.deadlineTicks)
    for (host, request) in requests {
      let key = Key(id: id, host: host)
      if skipsSilent, let failure: HostFailure = silent[host] {
        effects.append(.send(.hello(wantsReply: true), to: host))
        end(key, .failure(failure))
      } else {
        transfers[key] = Transfer(request: request)
        effects.append(.send(.request(id: id, request), to: host))
      }
    }
  }

  mutating func cancel(_ id: UInt64) {
    for key in transfers.keys where key.id == id { end(key, .failure(.timeout)) }
    fillWindow()
  }

  mutating func receive(_ message: QueryMessage, from host: PeerName) {
    announced.insert(host)
    (greetedAtTick[host], silent[host]) = (nil, nil)
    switch message {
    case .hello(wantsReply: true): effects.append(.send(.hello(wantsReply: false), to: host))
    case .pending(let id): transfers[Key(id: id, host: host)]?.silentTicks = 0
    case .chunk(let id, let offset, let length, let part):
      let key = Key(id: id, host: host)
      guard let isRequested = transfers[key].map({ $0.response == nil || $0.inFlight > 0 }),
        isRequested, transfers[key]?.offset == offset
      else { return }
      append(part, length: length, to: key)
      fillWindow()
    case .hello, .request, .fetch, .close: break
    }
  }

  private mutating func append(_ part: RemoteResponse, length: Int, to key: Key) {
    guard var transfer: Transfer = transfers.removeValue(forKey: key) else { return }
    inFlight -= transfer.inFlight
    (transfer.inFlight, transfer.silentTicks) = (0, 0)
    if transfer.response == nil {
      let held: Int = queries.values.reduce(length) { $0 + $1.reserved }
      guard length <= QueryLimits.responseLength, held <= QueryLimits.memory else {
        return end(key, .failure(.tooLarge))
      }
      queries[key.id]?.reserved += length
      (transfer.response, transfer.length) = (part, length)
    } else {
      guard length == transfer.length, !part.body.isEmpty else {
        return end(key, .failure(.unreadable))
      }
      transfer.response?.body += part.body
    }
    if transfer.offset == length, let response = transfer.response {
      return end(key, .success(response))
    }
    transfers[key] = transfer
    waiting.append(key)
  }

  private mutating func fillWindow() {
    while inFlight + QueryLimits.chunkLength <= QueryLimits.window, !waiting.isEmpty {
      let key: Key = waiting.removeFirst()
      guard let transfer: Transfer = transfers[key] else { continue }
      let length: Int = min(QueryLimits.chunkLength, transfer.length - transfer.offset)
      transfers[key]?.inFlight = length
      inFlight += length
      effects.append(.send(.fetch(id: key.id, offset: transfer.offset), to: key.host))
    }
  }

  private mutating func end(_ key: Key, _ result: Result<RemoteResponse, HostFailure>) {
    inFlight -= transfers.removeValue(forKey: key)?.inFlight ?? 0
    effects.append(.send(.close(id: key.id), to: key.host))
    queries[key.id]?.results[key.host] = result
    guard let query = queries[key.id], query.results.count == query.hostCount else { return }
    queries[key.id] = nil
    effects.append(.finished(id: key.id, query.results))
  }

  // MARK: Time

  mutating func tick() {
    now += 1
    for (peer, start) in greetedAtTick
    where [Self.helloTicks.second, Self.helloTicks.last].contains(now - start) {
      effects.append(.send(.hello(wantsReply: true), to: peer))
      if now - start == Self.helloTicks.last { greetedAtTick[peer] = nil }
    }
    for (key, transfer) in transfers { retry(key, transfer) }
    fillWindow()
  }

  /// Repeats an unanswered message, because unicasts are lost when routes change.
  private mutating func retry(_ key: Key, _ transfer: Transfer) {
    guard let query = queries[key.id], now < query.deadline else {
      return end(key, .failure(.tooSlow))
    }
    guard transfer.response == nil || transfer.inFlight > 0 else { return }
    let silence: Int = transfer.silentTicks + 1
    transfers[key]?.silentTicks = silence
    if transfer.response != nil {
      if silence >= Self.timeoutTicks.fetch { return end(key, .failure(.timeout)) }
      guard silence == Self.timeoutTicks.fetch / 2 else { return }
      effects.append(.send(.fetch(id: key.id, offset: transfer.offset), to: key.host))
    } else if silence >= Self.timeoutTicks.unannounced, !announced.contains(key.host) {
      silent[key.host] = .tooOld
      end(key, .failure(.tooOld))
    } else if silence >= Self.timeoutTicks.request {
      silent[key.host] = .timeout
      end(key, .failure(.timeout))
    } else if silence.isMultiple(of: 2) {
      effects.append(.send(.request(id: key.id, transfer.request), to: key.host))
    }
  }
}
