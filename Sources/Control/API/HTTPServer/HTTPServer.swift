// SPDX-License-Identifier: Apache-2.0

package import Logging
package import NIOCore
package import NIOHTTP1
import NIOPosix
import Synchronization

// The HTTP server of the API, the metrics, the live page and the health checks. `HTTPServer`
// listens, an `HTTPConnection` passes each request to a `RequestHandler`, and `ConnectionLimiter`
// gives every client a share of the connections.

/// An HTTP/1.1 server whose listener and connections share one event loop.
package struct HTTPServer: Sendable {
  let limiter: ConnectionLimiter
  let shutdown: ShutdownDeadline
  let logger: Logger
  /// How long a client may take to send the next part of a request, or to read a response.
  package var idleTimeout: TimeAmount = .seconds(10)
  /// Selects a request's handler. Runs on the event loop, and must not block.
  let route: @Sendable (HTTPRequestHead) -> RequestHandler

  /// SwiftNIO's shared group would start a thread for each core of a large server.
  private static let loops = MultiThreadedEventLoopGroup(numberOfThreads: min(System.coreCount, 2))

  package init(
    limiter: ConnectionLimiter, shutdown: ShutdownDeadline, logger: Logger,
    route: @escaping @Sendable (HTTPRequestHead) -> RequestHandler
  ) {
    (self.limiter, self.shutdown, self.logger, self.route) = (limiter, shutdown, logger, route)
  }

  /// Serves until the task is cancelled, then waits for the requests in progress. An IPv6 listener
  /// also accepts IPv4.
  package func run(at address: SocketAddress, onListening: () async throws -> Void) async throws {
    let loop: any EventLoop = Self.loops.next()
    let drained: EventLoopPromise<Void> = loop.makePromise()
    // A promise has to be completed even if binding fails.
    defer { drained.succeed() }
    var bootstrap = ServerBootstrap(group: loop)
    if address.protocol == .inet6 {
      bootstrap = bootstrap.serverChannelOption(
        ChannelOptions.Types.SocketOption(level: .ipv6, name: .ipv6_v6only), value: 0)
    }
    let channel: any Channel =
      try await bootstrap
      .serverChannelOption(.backlog, value: 256)
      .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
      .serverChannelOption(.maxMessagesPerRead, value: 1)
      .childChannelOption(.allowRemoteHalfClosure, value: true)
      .serverChannelInitializer { channel in
        loop.makeCompletedFuture {
          try channel.pipeline.syncOperations.addHandler(
            HTTPListener(server: self, drained: drained))
        }
      }
      .bind(to: address).get()
    do { try await onListening() } catch {
      try? await channel.close()
      throw error
    }
    try await withTaskCancellationHandler {
      try await drained.futureResult.get()
    } onCancel: {
      channel.close(promise: nil)
    }
  }
}

/// When stopping servers abort their requests; shared, so that their delays do not add up.
package final class ShutdownDeadline: Sendable {
  private let startTime: Mutex<NIODeadline?> = Mutex(nil)
  private let gracePeriod: Duration

  package init(gracePeriod: Duration = .seconds(12)) { self.gracePeriod = gracePeriod }

  package func start() { startTime.withLock { $0 = .now() } }

  fileprivate var value: NIODeadline {
    startTime.withLock { $0 ?? .now() } + TimeAmount(gracePeriod)
  }
}

/// Accepts up to `ConnectionLimiter.countMax` connections, and drains them when the socket closes.
private final class HTTPListener: ChannelDuplexHandler {
  typealias InboundIn = any Channel
  typealias OutboundIn = Never

  private static let headerLengthMax: Int = 16 * 1024
  private static let headerCountMax: Int = 100
  /// The decoder buffers whatever follows a request with `Upgrade`.
  private static let unparsedLengthMax: Int = 128 * 1024

  private let server: HTTPServer
  private let drained: EventLoopPromise<Void>
  /// The open connections, and closed ones whose request is still being handled.
  private var connections: [ObjectIdentifier: HTTPConnection] = [:]
  private var openSocketCount: Int = 0
  private var isPaused: Bool = false
  private var abortTimer: Scheduled<Void>?

  init(server: HTTPServer, drained: EventLoopPromise<Void>) {
    self.server = server
    self.drained = drained
  }

  func read(context: ChannelHandlerContext) {
    if !isPaused, openSocketCount < ConnectionLimiter.countMax { context.read() }
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    let (listener, channel): (any Channel, any Channel) = (context.channel, unwrapInboundIn(data))
    let connection = HTTPConnection(channel, server: server)
    connections[ObjectIdentifier(connection)] = connection
    openSocketCount += 1
    channel.closeFuture.assumeIsolated().whenComplete { [self] _ in
      openSocketCount -= 1
      if listener.isActive { listener.read() }
      connection.whenHandlerReturns { [self] in
        connections[ObjectIdentifier(connection)] = nil
        finishIfDrained()
      }
    }
    var limits = NIOHTTPDecoderLimitConfiguration()
    limits.maxHeaderListSize = Self.headerLengthMax
    limits.maxHeaderFieldSize = Self.headerLengthMax
    limits.maxHeaderFieldCount = Self.headerCountMax
    let decoder = ByteToMessageHandler(
      HTTPRequestDecoder(limitConfiguration: limits), maximumBufferSize: Self.unparsedLengthMax)
    do {
      try channel.pipeline.syncOperations.addHandlers(HTTPResponseEncoder(), decoder, connection)
      context.fireChannelRead(data)
    } catch {
      channel.close(promise: nil)
    }
  }

  /// Pauses for a second, since the socket stays readable after EMFILE. `AcceptBackoffHandler`
  /// would delay only the next read, while SwiftNIO repeats the one that failed.
  func errorCaught(context: ChannelHandlerContext, error: any Error) {
    server.logger.error("cannot accept an HTTP connection", metadata: ["problem": "\(error)"])
    let listener: any Channel = context.channel
    isPaused = true
    try? listener.syncOptions?.setOption(.autoRead, value: false)
    context.eventLoop.assumeIsolated().scheduleTask(in: .seconds(1)) { [self] () -> Void in
      isPaused = false
      try? listener.syncOptions?.setOption(.autoRead, value: true)
    }
  }

  func channelInactive(context: ChannelHandlerContext) {
    abortTimer = context.eventLoop.assumeIsolated().scheduleTask(deadline: server.shutdown.value) {
      for connection in self.connections.values { connection.abort() }
    }
    for connection in connections.values { connection.drain() }
    finishIfDrained()
    context.fireChannelInactive()
  }

  private func finishIfDrained() {
    guard let abortTimer, connections.isEmpty else { return }
    abortTimer.cancel()
    drained.succeed()
  }
}
