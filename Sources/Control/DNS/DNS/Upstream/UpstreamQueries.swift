// SPDX-License-Identifier: Apache-2.0

public import Inet

/// Tracks DNS queries forwarded upstream over UDP, with retries and spoofing protection.
///
/// Each attempt uses a random transaction ID and source port. A response must match both, as well
/// as the server and the question. After a timeout or error the next server is tried, and the first
/// valid response wins. Servers that recently timed out are tried last.
///
/// `Client` and `Server` are the caller's handles. Times are monotonic. At most `Options.countMax`
/// queries are pending, shared among source addresses by a `FairShareQuota`.
public struct UpstreamQueries<Client: Sendable, Server: Hashable & Sendable>: Sendable {
  /// Limits and timeouts for forwarding.
  public struct Options: Sendable, Equatable {
    /// The maximum number of pending queries; further queries fail immediately.
    public var countMax = 2000
    /// How long to wait for a server before also trying the next.
    public var timeout = Duration.seconds(1)
    /// The attempt limit across all servers: 4 s with `timeout`, below the usual client's 5 s.
    public var attemptsMax = 4
    /// How long a server is tried last after a timeout.
    public var rest = Duration.seconds(30)

    public init() {}
  }

  /// An action for the caller to perform.
  public enum Effect: Sendable {
    /// Send a query upstream from the given source port.
    case send([UInt8], to: Server, from: UInt16)
    /// Send a response to the client. `by` is nil if no server answered; `after` is the latency.
    case answer([UInt8], to: Client, ResponseCode, by: Server?, after: Duration)
    /// A query was rejected because its source has too many pending.
    case quotaExceeded(IPv4Address)
  }

  private struct PendingQuery {
    let query: ForwardedQuery
    let client: Client
    let source: IPv4Address
    /// The client's own upstream servers, or nil for the default list.
    let servers: [Server]?
    let start: Duration
    /// When to try the next server.
    var deadline: Duration
    var attempts: [Attempt] = []
    /// The servers that returned an error.
    var failed: Set<Server> = []
    /// The last error response, which the client gets if no server succeeds.
    var failure: (bytes: [UInt8], code: ResponseCode)?
  }

  /// One transmission of a query, identified by the fields that a response must match.
  private struct Attempt: Hashable {
    let server: Server
    /// The local UDP source port.
    let port: UInt16
    let identifier: UInt16
  }

  /// The default upstream servers in order of preference. Changes affect later attempts.
  public var servers: [Server]
  /// The pool of UDP source ports. More ports make spoofing harder.
  public var ports: [UInt16]
  public private(set) var counts = UpstreamCounts()

  private let options: Options
  private var random: any RandomNumberGenerator & Sendable
  private var open: [UInt64: PendingQuery] = [:]
  private var quota: FairShareQuota<IPv4Address>
  /// The key in `open` of the query that each outstanding attempt belongs to.
  private var numbers: [Attempt: UInt64] = [:]
  private var lastQueryNumber: UInt64 = 0
  /// Retry deadlines in ascending order; entries before `next` are done.
  private var schedule: [(deadline: Duration, number: UInt64)] = []
  /// The index of the first entry of `schedule` that has not been handled.
  private var next = 0
  /// For each server that timed out, when it regains its normal priority.
  private var demotedUntil: [Server: Duration] = [:]

  /// `random` must be cryptographically secure.
  public init(
    servers: [Server], ports: [UInt16], options: Options = Options(),
    random: any RandomNumberGenerator & Sendable
  ) {
    self.servers = servers
    self.ports = ports
    self.options = options
    self.random = random
    quota = FairShareQuota(count: options.countMax)
  }

  public var count: Int { open.count }

  /// When to call `timePassed`, or nil if no query is pending.
  public var deadline: Duration? { next < schedule.count ? schedule[next].deadline : nil }

  // MARK: Inputs

  /// Forwards a client's query to `ownServers`, or to `servers` if that is empty.
  public mutating func sendQuery(
    _ query: ForwardedQuery, for client: Client, from source: IPv4Address,
    ownServers: [Server] = [], at now: Duration
  ) -> [Effect] {
    counts.asked += 1
    let canAsk = !(servers.isEmpty && ownServers.isEmpty) && !ports.isEmpty
    guard canAsk, quota.take(for: source) else {
      counts.refused += 1
      let answer = query.failure(.serverFailure)
      return (canAsk && quota.isHolding(source) ? [.quotaExceeded(source)] : [])
        + [.answer(answer, to: client, .serverFailure, by: nil, after: .zero)]
    }
    lastQueryNumber += 1
    open[lastQueryNumber] = PendingQuery(
      query: query, client: client, source: source, servers: ownServers.isEmpty ? nil : ownServers,
      start: now, deadline: now)
    return send(lastQueryNumber, now)
  }

  /// Handles a datagram received on one of the source ports.
  public mutating func handle(
    _ message: Span<UInt8>, from server: Server, to port: UInt16, at now: Duration
  ) -> [Effect] {
    guard message.count >= 12 else { return unrelated() }
    let identifier = UInt16(message[0]) << 8 | UInt16(message[1])
    let sending = Attempt(server: server, port: port, identifier: identifier)
    guard let number = numbers[sending], let query = open[number]?.query else { return unrelated() }
    switch query.evaluate(message, identifier: identifier) {
    case .unrelated: return unrelated()
    case .answer(let bytes, let code):
      demotedUntil[server] = nil
      return finish(number, bytes, code, by: server, now)
    case .failure(let bytes, let code):
      counts.failures += 1
      numbers[sending] = nil
      open[number]?.failed.insert(server)
      open[number]?.failure = (bytes, code)
      // Wait for outstanding attempts, or else try the next server now.
      guard let open = open[number] else { return [] }
      if open.failed.isSuperset(of: open.servers ?? servers) {
        return finish(number, bytes, code, by: server, now)
      }
      let isWaiting = open.attempts.contains { !open.failed.contains($0.server) }
      return isWaiting ? [] : send(number, now)
    }
  }

  /// Retries timed-out queries, and fails those with no attempts left.
  public mutating func timePassed(at now: Duration) -> [Effect] {
    var effects: [Effect] = []
    while next < schedule.count, schedule[next].deadline <= now {
      let (deadline, number) = schedule[next]
      next += 1
      guard let late = open[number], late.deadline == deadline else { continue }
      if let server = late.attempts.last?.server, !late.failed.contains(server) {
        // Prune expired entries, or per-client servers would accumulate.
        demotedUntil = demotedUntil.filter { $0.value > now }
        demotedUntil[server] = now + options.rest
      }
      effects += send(number, now)
    }
    return effects
  }

  /// Skips stale entries at the head of the schedule.
  private mutating func skipAnswered() {
    while next < schedule.count, open[schedule[next].number]?.deadline != schedule[next].deadline {
      next += 1
    }
    guard next > 1000, next * 2 > schedule.count else { return }
    schedule.removeFirst(next)
    next = 0
  }

  private mutating func unrelated() -> [Effect] {
    counts.unrelated += 1
    return []
  }

  // MARK: Sending

  /// Sends a query to the next server, or fails it if no attempts are left.
  private mutating func send(_ number: UInt64, _ now: Duration) -> [Effect] {
    guard var question = open[number] else { return [] }
    guard question.attempts.count < options.attemptsMax,
      let server = server(for: question, now), let sending = draw(server)
    else {
      if question.failure == nil { counts.unanswered += 1 }
      let failure = question.failure ?? (question.query.failure(.serverFailure), .serverFailure)
      return finish(number, failure.bytes, failure.code, by: nil, now)
    }
    numbers[sending] = number
    question.attempts.append(sending)
    question.deadline = now + options.timeout
    open[number] = question
    schedule.append((question.deadline, number))
    skipAnswered()
    let bytes = question.query.bytes(identifier: sending.identifier)
    return [.send(bytes, to: server, from: sending.port)]
  }

  /// Picks the first server with the fewest attempts, preferring those without a recent timeout.
  private func server(for question: PendingQuery, _ now: Duration) -> Server? {
    func rank(_ server: Server) -> Int {
      let isResting = demotedUntil[server].map { $0 > now } ?? false
      return question.attempts.count { $0.server == server } * 2 + (isResting ? 1 : 0)
    }
    return (question.servers ?? servers).filter { !question.failed.contains($0) }.min {
      rank($0) < rank($1)
    }
  }

  /// Picks a random source port and transaction ID not in use with the server.
  private mutating func draw(_ server: Server) -> Attempt? {
    guard !ports.isEmpty else { return nil }
    for _ in 0..<64 {
      let bits = random.next()
      let port = ports[Int(bits >> 32) % ports.count]
      let sending = Attempt(
        server: server, port: port, identifier: UInt16(truncatingIfNeeded: bits))
      if numbers[sending] == nil { return sending }
    }
    return nil
  }

  private mutating func finish(
    _ number: UInt64, _ bytes: [UInt8], _ code: ResponseCode, by server: Server?,
    _ now: Duration
  ) -> [Effect] {
    guard let question = open.removeValue(forKey: number) else { return [] }
    quota.release(of: question.source)
    for sending in question.attempts where numbers[sending] == number { numbers[sending] = nil }
    skipAnswered()
    return [.answer(bytes, to: question.client, code, by: server, after: now - question.start)]
  }
}

/// Counters for queries forwarded upstream.
public struct UpstreamCounts: Sendable, Equatable {
  /// Queries received for forwarding.
  public var asked: UInt64 = 0
  /// Queries that no server answered.
  public var unanswered: UInt64 = 0
  /// Queries rejected for lack of quota or of upstream servers.
  public var refused: UInt64 = 0
  /// Late or unsolicited responses.
  public var unrelated: UInt64 = 0
  /// Upstream responses that were errors or unparsable.
  public var failures: UInt64 = 0
}
