// SPDX-License-Identifier: Apache-2.0

internal import NIOCore
internal import NIOPosix

/// The HTTP response to a load balancer's health check on one port.
package struct HealthResponse: Equatable, Sendable {
  /// Whether the load balancer should send traffic to this host.
  let isHealthy: Bool
  /// The status reported at `/livez`.
  let isAlive: Bool
  /// The value of the `X-Load-Balancing-Endpoint-Weight` header, if any.
  let weight: Int?
  /// The JSON response body.
  let body: String

  /// `isAlive` defaults to `isHealthy`.
  package init(isHealthy: Bool, isAlive: Bool? = nil, weight: Int? = nil, body: String) {
    self.isHealthy = isHealthy
    self.isAlive = isAlive ?? isHealthy
    self.weight = weight
    self.body = body
  }

  fileprivate func text(for request: [UInt8]) -> String {
    let words: [ArraySlice<UInt8>] = request.split(separator: UInt8(ascii: " "), maxSplits: 2)
    let isGood: Bool =
      words.dropFirst().first?.starts(with: "/livez".utf8) == true ? isAlive : isHealthy
    return "HTTP/1.1 \(isGood ? "200 OK" : "503 Service Unavailable")\r\n"
      + "Content-Type: application/json\r\nX-Content-Type-Options: nosniff\r\n"
      + (weight.map { "X-Load-Balancing-Endpoint-Weight: \($0)\r\n" } ?? "")
      + "Content-Length: \(body.utf8.count)\r\nConnection: close\r\n\r\n"
      + (request.starts(with: "HEAD ".utf8) ? "" : body)
  }
}

/// Answers load balancers' HTTP health checks on all host addresses.
package final class HealthServer: Sendable {
  /// The server's state, confined to the event loop.
  fileprivate final class State {
    /// The connection limits, in total and per client address.
    private static let countMax: (all: Int, each: Int) = (1024, 128)

    var answers: [UInt16: HealthResponse] = [:]
    var listeners: [UInt16: EventLoopFuture<any Channel>] = [:]
    private var counts: [String: Int] = [:]
    private var count: Int = 0

    /// Counts a new connection. Returns false if a limit is reached.
    func admit(_ client: String) -> Bool {
      guard count < Self.countMax.all, counts[client, default: 0] < Self.countMax.each else {
        return false
      }
      counts[client, default: 0] += 1
      count += 1
      return true
    }

    func release(_ client: String) {
      counts[client] = counts[client].flatMap { $0 > 1 ? $0 - 1 : nil }
      count -= 1
    }
  }

  private let loop: any EventLoop = HealthProbe.loop
  private let state: NIOLoopBoundBox<State?>
  private let hasIPv6: Bool

  /// Creates an idle server, which is dual-stack if `hasIPv6`.
  package init(hasIPv6: Bool) {
    self.hasIPv6 = hasIPv6
    state = .makeEmptyBox(eventLoop: loop)
  }

  /// Replaces the served ports and their responses. `then` receives the ports that could not be
  /// bound.
  package func serve(
    _ answers: [UInt16: HealthResponse], then: @escaping @Sendable ([UInt16]) -> Void
  ) {
    loop.execute { [self] in
      let state: State = self.state.value ?? State()
      (self.state.value, state.answers) = (state, answers)
      var steps: [EventLoopFuture<UInt16?>] = []
      for port in state.listeners.keys where answers[port] == nil {
        guard let listener = state.listeners.removeValue(forKey: port) else { continue }
        steps.append(listener.flatMap { $0.close() }.map { nil }.recover { _ in nil })
      }
      for port in answers.keys {
        let listener: EventLoopFuture<any Channel> = state.listeners[port] ?? listen(at: port)
        state.listeners[port] = listener
        steps.append(
          listener.map { _ in nil }.recover { [self] _ in
            if self.state.value?.listeners[port] === listener {
              self.state.value?.listeners[port] = nil
            }
            return port
          })
      }
      EventLoopFuture.whenAllSucceed(steps, on: loop).whenSuccess {
        then($0.compactMap(\.self).sorted())
      }
    }
  }

  private func listen(at port: UInt16) -> EventLoopFuture<any Channel> {
    guard hasIPv6 else { return bootstrap(at: port).bind(host: "0.0.0.0", port: Int(port)) }
    // Fall back to IPv4 if the kernel has no IPv6.
    return bootstrap(at: port)
      .serverChannelOption(
        ChannelOptions.Types.SocketOption(level: .ipv6, name: .ipv6_v6only), value: 0
      )
      .bind(host: "::", port: Int(port))
      .flatMapError { [self] _ in bootstrap(at: port).bind(host: "0.0.0.0", port: Int(port)) }
  }

  private func bootstrap(at port: UInt16) -> ServerBootstrap {
    ServerBootstrap(group: loop).serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
      .childChannelOption(.allowRemoteHalfClosure, value: true)
      .childChannelInitializer { [self] channel in
        let client: String = channel.remoteAddress?.ipAddress ?? ""
        guard let state = state.value, state.admit(client) else { return channel.close() }
        let timer = loop.scheduleTask(in: .seconds(5)) { channel.close(promise: nil) }
        channel.closeFuture.whenComplete { [self] _ in
          timer.cancel()
          self.state.value?.release(client)
        }
        return loop.makeCompletedFuture {
          try channel.pipeline.syncOperations.addHandler(HealthRequestHandler(state, port: port))
        }
      }
  }
}

/// Reads one HTTP request head, responds and closes the connection.
private final class HealthRequestHandler: ChannelInboundHandler {
  typealias InboundIn = ByteBuffer

  /// The maximum size of a request head in bytes.
  private static let lengthMax: Int = 8192

  private let state: HealthServer.State
  private let port: UInt16
  /// The request head so far, without CRs; nil after responding.
  private var head: [UInt8]? = []

  init(_ state: HealthServer.State, port: UInt16) {
    self.state = state
    self.port = port
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    guard var bytes = head.take() else { return }
    let channel: any Channel = context.channel
    for byte in unwrapInboundIn(data).readableBytesView where byte != 13 {
      guard bytes.count < Self.lengthMax, let answer = state.answers[port] else {
        return channel.close(promise: nil)
      }
      if byte == 10, bytes.last == 10 {
        return channel.writeAndFlush(ByteBuffer(string: answer.text(for: bytes))).whenComplete {
          _ in
          channel.close(promise: nil)
        }
      }
      bytes.append(byte)
    }
    head = bytes
  }

  func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
    if head != nil, event as? ChannelEvent == .inputClosed { context.close(promise: nil) }
  }

  func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }
}
