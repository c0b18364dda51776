// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import Inet
internal import NIOCore
internal import Posix

/// A UDP or TCP client waiting for an upstream response.
enum ClientAwaitingUpstream: Sendable {
  case datagrams(UDPReplyDestination)
  case connection(NIOLoopBound<DNSTCPClientConnection>)

  var transport: DNSTransport {
    switch self {
    case .datagrams: .udp
    case .connection: .tcp
    }
  }
}

/// Forwards queries outside our zone to upstream servers. Confined to the event loop.
final class UpstreamDNSForwarder {
  private struct PendingQuery: Sendable {
    let query: ForwardedQuery
    let client: ClientAwaitingUpstream
    let source: IPv4Address
  }

  /// The maximum number of concurrent upstream TCP queries.
  private static let exchangesMax = 64

  private let options: NameServer.Options
  private let loop: any EventLoop
  private let counters: QueryCounters
  private let onEvent: @Sendable (NameServerEvent) -> Void
  private let quotaLog: QuotaViolationLog
  private let gate: EgressGate
  private var questions: UpstreamQueries<PendingQuery, UpstreamAddress>
  private var tables: SharedNameTable.Reader
  private var ports: UpstreamSourcePortPool
  private var file: ResolvConfWatcher
  private var retryTimer: Scheduled<Void>?
  private var tcpQuota = FairShareQuota<IPv4Address>(count: UpstreamDNSForwarder.exchangesMax)
  private var hasReportedSocketFailure = false
  private var isClosed = false
  /// The upstream servers last reported in an event.
  private var reportedServers: [UpstreamServerAddress]?
  /// When the interfaces of link-local servers were last resolved; nil if there are none.
  private var lastInterfaceLookup: Duration?

  /// Our listening addresses, which are never used as upstream servers.
  var own: Set<IPv4Address> = [] {
    didSet {
      guard own != oldValue else { return }
      inspect(at: options.clock())
      chooseServers()
    }
  }

  init(
    _ options: NameServer.Options, _ loop: any EventLoop, _ sockets: PolledUDPSocketSet,
    _ tables: SharedNameTable, _ counters: QueryCounters, _ quotaLog: QuotaViolationLog,
    _ gate: EgressGate, _ onEvent: @escaping @Sendable (NameServerEvent) -> Void
  ) {
    self.tables = SharedNameTable.Reader(tables)
    self.options = options
    self.loop = loop
    self.counters = counters
    self.quotaLog = quotaLog
    self.gate = gate
    self.onEvent = onEvent
    var limits = UpstreamQueries<PendingQuery, UpstreamAddress>.Options()
    limits.timeout = options.timeout
    limits.countMax = options.openQueriesMax
    questions = UpstreamQueries(
      servers: [], ports: [], options: limits, random: SystemRandomNumberGenerator())
    ports = UpstreamSourcePortPool(sockets, listenTime: options.timeout * limits.attemptsMax)
    file = ResolvConfWatcher(options.resolverFile)
  }

  var openCount: Int { questions.count }

  func close() {
    isClosed = true
    retryTimer?.cancel()
    gate.close()
    ports.close()
    // Dropping the pending queries releases their clients.
    questions = UpstreamQueries(servers: [], ports: [], random: SystemRandomNumberGenerator())
  }

  // MARK: Inputs

  /// Handles queries and responses from the responder thread.
  func take(_ arrivals: [HandedOffDatagram]) {
    for arrival in arrivals {
      switch arrival {
      case .query(let query, let client):
        sendQuery(query, for: .datagrams(client), from: client.remote.address)
      case .answer(let answer, let server, let port):
        perform(questions.handle(answer.span, from: server, to: port, at: options.clock()))
      }
    }
    finish()
  }

  /// Forwards a query validated by `DNSResponder`. Returns false if no response will follow.
  @discardableResult
  func sendQuery(
    _ bytes: [UInt8], for client: ClientAwaitingUpstream, from source: IPv4Address
  ) -> Bool {
    guard !isClosed else { return false }
    let query: ForwardedQuery
    do throws(DNSError) {
      query = try ForwardedQuery(bytes.span, over: client.transport)
    } catch {
      counters.count(.malformed)
      return false
    }
    let asker = PendingQuery(query: query, client: client, source: source)
    guard !isOwn(client) else {
      counters.count(.loop)
      deliver(query.failure(.refused), .refused, to: asker)
      return true
    }
    gate.check(query.question.name, from: source) { [self] decision in
      switch decision {
      case .pass: forward(asker)
      case .deny: send(query.denial(), .nameError, to: asker)
      case .fail: send(query.failure(.serverFailure), .serverFailure, to: asker)
      }
    }
    return true
  }

  private func forward(_ asker: PendingQuery) {
    guard !isClosed else { return }
    let (query, source): (ForwardedQuery, IPv4Address) = (asker.query, asker.source)
    let now: Duration = options.clock()
    inspect(at: now)
    renewPorts(at: now)
    tables.refresh()
    let servers: [UpstreamAddress] = tables.table.clients[source].servers
      .filter { $0.ipv4.map(own.contains) != true }
      .compactMap { UpstreamAddress($0, port: options.upstreamPort) }
    perform(questions.sendQuery(query, for: asker, from: source, ownServers: servers, at: now))
    finish()
  }

  /// Whether a query came from one of our own upstream ports, indicating a forwarding loop.
  private func isOwn(_ client: ClientAwaitingUpstream) -> Bool {
    guard case .datagrams(let client) = client else { return false }
    let remote = client.remote
    let isFromHere = remote.address == client.local || remote.address.bits >> 24 == 127
    return isFromHere && ports.contains(remote.port)
  }

  // MARK: Effects

  private func perform(_ effects: [UpstreamQueries<PendingQuery, UpstreamAddress>.Effect]) {
    // Update the counters before the client gets its response.
    counters.set(questions.counts)
    for effect in effects {
      switch effect {
      case .send(let bytes, let server, let port):
        guard !ports.send(bytes, to: server, from: port) else { continue }
        // Treat a send failure as SERVFAIL, to avoid waiting for the timeout.
        let failure: [UInt8] = [bytes[0], bytes[1], 0x80, 0x02] + [UInt8](repeating: 0, count: 8)
        perform(questions.handle(failure.span, from: server, to: port, at: options.clock()))
      case .quotaExceeded(let source): quotaLog.add(source, .questions)
      case .answer(let bytes, let asker, let code, let server, let time):
        if server != nil { counters.count(latency: time) }
        if let server, asker.client.transport == .tcp, bytes[2] & 0x02 != 0 {
          retryQuery(asker, at: server)
        } else {
          deliver(bytes, code, to: asker)
        }
      }
    }
  }

  /// Retries a truncated response over TCP for a TCP client. UDP clients get the TC bit and retry
  /// themselves.
  private func retryQuery(_ asker: PendingQuery, at server: UpstreamAddress) {
    counters.countRetry()
    guard tcpQuota.take(for: asker.source) else {
      if tcpQuota.isHolding(asker.source) { quotaLog.add(asker.source, .exchanges) }
      return deliver(asker.query.failure(.serverFailure), .serverFailure, to: asker)
    }
    UpstreamTCPQuery.sendQuery(
      asker.query, at: server, on: loop, timeout: TimeAmount(options.timeout * 3)
    ).assumeIsolated().whenComplete { [self] result in
      tcpQuota.release(of: asker.source)
      switch result {
      case .success(.answer(let bytes, let code)), .success(.failure(let bytes, let code)):
        deliver(bytes, code, to: asker)
      case .success(.unrelated), .failure:
        deliver(asker.query.failure(.serverFailure), .serverFailure, to: asker)
      }
    }
  }

  private func deliver(_ bytes: [UInt8], _ code: ResponseCode, to asker: PendingQuery) {
    gate.check(response: bytes, for: asker.query.question.name, to: asker.source) { [self] in
      switch $0 {
      case .pass: send(bytes, code, to: asker)
      // The daemon is handing over, and the client's retry will reach the successor.
      case .deny where asker.client.transport == .udp: counters.count(.unsent)
      case .deny, .fail: send(asker.query.failure(.serverFailure), .serverFailure, to: asker)
      }
    }
  }

  private func send(_ bytes: [UInt8], _ code: ResponseCode, to asker: PendingQuery) {
    var bytes: [UInt8] = bytes
    if code == .nameError, tables.table.clients[asker.source].needsFinalDenial {
      bytes[2] |= UInt8(DNSFlags.authoritative.rawValue >> 8)
    }
    counters.count(asker.query.question.type, code, over: asker.client.transport)
    switch asker.client {
    case .connection(let connection): connection.value.deliver(bytes)
    case .datagrams(let client):
      let isSent = client.socket.send(bytes, to: client.remote, from: client.local)
      if !isSent { counters.count(.unsent) }
    }
  }

  /// Arms the retry timer for pending queries.
  private func finish() {
    // Deadlines are added in ascending order, so one timer suffices.
    guard retryTimer == nil, !isClosed, let deadline = questions.deadline else { return }
    let delay = TimeAmount(max(.zero, deadline - options.clock()))
    retryTimer = loop.assumeIsolated().scheduleTask(in: delay) { [self] in
      retryTimer = nil
      perform(questions.timePassed(at: options.clock()))
      finish()
    }
  }

  // MARK: Servers and ports

  private func inspect(at now: Duration) {
    switch file.inspect(at: now) {
    case .nothing:
      // An interface may appear later or be recreated with a new index.
      if let lastInterfaceLookup, now - lastInterfaceLookup > options.timeout { chooseServers() }
    case .missing(let problem): onEvent(.resolverFile(problem))
    case .change:
      // Report even an unchanged list, to clear earlier warnings about the file.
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
    lastInterfaceLookup = named.contains(where: \.isLinkLocal) ? options.clock() : nil
    if servers != reportedServers {
      reportedServers = servers
      onEvent(.servers(servers))
      for (name, address) in found where address == nil {
        onEvent(.resolverFile("\(options.resolverFile): this host has no interface for \(name)"))
      }
      for problem in configuration.problems {
        onEvent(.resolverFile("\(options.resolverFile): \(problem)"))
      }
    }
  }

  private func renewPorts(at now: Duration) {
    do throws(SystemFailure) {
      guard try ports.renew(at: now) else { return }
      questions.ports = ports.numbers
      hasReportedSocketFailure = false
    } catch {
      guard !hasReportedSocketFailure else { return }
      hasReportedSocketFailure = true
      onEvent(.upstreamFailure(reason: "\(error.call) failed: \(Errno(error.number))"))
    }
  }
}
