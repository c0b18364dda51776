// SPDX-License-Identifier: Apache-2.0

// The DNS server: sockets and threads around the `DNS` module, independent of the control plane.
//
// - `UDPResponderLoop` runs on its own thread and answers UDP queries in batches from the latest
//   table. It passes other queries on through the bounded `EventLoopHandoff`.
// - A SwiftNIO event loop owns `EventLoopState`: `DNSListenerManager` binds sockets,
//   `DNSTCPConnectionTable` serves TCP clients, and `UpstreamDNSForwarder` queries upstream
//   servers.
// - The caller publishes tables, sets the listening addresses and reads `QueryCounters`.
//
// Every bounded resource has a quota per client address, and `QuotaViolationLog` records
// violations. Clients found by `HeavyHitterDetector` get a separate socket.
//
// Upstream UDP uses our own sockets, because SwiftNIO closes a UDP socket when one server is
// unreachable, which would lose the responses of the others.

public import DNS
package import DNSAPI
public import Inet
internal import NIOCore
internal import NIOPosix
internal import Synchronization

/// A UDP and TCP DNS server that answers from a `NameTable` and forwards other queries.
///
/// It runs in the network namespace of the creating thread. The owner must call `stop`.
public final class NameServer: Sendable {
  private let group: MultiThreadedEventLoopGroup
  private let loop: any EventLoop
  private let loopState: NIOLoopBound<EventLoopState>
  private let port: UInt16
  private let sockets: PolledUDPSocketSet
  private let tables: SharedNameTable
  private let threadCounters: [QueryCounters]
  private let quotaLog: QuotaViolationLog
  private let thread: ResponderThread
  private let isRunning = Mutex(true)
  /// The UDP sockets opened in other namespaces by `listenHere`.
  private let namespacedSockets: Mutex<[DatagramSocket]> = Mutex([])
  /// Whether the sockets have been handed over to a new daemon.
  private let hasYielded: Atomic<Bool> = Atomic(false)

  /// Starts the server threads; call `listen(at:)` next. `note` runs on those threads and must not
  /// block or stop the server.
  public init(
    _ options: Options, table: NameTable, egress: (any DNSEgressDelegate)? = nil,
    note: @escaping @Sendable (NameServerEvent) -> Void
  ) throws(NameServerError) {
    guard options.port > 0, options.upstreamPort > 0 else { throw .portMissing }
    let sockets = try PolledUDPSocketSet()
    let tables = SharedNameTable(table)
    let threadCounters = [QueryCounters(), QueryCounters()]
    let quotaLog = QuotaViolationLog(note)
    self.quotaLog = quotaLog
    port = options.port
    let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    let loop = group.next()
    do {
      let loopState = try loop.submit {
        NIOLoopBound(
          EventLoopState(options, loop, sockets, tables, threadCounters[0], quotaLog, egress, note),
          eventLoop: loop)
      }.wait()
      let handOver = EventLoopHandoff(loop: loop, loopState: loopState, quotaLog: quotaLog)
      thread = try ResponderThread(name: "weft-names") {
        var answering = UDPResponderLoop(sockets, tables, threadCounters[1], handOver, quotaLog)
        answering.run()
      }
      self.loopState = loopState
    } catch {
      try? group.syncShutdownGracefully()
      throw error as? NameServerError ?? .other("\(error)")
    }
    (self.group, self.loop, self.sockets, self.tables, self.threadCounters) =
      (group, loop, sockets, tables, threadCounters)
  }

  /// Replaces the table that queries are answered from. This is cheap.
  public func publish(_ table: NameTable) { tables.publish(table) }

  /// Replaces the set of listening addresses; 0.0.0.0 means all. The host need not have them yet.
  /// Responses are sent from the queried address.
  public func listen(at addresses: Set<IPv4Address>) {
    let loopState = loopState
    isRunning.withLock { isRunning in
      if isRunning { loop.execute { loopState.value.listen(at: addresses) } }
    }
  }

  /// Also listens on all addresses of the calling thread's network namespace, until `stop`.
  ///
  /// The port must be free there, apart from the old daemon's `inherited` sockets. Upstream queries
  /// still use the original namespace.
  public func listenHere(inheriting inherited: [Int32] = []) throws(NameServerError) {
    let local = Inet.SocketAddress(IPv4Address(bits: 0), port: port)
    let (datagrams, stream): ([DatagramSocket], Int32)
    do throws(SystemFailure) {
      let found: [DatagramSocket] = DatagramSocket.inherited(inherited)[local] ?? []
      datagrams = found.isEmpty ? try DatagramSocket.forClients(at: local) : found
      stream = try boundStreamSocket(port: port)
    } catch {
      throw .system(call: error.call, errno: error.number)
    }
    let loopState = loopState
    do {
      try loop.flatSubmit { loopState.value.listeners.adopt(stream) }.wait()
    } catch {
      throw .other("\(error)")
    }
    for socket in datagrams { sockets.add(socket) }
    namespacedSockets.withLock { $0 += datagrams }
  }

  /// Stops listening and returns duplicates of the UDP descriptors from `listen(at:)` and
  /// `listenHere` for handover. Queries keep queueing on them.
  public func yield() -> (own: [Int32], namespacedSockets: [Int32]) {
    hasYielded.store(true, ordering: .relaxed)
    let (loopState, others) = (loopState, namespacedSockets.withLock { $0 })
    for socket in others { sockets.remove(socket) }
    let own: [DatagramSocket] =
      (try? loop.submit { loopState.value.listeners.yield() }.wait()) ?? []
    return (own.compactMap { $0.duplicate() }, others.compactMap { $0.duplicate() })
  }

  /// Waits up to 2 s for pending upstream queries.
  private func drain() {
    let loopState = loopState
    for _ in 0..<100 {
      let open = loop.scheduleTask(in: .milliseconds(20)) { loopState.value.forwarder.openCount }
      guard (try? open.futureResult.wait()) ?? 0 > 0 else { return }
    }
  }

  package var counts: DNSQueryReport {
    QueryCounters.report(threadCounters, overflowCount: sockets.droppedCount)
  }

  /// The quota violations of the last minute.
  public var quotaViolations: [QuotaViolation] { quotaLog.current }

  /// Closes all sockets and joins the threads; no events follow. Must not be called from the `note`
  /// callback.
  public func stop() {
    precondition(!loop.inEventLoop, "a thread cannot wait for its own end")
    let isFirst = isRunning.withLock { running in
      defer { running = false }
      return running
    }
    guard isFirst else { return }
    if hasYielded.load(ordering: .relaxed) { drain() }
    sockets.stop()
    thread.join()
    let loopState = loopState
    try? loop.submit { loopState.value.close() }.wait()
    // This closes the remaining channels and fails only on an event loop fault.
    try? group.syncShutdownGracefully()
  }
}

/// The server state confined to the event loop.
final class EventLoopState {
  let forwarder: UpstreamDNSForwarder
  let listeners: DNSListenerManager
  private let connections: DNSTCPConnectionTable

  init(
    _ options: NameServer.Options, _ loop: any EventLoop, _ sockets: PolledUDPSocketSet,
    _ tables: SharedNameTable, _ counters: QueryCounters, _ quotaLog: QuotaViolationLog,
    _ egress: (any DNSEgressDelegate)?, _ note: @escaping @Sendable (NameServerEvent) -> Void
  ) {
    let gate = EgressGate(loop, tables, egress)
    forwarder = UpstreamDNSForwarder(options, loop, sockets, tables, counters, quotaLog, gate, note)
    connections = DNSTCPConnectionTable(options, loop, tables, counters, quotaLog, forwarder)
    listeners = DNSListenerManager(options, loop, sockets, connections, note)
  }

  func listen(at addresses: Set<IPv4Address>) {
    forwarder.own = addresses.union(listeners.redirects.keys)
    listeners.set(addresses.union(listeners.redirects.values.map(\.address)))
  }

  func close() {
    listeners.close()
    connections.closeAll()
    forwarder.close()
  }
}
