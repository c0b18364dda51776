// SPDX-License-Identifier: Apache-2.0

package import Inet
internal import NIOCore
internal import NIOPosix

/// A single TCP or HTTP health check.
package struct HealthProbe: Sendable {
  /// The event loop shared by all probes, started on first use.
  static let loop: any EventLoop = MultiThreadedEventLoopGroup(numberOfThreads: 1).next()

  private let server: Inet.SocketAddress
  /// The HTTP request path; nil for a TCP connect check.
  private let path: String?
  private let timeoutSeconds: Int64

  /// The probe must connect within `seconds` and, if `path` is set, get a 2xx or 3xx response.
  package init(_ server: Inet.SocketAddress, path: String?, seconds: Int64) {
    self.server = server
    self.path = path
    self.timeoutSeconds = seconds
  }

  /// Starts the probe and calls `then` once with whether it passed.
  package func run(then: @escaping @Sendable (Bool) -> Void) {
    let octets = ByteBuffer(integer: server.address.bits)
    guard let address = try? NIOCore.SocketAddress(packedIPAddress: octets, port: Int(server.port))
    else { return then(false) }
    let outcome = Self.loop.makePromise(of: Bool.self)
    let timer = Self.loop.scheduleTask(in: .seconds(timeoutSeconds)) { outcome.succeed(false) }
    let connection = ClientBootstrap(group: Self.loop).connectTimeout(.seconds(timeoutSeconds))
      .channelInitializer { channel in
        channel.eventLoop.makeCompletedFuture {
          // A TCP check must not fail because the server sends a banner or closes at once.
          guard path != nil else { return }
          try channel.pipeline.syncOperations.addHandler(HTTPStatusReader(outcome))
        }
      }
      .connect(to: address)
    connection.whenFailure { _ in outcome.succeed(false) }
    connection.whenSuccess { channel in
      guard let path else { return outcome.succeed(true) }
      let request =
        "GET \(path) HTTP/1.1\r\nHost: \(server)\r\nUser-Agent: weft\r\nConnection: close\r\n\r\n"
      channel.writeAndFlush(ByteBuffer(string: request), promise: nil)
    }
    outcome.futureResult.whenSuccess { hasPassed in
      timer.cancel()
      connection.whenSuccess { channel in
        // Delay the close, as servers log an error if disconnected mid-response.
        let pause: TimeAmount = .milliseconds(path == nil ? 0 : 100)
        Self.loop.scheduleTask(in: pause) { channel.close(promise: nil) }
      }
      then(hasPassed)
    }
  }
}

/// Reads an HTTP response up to the first digit of its status code.
private final class HTTPStatusReader: ChannelInboundHandler {
  typealias InboundIn = ByteBuffer

  private static let length: Int = "HTTP/1.1 2".utf8.count

  /// Completed with whether the response has a 2xx or 3xx status.
  private let outcome: EventLoopPromise<Bool>
  private var statusLine: [UInt8] = []

  init(_ outcome: EventLoopPromise<Bool>) { self.outcome = outcome }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    statusLine += unwrapInboundIn(data).readableBytesView.prefix(Self.length - statusLine.count)
    guard statusLine.count == Self.length, let digit = statusLine.last else { return }
    outcome.succeed(statusLine.starts(with: "HTTP/1.".utf8) && "23".utf8.contains(digit))
  }

  func channelInactive(context: ChannelHandlerContext) { outcome.succeed(false) }
}
