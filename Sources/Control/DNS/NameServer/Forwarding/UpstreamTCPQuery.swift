// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import NIOCore
internal import NIOPosix

/// Sends one DNS query upstream over TCP.
final class UpstreamTCPQuery: ChannelInboundHandler {
  typealias InboundIn = ByteBuffer
  typealias OutboundOut = ByteBuffer

  private let query: ForwardedQuery
  private let identifier = UInt16.random(in: 0 ... .max)
  private let timeout: TimeAmount
  private let promise: EventLoopPromise<ForwardedQuery.Verdict>
  private var stream = TCPMessageFramer()
  private var timeoutTask: Scheduled<Void>?

  private init(
    _ query: ForwardedQuery, _ timeout: TimeAmount,
    _ promise: EventLoopPromise<ForwardedQuery.Verdict>
  ) {
    self.query = query
    self.timeout = timeout
    self.promise = promise
  }

  /// Connects and sends the query. The future fails on a timeout or connection error.
  static func sendQuery(
    _ query: ForwardedQuery, at server: UpstreamAddress, on loop: any EventLoop,
    timeout: TimeAmount
  ) -> EventLoopFuture<ForwardedQuery.Verdict> {
    let promise = loop.makePromise(of: ForwardedQuery.Verdict.self)
    do {
      try ClientBootstrap(group: loop)
        .connectTimeout(timeout)
        .channelInitializer { channel in
          channel.eventLoop.makeCompletedFuture {
            try channel.pipeline.syncOperations.addHandler(
              UpstreamTCPQuery(query, timeout, promise))
          }
        }
        .connect(to: server.nio())
        .whenFailure { promise.fail($0) }
    } catch {
      promise.fail(error)
    }
    return promise.futureResult
  }

  func channelActive(context: ChannelHandlerContext) {
    timeoutTask = context.eventLoop.assumeIsolated().scheduleTask(in: timeout) {
      context.close(promise: nil)
    }
    guard let framed = TCPMessageFramer.framed(query.bytes(identifier: identifier)) else { return }
    context.writeAndFlush(wrapOutboundOut(ByteBuffer(bytes: framed)), promise: nil)
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    stream.append(unwrapInboundIn(data).readableBytesView)
    do throws(DNSError) {
      while let message = try stream.next() {
        let verdict = query.evaluate(message.span, identifier: identifier)
        // Only one query was sent, so an unrelated response is a protocol error.
        if verdict != .unrelated { promise.succeed(verdict) }
        return context.close(promise: nil)
      }
    } catch {
      context.close(promise: nil)
    }
  }

  func errorCaught(context: ChannelHandlerContext, error: any Error) {
    promise.fail(error)
    context.close(promise: nil)
  }

  func channelInactive(context: ChannelHandlerContext) {
    timeoutTask?.cancel()
    // No effect if the promise already succeeded.
    promise.fail(ChannelError.eof)
  }
}
