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
  private struct Asker: Sendable {
    let query: ForwardedQuery
    let client: ForwardingClient
    let source: IPv4Address
  }

  /// Queries that are asked by TCP at a time.
  private static let exchangesMax = 64

  private let options: NameServer.Options
  private let loop: any EventLoop
  private let tally: Tally
  private let note: @Sendable (NameServerNote) -> Void
  private let shareLog: ShareLog
  private var questions: OpenQuestions<Asker, UpstreamAddress>
  private var tables: PublishedTable.Reader
  private var ports: UpstreamPorts
  private var file: ResolverFile
  private var timer: Scheduled<Void>?
  private var exchanges = Shares<IPv4Address>(count: Forwarder.exchangesMax)
  private var repeatedCount: UInt64 = 0
  private var isMute = false
  private var isClosed = false
  /// The servers that were told last; nil before the first time.
  private var toldServers: [ServerAddress]?
  /// When the interfaces of link-local servers were last looked for; nil without such servers.
  private var lastZoneLook: Duration?

  /// Where we listen ourselves: nobody is to be asked there.
  var own: Set<IPv4Address> = [] {
    didSet {
      guard own != oldValue else { return }
      look(at: NIODeadline.time)
      chooseServers()
    }
  }

  init(
    _ options: NameServer.Options, _ loop: any EventLoop, _ sockets: DatagramSockets,
    _ tables: PublishedTable, _ tally: Tally, _ shareLog: ShareLog,
    _ note: @escaping @Sendable (NameServerNote) -> Void
  ) {
    self.tables = PublishedTable.Reader(tables)
    self.options = options
    self.loop = loop
    self.tally = tally
    self.shareLog = shareLog
    self.note = note
    var limits = OpenQuestions<Asker, UpstreamAddress>.Options()
    limits.patience = options.patience
    limits.countMax = options.openQueriesMax
    questions = OpenQuestions(
      servers: [], ports: [], options: limits, random: SystemRandomNumberGenerator())
    ports = UpstreamPorts(sockets, listenTime: options.patience * limits.sendingsMax)
    file = ResolverFile(options.resolverFile)
  }

  /// Queries that wait for another server.
  var openCount: Int { questions.count }

  func close() {
    isClosed = true
    timer?.cancel()
    ports.close()
    // Clients are forgotten with their queries.
    questions = OpenQuestions(servers: [], ports: [], random: SystemRandomNumberGenerator())
  }

  // MARK: What comes

  /// Takes what the answering thread handed over.
  func take(_ arrivals: [Arrival]) {
    for arrival in arrivals {
      switch arrival {
      case .query(let query, let client):
        ask(query, for: .datagrams(client), from: client.remote.address)
      case .answer(let answer, let server, let port):
        perform(questions.hear(answer.span, from: server, to: port, at: NIODeadline.time))
      }
    }
    finish()
  }

  /// Has a query answered, which `NameResponder` found in order; false if there will be no answer.
  @discardableResult
  func ask(_ bytes: [UInt8], for client: ForwardingClient, from source: IPv4Address) -> Bool {
    guard !isClosed else { return false }
    let query: ForwardedQuery
    do throws(DNSError) {
      query = try ForwardedQuery(bytes.span, over: client.transport)
    } catch {
      tally.count(.malformed)
      return false
    }
    let asker = Asker(query: query, client: client, source: source)
    guard !isOwn(client) else {
      tally.count(.loop)
      deliver(query.failure(.refused), .refused, to: asker)
      return true
    }
    let now = NIODeadline.time
    look(at: now)
    renewPorts(at: now)
    tables.refresh()
    let servers: [UpstreamAddress] = tables.table.clients[source].servers
      .filter { $0.ipv4.map(own.contains) != true }
      .compactMap { UpstreamAddress($0, port: options.upstreamPort) }
    perform(questions.ask(query, for: asker, from: source, ownServers: servers, at: now))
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

  private func perform(_ effects: [OpenQuestions<Asker, UpstreamAddress>.Effect]) {
    // Before the client knows.
    count()
    for effect in effects {
      switch effect {
      case .send(let bytes, let server, let port):
        guard !ports.send(bytes, to: server, from: port) else { continue }
        // There is no way to it: that is as if it said that it cannot help, and saves the wait.
        let failure: [UInt8] = [bytes[0], bytes[1], 0x80, 0x02] + [UInt8](repeating: 0, count: 8)
        perform(questions.hear(failure.span, from: server, to: port, at: NIODeadline.time))
      case .shareUsedUp(let source): shareLog.add(source, .questions)
      case .answer(let bytes, let asker, let code, let server, let time):
        if server != nil { tally.count(latency: time) }
        if let server, asker.client.transport == .tcp, bytes[2] & 0x02 != 0 {
          askAgain(asker, at: server)
        } else {
          deliver(bytes, code, to: asker)
        }
      }
    }
  }

  /// Asks a server by TCP whose answer was too long for UDP, for a client that takes all of it.
  ///
  /// Clients that asked by UDP hear that something is missing, and come again by TCP.
  private func askAgain(_ asker: Asker, at server: UpstreamAddress) {
    repeatedCount += 1
    count()
    guard exchanges.take(for: asker.source) else {
      if exchanges.isHolding(asker.source) { shareLog.add(asker.source, .exchanges) }
      return deliver(asker.query.failure(.serverFailure), .serverFailure, to: asker)
    }
    UpstreamExchange.ask(
      asker.query, at: server, on: loop, timeout: TimeAmount(options.patience * 3)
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

  private func deliver(_ bytes: [UInt8], _ code: ResponseCode, to asker: Asker) {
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

  private func look(at now: Duration) {
    switch file.look(at: now) {
    case .nothing:
      // An interface may come later, or be made anew with another index.
      if let lastZoneLook, now - lastZoneLook > options.patience { chooseServers() }
    case .missing(let problem): note(.resolverFile(problem))
    case .change:
      // Also if they are the same: that ends what was said of the file before.
      toldServers = nil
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
    if servers != toldServers {
      toldServers = servers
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
      isMute = false
    } catch {
      guard !isMute else { return }
      isMute = true
      note(.mute(reason: "\(error.call) failed: \(systemErrorText(error.number))"))
    }
  }
}
