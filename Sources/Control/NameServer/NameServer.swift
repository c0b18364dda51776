// SPDX-License-Identifier: Apache-2.0

// The sockets around the module DNS: who asks for a name gets an answer, whatever else goes on.
//
// Three places, and what goes between them:
//
// - `UDPResponderLoop`, a thread of its own, takes UDP queries in batches and answers them from the
//   table that was published last. It waits for nobody. What is not about our names it hands over
//   (`EventLoopHandoff`, bounded).
// - The event loop of SwiftNIO has all the rest, in `EventLoopState`: `Listeners` opens the sockets
//   at each address, `ConnectionTable` has the clients that ask by TCP, `Forwarder` asks other
//   servers.
// - The caller publishes tables, says where to listen, and reads what the others counted
//   (`QueryCounters`).
//
// Of all that is bounded each client, known by its address, has a share; `QuotaViolationLog`
// remembers who used one up. `HeavyHitterDetector` get a queue of their own in the kernel.
//
// Other servers are asked by UDP through sockets of ours, not of SwiftNIO's: that closes a UDP
// socket as soon as one server cannot be reached, and what the others answer to it would be lost.

public import DNS
public import Inet
internal import NIOCore
internal import NIOPosix
internal import Synchronization

/// Answers queries for the names of a table by UDP and TCP, and has other servers answer the rest.
///
/// It listens and asks in the network namespace of the thread that makes it. Whoever makes it has
/// to stop it.
public final class NameServer: Sendable {
  private let group: MultiThreadedEventLoopGroup
  private let loop: any EventLoop
  private let side: NIOLoopBound<EventLoopState>
  private let port: UInt16
  private let sockets: DatagramSockets
  private let tables: SharedNameTable
  private let tallies: [QueryCounters]
  private let quotaLog: QuotaViolationLog
  private let thread: ResponderThread
  private let isRunning = Mutex(true)
  /// The sockets of `listenHere`.
  private let elsewhere: Mutex<[DatagramSocket]> = Mutex([])
  /// Whether a successor has the sockets.
  private let hasYielded: Atomic<Bool> = Atomic(false)

  /// Starts to answer from `table`, as soon as it is told where to listen.
  ///
  /// `note` is called by a thread of the server and must neither wait nor stop the server.
  public init(
    _ options: Options, table: NameTable, note: @escaping @Sendable (NameServerEvent) -> Void
  ) throws(NameServerError) {
    guard options.port > 0, options.upstreamPort > 0 else { throw .portMissing }
    let sockets = try DatagramSockets()
    let tables = SharedNameTable(table)
    let tallies = [QueryCounters(), QueryCounters()]
    let quotaLog = QuotaViolationLog(note)
    self.quotaLog = quotaLog
    port = options.port
    let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    let loop = group.next()
    do {
      let side = try loop.submit {
        NIOLoopBound(
          EventLoopState(options, loop, sockets, tables, tallies[0], quotaLog, note),
          eventLoop: loop)
      }.wait()
      let handOver = EventLoopHandoff(loop: loop, side: side, quotaLog: quotaLog)
      thread = try ResponderThread(name: "weft-names") {
        var answering = UDPResponderLoop(sockets, tables, tallies[1], handOver, quotaLog)
        answering.run()
      }
      self.side = side
    } catch {
      try? group.syncShutdownGracefully()
      throw error as? NameServerError ?? .other("\(error)")
    }
    (self.group, self.loop, self.sockets, self.tables, self.tallies) =
      (group, loop, sockets, tables, tallies)
  }

  /// Answers from another table from now on; costs the caller next to nothing.
  public func publish(_ table: NameTable) { tables.publish(table) }

  /// Listens at these addresses and at no others; 0.0.0.0 means all of this host's.
  ///
  /// An address that the host does not have yet, or loses for a while, is listened at whenever it
  /// has it. Clients are answered from the address that they asked.
  public func listen(at addresses: Set<IPv4Address>) {
    let side = side
    isRunning.withLock { isRunning in
      if isRunning { loop.execute { side.value.listen(at: addresses) } }
    }
  }

  /// Listens at all addresses of the network namespace of the calling thread, too, until the stop.
  ///
  /// Nobody else is to have the port there. Other servers are still asked from the first namespace.
  /// It takes over the `inherited` descriptors of a predecessor's sockets there.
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
    let side = side
    do {
      try loop.flatSubmit { side.value.listeners.adopt(stream) }.wait()
    } catch {
      throw .other("\(error)")
    }
    for socket in datagrams { sockets.add(socket) }
    elsewhere.withLock { $0 += datagrams }
  }

  /// Listens nowhere any more, and gives new descriptors of its UDP sockets, at which queries go on
  /// arriving: those of `listen(at:)`, and those of `listenHere`.
  public func yield() -> (own: [Int32], elsewhere: [Int32]) {
    hasYielded.store(true, ordering: .relaxed)
    let (side, others) = (side, elsewhere.withLock { $0 })
    for socket in others { sockets.remove(socket) }
    let own: [DatagramSocket] = (try? loop.submit { side.value.listeners.yield() }.wait()) ?? []
    return (own.compactMap { $0.duplicate() }, others.compactMap { $0.duplicate() })
  }

  /// Waits until other servers have answered what they were asked, for 2 s at most.
  private func drain() {
    let side = side
    for _ in 0..<100 {
      let open = loop.scheduleTask(in: .milliseconds(20)) { side.value.forwarder.openCount }
      guard (try? open.futureResult.wait()) ?? 0 > 0 else { return }
    }
  }

  /// What was counted since the start.
  public var counts: NameServerCounts {
    var counts = NameServerCounts(tallies)
    counts.drops[.queueFull, default: 0] += sockets.droppedCount
    return counts
  }

  /// Who has wanted more than its share within the last minute.
  public var usedUpShares: [QuotaViolation] { quotaLog.current }

  /// Closes everything and waits until all threads have ended; then nothing more is told.
  ///
  /// Not to be called by `note`, whose thread it would wait for.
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
    let side = side
    try? loop.submit { side.value.close() }.wait()
    // It closes what is still open, so that only a fault of the loop itself could be told here.
    try? group.syncShutdownGracefully()
  }
}

/// All that lives on the event loop.
final class EventLoopState {
  let forwarder: Forwarder
  let listeners: Listeners
  private let connections: ConnectionTable

  init(
    _ options: NameServer.Options, _ loop: any EventLoop, _ sockets: DatagramSockets,
    _ tables: SharedNameTable, _ tally: QueryCounters, _ quotaLog: QuotaViolationLog,
    _ note: @escaping @Sendable (NameServerEvent) -> Void
  ) {
    forwarder = Forwarder(options, loop, sockets, tables, tally, quotaLog, note)
    connections = ConnectionTable(options, loop, tables, tally, quotaLog, forwarder)
    listeners = Listeners(options, loop, sockets, connections, note)
  }

  func listen(at addresses: Set<IPv4Address>) {
    forwarder.own = addresses
    listeners.set(addresses)
  }

  func close() {
    listeners.close()
    connections.closeAll()
    forwarder.close()
  }
}
