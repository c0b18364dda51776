// SPDX-License-Identifier: Apache-2.0

import HummingbirdCore
import Logging
import NIOCore
import ServiceLifecycle
import Synchronization

/// Whoever is at the other end of a connection.
///
/// Hummingbird sees somebody leave by reading on, after which the connection serves no other
/// request. This hears it from the channel, and reads nothing.
final class Caller: ChannelInboundHandler, Sendable {
  typealias InboundIn = NIOAny

  /// Whose request is being answered.
  static let current: TaskLocal<Caller?> = TaskLocal(wrappedValue: nil)

  private struct State {
    var hasLeft: Bool = false
    var work: Task<Response, any Error>?
  }

  private let state: Mutex<State> = Mutex(State())

  /// Does what may take long; it is cancelled when the caller leaves or the server stops.
  func wait(for answer: @escaping @Sendable () async throws -> Response) async throws -> Response {
    // Begun on this thread, as waking another one takes longer than most answers.
    let work: Task<Response, any Error> = Task.immediate { try await answer() }
    let hasLeft: Bool = state.withLock { state in
      state.work = work
      return state.hasLeft
    }
    defer { state.withLock { $0.work = nil } }
    if hasLeft { work.cancel() }
    return try await withTaskCancellationOrGracefulShutdownHandler {
      try await work.value
    } onCancelOrGracefulShutdown: {
      work.cancel()
    }
  }

  func channelInactive(context: ChannelHandlerContext) {
    leave()
    context.fireChannelInactive()
  }

  func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
    if event as? ChannelEvent == .inputClosed { leave() }
    context.fireUserInboundEventTriggered(event)
  }

  private func leave() {
    let work: Task<Response, any Error>? = state.withLock { state in
      state.hasLeft = true
      return state.work
    }
    work?.cancel()
  }
}

/// Connections of HTTP/1.1, each with its `Caller`.
struct CallerChannel: ServerChildChannel {
  /// One of them.
  struct Value: ServerChildChannelValue {
    let exchange: HTTP1Channel.Value
    let caller: Caller

    var channel: any Channel { exchange.channel }
  }

  /// How many are open.
  final class Count: Sendable {
    fileprivate let value: Atomic<Int> = Atomic(0)

    /// Whether those that are kept for further requests might keep others out.
    var isCrowd: Bool { value.load(ordering: .relaxed) > ControlServer.connectionCountMax / 8 }
  }

  let http: HTTP1Channel
  let count: Count

  func setup(channel: any Channel, logger: Logger) -> EventLoopFuture<Value> {
    let caller: Caller = Caller()
    return channel.pipeline.addHandler(caller)
      .flatMap { http.setup(channel: channel, logger: logger) }
      .map { Value(exchange: $0, caller: caller) }
  }

  func handle(value: Value, logger: Logger) async {
    count.value.add(1, ordering: .relaxed)
    defer { count.value.subtract(1, ordering: .relaxed) }
    await Caller.current.withValue(value.caller) {
      await http.handle(value: value.exchange, logger: logger)
    }
  }
}
