// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import Inet
internal import NIOCore

/// Who waits for the answer of another server.
enum ForwardingClient: Sendable {
  case datagrams(DatagramClient)
  case connection(NIOLoopBound<ClientConnection>)

  var transport: DNSTransport {
    switch self {
    case .datagrams: .udp
    case .connection: .tcp
    }
  }
}

/// Has other servers answer what is not about our names; lives on the event loop.
final class Forwarder {
  /// What is known of an open query.
  private struct PendingQuery: Sendable {
    let query: ForwardedQuery
    let client: ForwardingClient
    let source: IPv4Address
  }

  /// Queries that are asked by TCP at a time.
  private static let exchangesMax = 64

  private let options: NameServer.Options
  private let loop: any EventLoop
  private let tally: QueryCounters
  private let note: @Sendable (NameServerEvent) -> Void
  private let quotaLog: QuotaViolationLog
  private var questions: UpstreamQueries<PendingQuery, UpstreamAddress>
  private var tables: SharedNameTable.Reader
  private var ports: UpstreamPorts
  private var file: ResolverFile
  private var timer: Scheduled<Void>?
  private var exchanges = FairShareQuota<IPv4Address>(count: Forwarder.exchangesMax)
  private var repeatedCount: UInt64 = 0
  private var isUnresponsive = false
  private var isClosed = false
  /// The servers that were told last; nil before the first time.
  private var reportedServers: [ServerAddress]?
  /// When the interfaces of link-local servers were last looked for; nil without such servers.
  private var lastZoneLook: Duration?

  /// Where we listen ourselves: nobody is to be asked there.
  var own: Set<IPv4Address> = [] {
    didSet {
      guard own != oldValue else { return }
      inspect(at: NIODeadline.time)
      chooseServers()
    }
  }

  init(
    _ options: NameServer.Options, _ loop: any EventLoop, _ sockets: DatagramSockets,
    _ tables: SharedNameTable, _ tally: QueryCounters, _ quotaLog: QuotaViolationLog,
    _ note: @escaping @Sendable (NameServerEvent) -> Void
  ) {
    self.tables = SharedNameTable.Reader(tables)
    self.options = options
    self.loop = loop
    self.tally = tally
    self.quotaLog = quotaLog
    self.note = note
    var limits = UpstreamQueries<PendingQuery, UpstreamAddress>.Options()
    limits.timeout = options.timeout
    limits.countMax = options.openQueriesMax
    questions = UpstreamQueries(
      servers: [], ports: [], options: limits, random: SystemRandomNumberGenerator())
    ports = UpstreamPorts(sockets, listenTime: options.timeout * limits.sendingsMax)
    file = ResolverFile(options.resolverFile)
  }

  /// Queries that wait for another server.
  var openCount: Int { questions.count }

  func close() {
    isClosed = true
    timer?.cancel()
    ports.close()
    // Clients are forgotten with their queries.
    questions = UpstreamQueries(servers: [], ports: [], random: SystemRandomNumberGenerator())
  }

  // MARK: What comes

  /// Takes what the answering thread handed over.
  func take(_ arrivals: [HandoffMessage]) {
    for arrival in arrivals {
      switch arrival {
      case .query(let query, let client):
        sendQuery(query, for: .datagrams(client), from: client.remote.address)
      case .answer(let answer, let server, let port):
        perform(questions.handle(answer.span, from: server, to: port, at: NIODeadline.time))
      }
    }
    finish()
  }

  /// Has a query answered, which `DNSResponder` found in order; false if there will be no answer.
  @discardableResult
  func sendQuery(_ bytes: [UInt8], for client: ForwardingClient, from source: IPv4Address) -> Bool {
    guard !isClosed else { return false }
    let query: ForwardedQuery
    do throws(DNSError) {
      query = try ForwardedQuery(bytes.span, over: client.transport)
    } catch {
      tally.count(.malformed)
      return false
    }
    let asker = PendingQuery(query: query, client: client, source: source)
    guard !isOwn(client) else {
      tally.count(.loop)
      deliver(query.failure(.refused), .refused, to: asker)
      return true
    }
    let now = NIODeadline.time
    inspect(at: now)
    renewPorts(at: now)
    tables.refresh()
    let servers: [UpstreamAddress] = tables.table.clients[source].servers
      .filter { $0.ipv4.map(own.contains) != true }
      .compactMap { UpstreamAddress($0, port: options.upstreamPort) }
    perform(questions.sendQuery(query, for: asker, from: source, ownServers: servers, at: now))
    finish()
    return true
  }

  /// Whether a query is one that we sent ourselves, which came back to us.
  private func isOwn(_ client: ForwardingClient) -> Bool {
    guard case .datagrams(let client) = client else { return false }
    let remote = client.remote
    let isFromHere = remote.address == client.local || remote.address.bits >> 24 == 127
    return isFromHere && ports.contains(remote.port)
  }

  // MARK: What follows

  private func perform(_ effects: [UpstreamQueries<PendingQuery, UpstreamAddress>.Effect]) {
    // Before the client knows.
    count()
    for effect in effects {
      switch effect {
      case .send(let bytes, let server, let port):
        guard !ports.send(bytes, to: server, from: port) else { continue }
        // There is no way to it: that is as if it said that it cannot help, and saves the wait.
        let failure: [UInt8] = [bytes[0], bytes[1], 0x80, 0x02] + [UInt8](repeating: 0, count: 8)
        perform(questions.handle(failure.span, from: server, to: port, at: NIODeadline.time))
      case .quotaExceeded(let source): quotaLog.add(source, .questions)
      case .answer(let bytes, let asker, let code, let server, let time):
        if server != nil { tally.count(latency: time) }
        if let server, asker.client.transport == .tcp, bytes[2] & 0x02 != 0 {
          retryQuery(asker, at: server)
        } else {
          deliver(bytes, code, to: asker)
        }
      }
    }
  }

  /// Asks a server by TCP whose answer was too long for UDP, for a client that takes all of it.
  ///
  /// Clients that asked by UDP hear that something is missing, and come again by TCP.
  private func retryQuery(_ asker: PendingQuery, at server: UpstreamAddress) {
    repeatedCount += 1
    count()
    guard exchanges.take(for: asker.source) else {
      if exchanges.isHolding(asker.source) { quotaLog.add(asker.source, .exchanges) }
      return deliver(asker.query.failure(.serverFailure), .serverFailure, to: asker)
    }
    UpstreamExchange.sendQuery(
      asker.query, at: server, on: loop, timeout: TimeAmount(options.timeout * 3)
    ).assumeIsolated().whenComplete { [self] result in
      exchanges.release(of: asker.source)
      switch result {
      case .success(.answer(let bytes, let code)), .success(.failure(let bytes, let code)):
        deliver(bytes, code, to: asker)
      case .success(.unrelated), .failure:
        deliver(asker.query.failure(.serverFailure), .serverFailure, to: asker)
      }
    }
  }

  private func deliver(_ bytes: [UInt8], _ code: ResponseCode, to asker: PendingQuery) {
    tally.count(asker.query.question.type, code, over: asker.client.transport)
    switch asker.client {
    case .connection(let connection): connection.value.deliver(bytes)
    case .datagrams(let client):
      let isSent = client.socket.send(bytes, to: client.remote, from: client.local)
      if !isSent { tally.count(.unsent) }
    }
  }

  private func count() {
    var counts = NameServerCounts.Forwarding()
    counts.asked = questions.counts.asked
    counts.unanswered = questions.counts.unanswered
    counts.refused = questions.counts.refused
    counts.unrelated = questions.counts.unrelated
    counts.failures = questions.counts.failures
    counts.repeated = repeatedCount
    tally.set(counts)
  }

  /// Sees to it that time passes for open queries.
  private func finish() {
    // Later deadlines come in order, so that one timer is enough.
    guard timer == nil, !isClosed, let deadline = questions.deadline else { return }
    timer = loop.assumeIsolated().scheduleTask(deadline: .at(deadline)) { [self] in
      timer = nil
      perform(questions.timePassed(at: NIODeadline.time))
      finish()
    }
  }

  // MARK: Servers and ports

  private func inspect(at now: Duration) {
    switch file.inspect(at: now) {
    case .nothing:
      // An interface may come later, or be made anew with another index.
      if let lastZoneLook, now - lastZoneLook > options.timeout { chooseServers() }
    case .missing(let problem): note(.resolverFile(problem))
    case .change:
      // Also if they are the same: that ends what was said of the file before.
      reportedServers = nil
      chooseServers()
    }
  }

  private func chooseServers() {
    guard let configuration = file.configuration else { return }
    let named = configuration.servers(except: own)
    let found = named.map { (name: $0, address: UpstreamAddress($0, port: options.upstreamPort)) }
    let servers = found.filter { $0.address != nil }.map(\.name)
    questions.servers = found.compactMap(\.address)
    lastZoneLook = named.contains(where: \.isLinkLocal) ? NIODeadline.time : nil
    if servers != reportedServers {
      reportedServers = servers
      note(.servers(servers))
      for (name, address) in found where address == nil {
        note(.resolverFile("\(options.resolverFile): this host has no interface for \(name)"))
      }
      for problem in configuration.problems {
        note(.resolverFile("\(options.resolverFile): \(problem)"))
      }
    }
  }

  private func renewPorts(at now: Duration) {
    do throws(SystemFailure) {
      guard try ports.renew(at: now) else { return }
      questions.ports = ports.numbers
      isUnresponsive = false
    } catch {
      guard !isUnresponsive else { return }
      isUnresponsive = true
      note(.upstreamFailure(reason: "\(error.call) failed: \(systemErrorText(error.number))"))
    }
  }
}
