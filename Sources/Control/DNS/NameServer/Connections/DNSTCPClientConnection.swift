// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import Inet
internal import NIOCore

/// A DNS-over-TCP client connection with pipelining and out-of-order responses (RFC 7766).
///
/// To bound memory, reading pauses while the channel is unwritable or too many queries are pending.
final class DNSTCPClientConnection: ChannelInboundHandler {
  typealias InboundIn = ByteBuffer
  typealias OutboundOut = ByteBuffer

  /// The maximum number of pending upstream queries per connection.
  private static let openMax = 64

  private let table: DNSTCPConnectionTable
  private var context: ChannelHandlerContext?
  private var stream = TCPMessageFramer()
  /// The number of pending upstream queries.
  private var openCount = 0
  private var unsentResponses = 0
  private var isReading = false
  /// Whether buffered queries are being answered, to prevent re-entry.
  private var isAnswering = false
  private var isInputClosed = false
  private(set) var source = IPv4Address(bits: 0)
  /// When a query was last read or a response written.
  private(set) var lastUse = NIODeadline.now()

  init(_ table: DNSTCPConnectionTable) { self.table = table }

  /// Whether any upstream queries are pending.
  var isWaiting: Bool { openCount > 0 }

  /// Whether any responses are still waiting to be written.
  var isSlow: Bool { unsentResponses > 0 }

  // MARK: Channel events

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
    // A half-closed client may still read its responses.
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

  // MARK: Commands

  func close() { context?.close(promise: nil) }

  /// Registers a forwarded query, whose response arrives through `deliver`.
  func expectAnswer() { openCount += 1 }

  /// Sends the response to a forwarded query.
  func deliver(_ answer: [UInt8]) {
    openCount -= 1
    if let framed = TCPMessageFramer.framed(answer) { send(ByteBuffer(bytes: framed)) }
    proceed()
  }

  // MARK: Processing

  /// Answers buffered queries, resumes reading if possible, and closes after EOF and the last
  /// response.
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
      if openCount == 0, unsentResponses == 0 { context.close(promise: nil) }
    } else if !isReading, openCount < Self.openMax, context.channel.isWritable {
      isReading = true
      context.read()
    }
  }

  private func send(_ answer: ByteBuffer) {
    guard let context else { return }
    unsentResponses += 1
    let promise = context.eventLoop.makePromise(of: Void.self)
    promise.futureResult.assumeIsolated().whenComplete { [self] result in
      unsentResponses -= 1
      if case .success = result { lastUse = .now() }
      if isInputClosed { proceed() }
    }
    context.writeAndFlush(wrapOutboundOut(answer), promise: promise)
  }
}
