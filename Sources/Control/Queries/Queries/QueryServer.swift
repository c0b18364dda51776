// SPDX-License-Identifier: Apache-2.0

import Inet

/// Admits the requests of other hosts, and holds each response until its client has fetched it.
struct QueryServer {
  struct Key: Hashable {
    let client: PeerName
    let id: UInt64
  }

  enum Action: Equatable {
    case reply(QueryMessage)
    /// Run the handler, then call `finish`.
    case run(Key, RemoteRequest)
  }

  private enum State {
    case running
    /// Closed by the client. Counts towards the limits until the handler returns.
    case abandoned
    /// The response is kept for fetching until the tick `expiry`.
    case ready(RemoteResponse, expiry: Int)
  }

  static let requestCountMax: (perClient: Int, total: Int) = (16, 64)

  private var requests: [Key: State] = [:]
  /// The current time, in ticks of `QueryLimits.tick` (250 ms).
  private var now: Int = 0

  var isIdle: Bool { requests.isEmpty }

  mutating func receive(_ message: QueryMessage, from client: PeerName) -> Action? {
    switch message {
    case .request(let id, let request): return admit(request, as: Key(client: client, id: id))
    case .fetch(let id, let offset):
      guard case .ready(let response, _)? = requests[Key(client: client, id: id)],
        offset < response.body.count
      else { return nil }
      return .reply(Self.chunk(of: response, id: id, at: offset))
    case .close(let id):
      let key = Key(client: client, id: id)
      switch requests[key] {
      case .running?, .abandoned?: requests[key] = .abandoned
      case .ready?, nil: requests[key] = nil
      }
      return nil
    case .hello, .pending, .chunk: return nil
    }
  }

  private mutating func admit(_ request: RemoteRequest, as key: Key) -> Action {
    switch requests[key] {
    case .running?, .abandoned?: return .reply(.pending(id: key.id))
    case .ready(let response, _)?: return .reply(Self.chunk(of: response, id: key.id, at: 0))
    case nil:
      guard requests.count < Self.requestCountMax.total,
        requests.keys.count(where: { $0.client == key.client }) < Self.requestCountMax.perClient
      else { return .reply(Self.chunk(of: .busy, id: key.id, at: 0)) }
      requests[key] = .running
      return .run(key, request)
    }
  }

  /// Returns the first chunk, unless the client has given up.
  mutating func finish(_ key: Key, with response: RemoteResponse) -> QueryMessage? {
    guard case .running? = requests.removeValue(forKey: key) else { return nil }
    var (kept, held): (RemoteResponse, Int) = (response, response.body.count)
    for case .ready(let other, _) in requests.values { held += other.body.count }
    if held > QueryLimits.memory { kept = .busy }
    if response.body.count > QueryLimits.responseLength { kept = .tooLarge }
    requests[key] = .ready(kept, expiry: now + QueryLimits.deadlineTicks)
    return Self.chunk(of: kept, id: key.id, at: 0)
  }

  mutating func tick() {
    now += 1
    for case (let key, .ready(_, let expiry)) in requests where expiry < now { requests[key] = nil }
  }

  private static func chunk(of response: RemoteResponse, id: UInt64, at offset: Int) -> QueryMessage
  {
    let length: Int = offset == 0 ? QueryLimits.firstChunkLength : QueryLimits.chunkLength
    var part: RemoteResponse = response
    part.body = Array(response.body[offset...].prefix(length))
    return .chunk(id: id, offset: offset, length: response.body.count, part)
  }
}
