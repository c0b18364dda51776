// SPDX-License-Identifier: Apache-2.0

public import Inet

/// Asks other servers by UDP, and tells their answers from what others send.
///
/// Each query goes out with a random identifier from one of several ports, and only a message with
/// that identifier, from that server, to that port and about that question answers it. A server
/// that says nothing for a while, or that it cannot, is followed by the next one; the first good
/// answer counts, whoever gives it. Servers that were silent lately are asked last.
///
/// `Client` is what the caller knows a query's sender by, and `Server` another server. Times are
/// those of a clock that never goes back. Nothing here grows beyond `Options.countMax` queries, of
/// which each source address has its share (`FairShareQuota`).
public struct UpstreamQueries<Client: Sendable, Server: Hashable & Sendable>: Sendable {
  /// How patient it is.
  public struct Options: Sendable, Equatable {
    /// Queries that are open at a time; others fail at once.
    public var countMax = 2000
    /// How long a server is waited for before the next one is asked as well.
    public var timeout = Duration.seconds(1)
    /// How often a query is sent, to all servers together.
    ///
    /// With the patience that makes 4 s: clients wait for 5.
    public var sendingsMax = 4
    /// How long a server that was silent is asked last.
    public var rest = Duration.seconds(30)

    /// What suits most clients.
    public init() {}
  }

  /// What the caller has to do.
  public enum Effect: Sendable {
    /// Send to a server, from one of the ports.
    case send([UInt8], to: Server, from: UInt16)
    /// Send to the client. The time is how long it took; the server is nil if none answered.
    case answer([UInt8], to: Client, ResponseCode, by: Server?, after: Duration)
    /// A query is refused as this source has too many open.
    case quotaExceeded(IPv4Address)
  }

  /// What happened so far.
  public struct Counts: Sendable, Equatable {
    /// Queries that were taken.
    public var asked: UInt64 = 0
    /// Those that no server answered.
    public var unanswered: UInt64 = 0
    /// Those that were refused because too many were open, or no server is known.
    public var refused: UInt64 = 0
    /// Messages that belong to no open query: too late, or not from a server that was asked.
    public var unrelated: UInt64 = 0
    /// Answers of servers that could not help, or that could not be read.
    public var failures: UInt64 = 0
  }

  private struct PendingQuery {
    let query: ForwardedQuery
    let client: Client
    let source: IPv4Address
    /// Nil: those of everybody.
    let servers: [Server]?
    let start: Duration
    /// When the next server is asked.
    var deadline: Duration
    /// Where the query was sent, each time.
    var sendings: [Attempt] = []
    /// The servers that said that they cannot.
    var failed: Set<Server> = []
    var failure: (bytes: [UInt8], code: ResponseCode)?
  }

  /// What an answer has to have.
  private struct Attempt: Hashable {
    let server: Server
    let port: UInt16
    let identifier: UInt16
  }

  /// The servers in their order; a change concerns what is sent from now on.
  public var servers: [Server]
  /// Ports of ours that queries are sent from: the more there are, the harder to guess.
  public var ports: [UInt16]
  /// What happened so far.
  public private(set) var counts = Counts()

  private let options: Options
  private var random: any RandomNumberGenerator & Sendable
  private var open: [UInt64: PendingQuery] = [:]
  private var shares: FairShareQuota<IPv4Address>
  private var numbers: [Attempt: UInt64] = [:]
  private var lastNumber: UInt64 = 0
  /// When to look at which query again, the earliest first; those before `next` are done.
  private var schedule: [(deadline: Duration, number: UInt64)] = []
  private var next = 0
  /// Until when servers are asked last.
  private var resting: [Server: Duration] = [:]

  /// Starts without a query; the random numbers must be such that nobody can guess them.
  public init(
    servers: [Server], ports: [UInt16], options: Options = Options(),
    random: any RandomNumberGenerator & Sendable
  ) {
    self.servers = servers
    self.ports = ports
    self.options = options
    self.random = random
    shares = FairShareQuota(count: options.countMax)
  }

  /// How many queries are open.
  public var count: Int { open.count }

  /// When `timePassed` is to be called; nil while nothing is open.
  public var deadline: Duration? { next < schedule.count ? schedule[next].deadline : nil }

  // MARK: Inputs

  /// Takes a client's query, for the `ownServers` of that client if it has some.
  public mutating func sendQuery(
    _ query: ForwardedQuery, for client: Client, from source: IPv4Address,
    ownServers: [Server] = [], at now: Duration
  ) -> [Effect] {
    counts.asked += 1
    let canAsk = !(servers.isEmpty && ownServers.isEmpty) && !ports.isEmpty
    guard canAsk, shares.take(for: source) else {
      counts.refused += 1
      let answer = query.failure(.serverFailure)
      return (canAsk && shares.isHolding(source) ? [.quotaExceeded(source)] : [])
        + [.answer(answer, to: client, .serverFailure, by: nil, after: .zero)]
    }
    lastNumber += 1
    open[lastNumber] = PendingQuery(
      query: query, client: client, source: source, servers: ownServers.isEmpty ? nil : ownServers,
      start: now, deadline: now)
    return send(lastNumber, now)
  }

  /// Takes what came to one of the ports.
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
      resting[server] = nil
      return finish(number, bytes, code, by: server, now)
    case .failure(let bytes, let code):
      counts.failures += 1
      numbers[sending] = nil
      open[number]?.failed.insert(server)
      open[number]?.failure = (bytes, code)
      // The others may still answer; if one was not asked yet, it is now.
      guard let open = open[number] else { return [] }
      if open.failed.isSuperset(of: open.servers ?? servers) {
        return finish(number, bytes, code, by: server, now)
      }
      let isWaiting = open.sendings.contains { !open.failed.contains($0.server) }
      return isWaiting ? [] : send(number, now)
    }
  }

  /// Asks further servers where the time is over, and gives up where it is for good.
  public mutating func timePassed(at now: Duration) -> [Effect] {
    var effects: [Effect] = []
    while next < schedule.count, schedule[next].deadline <= now {
      let (deadline, number) = schedule[next]
      next += 1
      guard let late = open[number], late.deadline == deadline else { continue }
      if let server = late.sendings.last?.server, !late.failed.contains(server) {
        // Servers of single clients come and go.
        resting = resting.filter { $0.value > now }
        resting[server] = now + options.rest
      }
      effects += send(number, now)
    }
    return effects
  }

  /// Passes over what is answered at the beginning of the schedule.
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

  /// Sends a query to the server whose turn it is, or gives up.
  private mutating func send(_ number: UInt64, _ now: Duration) -> [Effect] {
    guard var question = open[number] else { return [] }
    guard question.sendings.count < options.sendingsMax,
      let server = server(for: question, now), let sending = draw(server)
    else {
      if question.failure == nil { counts.unanswered += 1 }
      let failure = question.failure ?? (question.query.failure(.serverFailure), .serverFailure)
      return finish(number, failure.bytes, failure.code, by: nil, now)
    }
    numbers[sending] = number
    question.sendings.append(sending)
    question.deadline = now + options.timeout
    open[number] = question
    schedule.append((question.deadline, number))
    skipAnswered()
    let bytes = question.query.bytes(identifier: sending.identifier)
    return [.send(bytes, to: server, from: sending.port)]
  }

  /// The server that was asked least, of those the first; one that was silent lately comes last.
  private func server(for question: PendingQuery, _ now: Duration) -> Server? {
    func rank(_ server: Server) -> Int {
      let isResting = resting[server].map { $0 > now } ?? false
      return question.sendings.count { $0.server == server } * 2 + (isResting ? 1 : 0)
    }
    return (question.servers ?? servers).filter { !question.failed.contains($0) }.min {
      rank($0) < rank($1)
    }
  }

  /// A port and an identifier that are not in use with the server.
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
    shares.release(of: question.source)
    for sending in question.sendings where numbers[sending] == number { numbers[sending] = nil }
    skipAnswered()
    return [.answer(bytes, to: question.client, code, by: server, after: now - question.start)]
  }
}
