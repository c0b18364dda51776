// SPDX-License-Identifier: Apache-2.0

public import DNS
public import Inet
internal import NIOCore
internal import Synchronization

/// The owner's part of egress by name. The methods run on a server thread and must be brief.
public protocol DNSEgressDelegate: Sendable {
  /// Allows the client to connect to the addresses. The response is withheld until `completion` is
  /// called, and discarded if the argument is false.
  func allow(
    _ resolved: ResolvedName, for client: IPv4Address,
    completion: @escaping @Sendable (Bool) -> Void)
  /// Reports a sample of the denied queries.
  func denied(_ name: DomainName, for client: IPv4Address)
  /// Reports a sample of the forwarded queries, if the client's policy has `reportsQueries`.
  func forwarded(_ name: DomainName, for client: IPv4Address)
}

/// Applies each client's `DNSEgressPolicy` to forwarded queries. Confined to the event loop.
final class EgressGate {
  enum Decision {
    case pass
    case deny
    /// A quota or timeout was exceeded.
    case fail
  }

  /// A query waits up to 3 s for its client's policy, which is less than resolvers wait.
  private static let (retryInterval, retryCountMax): (TimeAmount, Int) = (.milliseconds(20), 150)

  private let loop: any EventLoop
  private let delegate: (any DNSEgressDelegate)?
  private let handle: EventLoopHandle
  private var tables: SharedNameTable.Reader
  /// The per-client quota of queries that wait for a policy or for the delegate.
  private var waiting = FairShareQuota<IPv4Address>(count: 1024)
  private var denied = QuerySampler(namesPerClient: 8)
  private var forwarded = QuerySampler(namesPerClient: 256)

  init(_ loop: any EventLoop, _ tables: SharedNameTable, _ delegate: (any DNSEgressDelegate)?) {
    (self.loop, self.delegate, handle) = (loop, delegate, EventLoopHandle(loop))
    self.tables = SharedNameTable.Reader(tables)
  }

  func close() { handle.close() }

  private func policy(of client: IPv4Address) -> DNSEgressPolicy? {
    tables.refresh(mayBlock: true)
    return tables.table.clients.egress[client]
  }

  /// Decides whether a query may leave the host.
  func check(
    _ name: DomainName, from client: IPv4Address, attempt: Int = 0,
    then proceed: @escaping (Decision) -> Void
  ) {
    guard let policy: DNSEgressPolicy = policy(of: client) else { return proceed(.pass) }
    if policy.isPending {
      guard attempt < Self.retryCountMax, waiting.take(for: client) else { return proceed(.fail) }
      loop.assumeIsolated().scheduleTask(in: Self.retryInterval) { [self] in
        waiting.release(of: client)
        check(name, from: client, attempt: attempt + 1, then: proceed)
      }
    } else if policy.allowed?.contains(name) == false {
      if denied.takes(name, from: client) { delegate?.denied(name, for: client) }
      proceed(.deny)
    } else {
      if policy.reportsQueries, forwarded.takes(name, from: client) {
        delegate?.forwarded(name, for: client)
      }
      proceed(.pass)
    }
  }

  /// Decides whether a response may be sent, once the client can connect to its addresses.
  func check(
    response: [UInt8], for name: DomainName, to client: IPv4Address,
    then proceed: @escaping (Decision) -> Void
  ) {
    guard let delegate, policy(of: client)?.reported.contains(name) == true,
      let message = try? DNSMessage(response), let resolved = ResolvedName(message)
    else { return proceed(.pass) }
    guard waiting.take(for: client) else { return proceed(.fail) }
    let finish = NIOLoopBound(
      { [self] (isAllowed: Bool) in
        waiting.release(of: client)
        proceed(isAllowed ? .pass : .deny)
      }, eventLoop: loop)
    delegate.allow(resolved, for: client) { [handle] isAllowed in
      handle.execute { finish.value(isAllowed) }
    }
  }
}

/// Selects each client's first few distinct names of every minute.
private struct QuerySampler {
  private static let period: TimeAmount = .seconds(60)

  private let namesPerClient: Int
  private var samples: [IPv4Address: Set<DomainName>] = [:]
  private var periodEnd: NIODeadline = .distantPast

  init(namesPerClient: Int) { self.namesPerClient = namesPerClient }

  mutating func takes(_ name: DomainName, from client: IPv4Address) -> Bool {
    let now: NIODeadline = .now()
    if now > periodEnd { (samples, periodEnd) = ([:], now + Self.period) }
    return samples[client, default: []].count < namesPerClient
      && samples[client, default: []].insert(name).inserted
  }
}

/// Submits tasks from other threads until `close`, because a stopped event loop must get none.
private final class EventLoopHandle: Sendable {
  private let loop: Mutex<(any EventLoop)?>

  init(_ loop: any EventLoop) { self.loop = Mutex(loop) }

  func execute(_ task: @escaping @Sendable () -> Void) { loop.withLock { $0?.execute(task) } }

  func close() { loop.withLock { $0 = nil } }
}
