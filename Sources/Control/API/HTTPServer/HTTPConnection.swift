// SPDX-License-Identifier: Apache-2.0

import APICore
import FoundationEssentials
import NIOCore
import NIOHTTP1

/// Serves the requests of one connection in order, one at a time.
final class HTTPConnection: ChannelDuplexHandler {
  typealias InboundIn = HTTPServerRequestPart
  typealias OutboundIn = HTTPServerResponsePart

  private enum Input {
    case part(HTTPServerRequestPart)
    case malformed
    case endOfStream
  }

  private enum State {
    /// Waits for a request, and discards the rest of one that was answered early.
    case idle
    case reading(HTTPRequestHead, RequestHandler)
    case handling(Task<Void, Never>, EventLoopFuture<APIResponse>, isCancellable: Bool)
    case writing
    /// Discards input until the client closes: a reset could destroy the last response.
    case closing
  }

  private static let overQuota = RequestHandler { _ in
    let text =
      "this client has \(ConnectionLimiter.quotaMax) requests in flight; wait for them to complete"
    return try .json(ErrorReport(error: text, code: .busy), status: 503)
  }

  private let channel: any Channel
  private let server: HTTPServer
  private let permit: ConnectionLimiter.Permit
  private var state: State = .idle
  private var body = Data()
  /// Input that waits for the current response; the socket is not read while there is any.
  private var backlog: CircularBuffer<Input> = []
  private var idleTimer: Scheduled<Void>?
  private var hasClientLeft: Bool = false
  private var isDraining: Bool = false

  init(_ channel: any Channel, server: HTTPServer) {
    self.channel = channel
    self.server = server
    permit = server.limiter.admit(channel)
  }

  /// Closes the connection after the request in progress.
  func drain() {
    isDraining = true
    switch state {
    case .idle, .closing: channel.close(promise: nil)
    case .reading, .handling, .writing: cancelIfAbandoned()
    }
  }

  /// Closes the connection now, and cancels even a handler that is not cancellable.
  func abort() {
    if case .handling(let task, _, _) = state { task.cancel() }
    channel.close(promise: nil)
  }

  func whenHandlerReturns(_ callback: @escaping () -> Void) {
    guard case .handling(_, let response, _) = state else { return callback() }
    response.assumeIsolated().whenComplete { _ in callback() }
  }

  func channelActive(context: ChannelHandlerContext) { restartIdleTimer() }

  func channelInactive(context: ChannelHandlerContext) {
    idleTimer?.cancel()
    endInput()
  }

  func read(context: ChannelHandlerContext) {
    if backlog.isEmpty { context.read() }
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    receive(.part(unwrapInboundIn(data)))
  }

  func errorCaught(context: ChannelHandlerContext, error: any Error) { receive(.malformed) }

  func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
    if event as? ChannelEvent == .inputClosed { endInput() }
  }

  private func endInput() {
    hasClientLeft = true
    cancelIfAbandoned()
    receive(.endOfStream)
  }

  private func receive(_ input: Input) {
    backlog.append(input)
    processBacklog()
  }

  private var isResponding: Bool {
    switch state {
    case .handling, .writing: true
    case .idle, .reading, .closing: false
    }
  }

  private func processBacklog() {
    while !isResponding, let input = backlog.popFirst() {
      switch (state, input) {
      case (_, .endOfStream): channel.close(promise: nil)
      case (.closing, _): break
      case (_, .malformed): send(APIResponse(status: 400), to: nil, headers: [:])
      case (_, .part(let part)): process(part)
      }
    }
  }

  private func process(_ part: HTTPServerRequestPart) {
    restartIdleTimer()
    switch (state, part) {
    case (_, .head(let head)):
      let handler: RequestHandler = permit.isOverQuota ? Self.overQuota : server.route(head)
      guard handler.bodyLengthMax != nil else { return start(handler, for: head, body: nil) }
      state = .reading(head, handler)
    case (.reading(let head, let handler), .body(let chunk)):
      guard body.count + chunk.readableBytes <= handler.bodyLengthMax ?? 0 else {
        return start(handler, for: head, body: nil)
      }
      body.append(contentsOf: chunk.readableBytesView)
    case (.reading(let head, let handler), .end): start(handler, for: head, body: body)
    default: break
    }
  }

  private func start(_ handler: RequestHandler, for request: HTTPRequestHead, body: Data?) {
    self.body = Data()
    idleTimer?.cancel()
    permit.setBusy(true)
    let promise: EventLoopPromise<APIResponse> = channel.eventLoop.makePromise()
    let task: Task<Void, Never> = promise.completeWithTask { [channel] in
      guard let chunks = await handler.stream?() else { return try await handler.respond(body) }
      try await Self.stream(chunks, headers: handler.headers, to: channel)
      return .noContent
    }
    state = .handling(task, promise.futureResult, isCancellable: handler.isCancellable)
    cancelIfAbandoned()
    promise.futureResult.assumeIsolated().whenComplete { [self] result in
      permit.setBusy(false)
      send((try? result.get()) ?? APIResponse(status: 500), to: request, headers: handler.headers)
    }
  }

  /// Writes a chunked response, and closes the connection.
  private static func stream(
    _ chunks: AsyncStream<Data>, headers: HTTPHeaders, to channel: any Channel
  ) async throws {
    defer { channel.close(promise: nil) }
    try await withTaskCancellationHandler {
      let head = HTTPResponseHead(version: .http1_1, status: .ok, headers: headers)
      try await channel.writeAndFlush(OutboundIn.head(head)).get()
      for await chunk in chunks {
        try await channel.writeAndFlush(OutboundIn.body(.byteBuffer(ByteBuffer(bytes: chunk))))
          .get()
      }
      try await channel.writeAndFlush(OutboundIn.end(nil)).get()
    } onCancel: {
      // A client that does not read would block the write for ever.
      channel.close(promise: nil)
    }
  }

  private func send(_ response: APIResponse, to request: HTTPRequestHead?, headers: HTTPHeaders) {
    state = .writing
    guard channel.isActive else { return }
    restartIdleTimer()
    let keepsAlive: Bool =
      request?.isKeepAlive == true && !isDraining && !server.limiter.shouldDisableKeepAlive
      && headers.first(name: "Connection") != "close"
    var head = HTTPResponseHead(version: .http1_1, status: .init(statusCode: response.status))
    if let type = response.contentType { head.headers.add(name: "Content-Type", value: type) }
    head.headers.add(name: "Content-Length", value: "\(response.body.count)")
    head.headers.add(contentsOf: headers)
    head.headers.add(name: "Date", value: HTTPDate.cachedText(of: Date()))
    if !keepsAlive { head.headers.replaceOrAdd(name: "Connection", value: "close") }
    channel.write(OutboundIn.head(head), promise: nil)
    if request?.method != .HEAD, !response.body.isEmpty {
      channel.write(OutboundIn.body(.byteBuffer(ByteBuffer(bytes: response.body))), promise: nil)
    }
    channel.writeAndFlush(OutboundIn.end(nil)).assumeIsolated().whenComplete { [self] result in
      guard case .success = result, !isDraining else { return channel.close(promise: nil) }
      state = keepsAlive ? .idle : .closing
      if !keepsAlive { channel.close(mode: .output, promise: nil) }
      processBacklog()
      if !hasClientLeft { channel.read() }
    }
  }

  private func cancelIfAbandoned() {
    guard hasClientLeft || isDraining, case .handling(let task, _, true) = state else { return }
    task.cancel()
  }

  private func restartIdleTimer() {
    idleTimer?.cancel()
    idleTimer = channel.eventLoop.scheduleTask(in: server.idleTimeout) { [channel] in
      channel.close(promise: nil)
    }
  }
}
