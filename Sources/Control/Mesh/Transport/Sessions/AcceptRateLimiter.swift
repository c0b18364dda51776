// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Logging
internal import Mesh
internal import NIOCore
internal import Telemetry

/// Limits the accept rate and the number of inbound sessions. Connections over the rate wait in the
/// kernel's listen backlog.
final class AcceptRateLimiter: ChannelInboundHandler {
  typealias InboundIn = any Channel
  typealias InboundOut = any Channel

  /// The backoff after a failed `accept`.
  private static let pauseAfterFailure = TimeAmount.milliseconds(200)

  private let table: SessionTable
  private let logger: Logger
  private var bucket: TokenBucket
  /// The accept rate limit that replaces `bucket` while handshakes are limited by source address.
  private var fastBucket = TokenBucket(countMax: 256, pause: .microseconds(200))
  private var timeUntilNextAccept = Duration.zero
  private var isAcceptFailing = false
  private var resumeTimer: Scheduled<Void>?

  init(table: SessionTable, logger: Logger) {
    self.table = table
    self.logger = logger
    bucket = TokenBucket(
      countMax: table.options.acceptBurst, pause: table.options.acceptInterval)
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    isAcceptFailing = false
    let now = MeshInstant(nanoseconds: NIODeadline.now().uptimeNanoseconds)
    _ = table.throttle != nil ? fastBucket.take(now: now) : bucket.take(now: now)
    timeUntilNextAccept = (table.throttle != nil ? fastBucket : bucket).wait(now: now)
    if table.mayAccept, isAdmitted(unwrapInboundIn(data), now: now) {
      context.fireChannelRead(data)
    } else {
      table.counter.count { $0.sessionsRefused += 1 }
      unwrapInboundIn(data).close(promise: nil)
    }
  }

  private func isAdmitted(_ channel: any Channel, now: MeshInstant) -> Bool {
    guard table.throttle != nil else { return true }
    guard let remote: UnderlaySocketAddress = channel.remoteAddress?.inet else { return false }
    return table.throttle?.admit(remote.address, now: now) == true
  }

  func channelReadComplete(context: ChannelHandlerContext) {
    if timeUntilNextAccept > .zero || table.isMeshBehind, resumeTimer == nil {
      table.counter.count { $0.acceptsDelayed += 1 }
      rest(.nanoseconds(timeUntilNextAccept.nanoseconds), context)
    }
    context.fireChannelReadComplete()
  }

  func errorCaught(context: ChannelHandlerContext, error: any Error) {
    table.counter.count { $0.acceptsFailed += 1 }
    if !isAcceptFailing {
      isAcceptFailing = true
      logger.warning(
        "cannot accept a peer connection; retrying", metadata: ["reason": "\(error)"])
    }
    // The socket stays readable, so without a backoff this would spin.
    rest(Self.pauseAfterFailure, context)
  }

  func handlerRemoved(context: ChannelHandlerContext) {
    resumeTimer?.cancel()
    resumeTimer = nil
  }

  private func rest(_ time: TimeAmount, _ context: ChannelHandlerContext) {
    guard resumeTimer == nil else { return }
    let options = context.channel.syncOptions
    try? options?.setOption(.autoRead, value: false)
    resumeTimer = context.eventLoop.assumeIsolated().scheduleTask(in: time) { [self] in
      resumeTimer = nil
      timeUntilNextAccept = .zero
      guard !table.isMeshBehind else { return rest(.milliseconds(5), context) }
      try? options?.setOption(.autoRead, value: true)
    }
  }
}
