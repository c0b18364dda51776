// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import Inet
internal import NIOCore

/// A client that asks by TCP, as often as it likes and without waiting for answers (RFC 7766).
///
/// Answers of other servers may come later than those to later queries. While the client does not
/// take its answers, or many are open, its queries are not read: that is how little it can make us
/// hold.
final class ClientConnection: ChannelInboundHandler {
  typealias InboundIn = ByteBuffer
  typealias OutboundOut = ByteBuffer

  /// Queries of one client that other servers are asked at a time.
  private static let openMax = 64

  private let table: ConnectionTable
  private var context: ChannelHandlerContext?
  private var stream = TCPMessageFramer()
  private var openCount = 0
  private var unsentCount = 0
  private var isReading = false
  private var isAnswering = false
  private var isInputClosed = false
  /// The address that it asks from.
  private(set) var source = IPv4Address(bits: 0)
  /// When it last asked something, or took an answer.
  private(set) var lastUse = NIODeadline.now()

  init(_ table: ConnectionTable) { self.table = table }

  /// Whether other servers are being asked for it.
  var isWaiting: Bool { openCount > 0 }

  /// Whether there are answers that it did not take.
  var isSlow: Bool { unsentCount > 0 }

  // MARK: What happens

  func channelActive(context: ChannelHandlerContext) {
    self.context = context
    if let address = context.remoteAddress?.ipAddress.flatMap({ IPv4Address($0) }) {
      source = address
    }
    table.add(self)
    proceed()
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    isReading = false
    stream.append(unwrapInboundIn(data).readableBytesView)
    proceed()
  }

  func channelReadComplete(context: ChannelHandlerContext) {
    isReading = false
    proceed()
  }

  func channelWritabilityChanged(context: ChannelHandlerContext) { proceed() }

  func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
    guard case .some(.inputClosed) = event as? ChannelEvent else {
      return context.fireUserInboundEventTriggered(event)
    }
    // It may still want its answers.
    isInputClosed = true
    proceed()
  }

  func errorCaught(context: ChannelHandlerContext, error: any Error) {
    context.close(promise: nil)
  }

  func channelInactive(context: ChannelHandlerContext) {
    self.context = nil
    table.remove(self)
  }

  // MARK: What is asked for

  func close() { context?.close(promise: nil) }

  /// Says that an answer comes later.
  func expectAnswer() { openCount += 1 }

  /// Sends an answer that was expected.
  func deliver(_ answer: [UInt8]) {
    openCount -= 1
    if let framed = TCPMessageFramer.framed(answer) { send(ByteBuffer(bytes: framed)) }
    proceed()
  }

  // MARK: Going on

  /// Answers what was asked, reads on if there is room, and closes after the last answer.
  private func proceed() {
    guard !isAnswering, let context else { return }
    isAnswering = true
    defer { isAnswering = false }
    do throws(DNSError) {
      while openCount < Self.openMax, context.channel.isWritable, let query = try stream.next() {
        lastUse = .now()
        if let answer = table.answer(query, for: self) { send(answer) }
      }
    } catch {
      table.countMalformed()
      return context.close(promise: nil)
    }
    if isInputClosed {
      if openCount == 0, unsentCount == 0 { context.close(promise: nil) }
    } else if !isReading, openCount < Self.openMax, context.channel.isWritable {
      isReading = true
      context.read()
    }
  }

  private func send(_ answer: ByteBuffer) {
    guard let context else { return }
    unsentCount += 1
    let promise = context.eventLoop.makePromise(of: Void.self)
    promise.futureResult.assumeIsolated().whenComplete { [self] result in
      unsentCount -= 1
      if case .success = result { lastUse = .now() }
      if isInputClosed { proceed() }
    }
    context.writeAndFlush(wrapOutboundOut(answer), promise: promise)
  }
}
