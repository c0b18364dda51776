// SPDX-License-Identifier: Apache-2.0

package import Inet
package import Logging
package import Mesh
internal import NIOCore
internal import NIOPosix
internal import Synchronization

/// The SwiftNIO implementation of `MeshTransport`.
///
/// All sessions run on one event loop in the creating thread's network namespace. Calls from one
/// thread execute in order. The owner must call `stop()`.
package final class NIOMeshTransport: MeshTransport {
  package let localPort: UInt16

  private let group: MultiThreadedEventLoopGroup
  private let loop: any EventLoop
  private let listener: any Channel
  private let table: NIOLoopBound<SessionTable>
  private let counter: TransportCountsStorage
  private let closing: ClosingSessions
  private let isRunning = Mutex(true)

  /// Starts listening. `receive` runs on the event loop and must not block. Received bytes count
  /// against the read limit until `consumed` is called.
  package init(
    options: TransportOptions, logger: Logger, receive: @escaping @Sendable (MeshInput) -> Void
  ) throws(TransportError) {
    let counter = TransportCountsStorage()
    let closing = ClosingSessions()
    group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    loop = group.next()
    self.counter = counter
    self.closing = closing
    let opening = ListenerBootstrap(
      options: options, logger: logger, loop: loop, counter: counter, closing: closing,
      receive: receive)
    do throws(TransportError) {
      let (listener, table) = try opening.open()
      self.listener = listener
      self.table = table
      localPort = listener.localAddress?.inet?.port ?? options.listen.port
    } catch {
      try? group.syncShutdownGracefully()
      throw error
    }
    logger.info(
      "listening for peers",
      metadata: ["address": "\(UnderlaySocketAddress(options.listen.address, port: localPort))"])
  }

  package var counts: TransportCounts { counter.now }

  /// Connects to `remote`, using the listening address as the source.
  package func dial(_ session: SessionIdentifier, _ remote: Inet.UnderlaySocketAddress) {
    perform { $0.dial(session, remote, mss: MeshTCPSocketOptions.sessionMSS) }
  }

  package func dialFrameStream(_ session: SessionIdentifier, _ remote: Inet.UnderlaySocketAddress) {
    perform { $0.dial(session, remote, mss: MeshTCPSocketOptions.frameStreamMSS) }
  }

  /// Queues bytes, or drops them if the session is closed.
  package func send(_ bytes: [UInt8], on session: SessionIdentifier) {
    perform { $0.send(bytes, on: session) }
  }

  package func consumed(_ count: Int, on session: SessionIdentifier) {
    perform { $0.consumed(count, on: session) }
  }

  /// Resets a session and suppresses its further events. A `receive` call already in progress
  /// completes.
  package func close(_ session: SessionIdentifier) {
    closing.insert(session)
    perform { $0.close(session) }
  }

  package func setLimitsBySource(_ isEnabled: Bool) {
    perform { $0.throttle = isEnabled ? $0.throttle ?? HandshakeThrottle() : nil }
  }

  package func handshakeSucceeded(on session: SessionIdentifier) {
    perform { $0.handshakeSucceeded(on: session) }
  }

  package var frameStreamCounts: MeshReport.FrameStreamCounts? { counts.frameStreams }

  package func bridge(_ session: SessionIdentifier, after hello: [UInt8], hasLanes: Bool) {
    perform { [localPort] in
      $0.bridge(session, after: hello, hasLanes: hasLanes, meshPort: localPort)
    }
  }

  package func stopListening() {
    if isRunning.withLock({ $0 }) { try? listener.close().wait() }
  }

  /// Closes all sockets and joins the event loop; no events follow. Must not be called from
  /// `receive`.
  package func stop() {
    precondition(!loop.inEventLoop, "a thread cannot wait for its own end")
    let isFirst = isRunning.withLock { running in
      defer { running = false }
      return running
    }
    guard isFirst else { return }
    let (table, listener) = (table, listener)
    let closed = loop.submit {
      table.value.closeAll()
      listener.close(promise: nil)
    }
    try? closed.wait()
    // This closes the remaining channels and fails only on an event loop fault.
    try? group.syncShutdownGracefully()
  }

  /// Runs `work` on the event loop unless the transport has stopped.
  private func perform(_ work: @escaping @Sendable (SessionTable) -> Void) {
    let table = table
    isRunning.withLock { isRunning in
      if isRunning { loop.execute { work(table.value) } }
    }
  }
}
