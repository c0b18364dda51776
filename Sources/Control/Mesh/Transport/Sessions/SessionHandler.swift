// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Mesh
internal import NIOCore

/// The channel handler of one mesh TCP connection. It pauses reading while too much input is
/// unconsumed, and writes one chunk at a time.
final class SessionHandler: ChannelInboundHandler {
  typealias InboundIn = ByteBuffer
  typealias OutboundOut = ByteBuffer

  let session: SessionIdentifier
  let isDialed: Bool
  private let table: SessionTable
  private var context: ChannelHandlerContext?
  /// The first error, reported as the reason for closing.
  private var error: (any Error)?

  /// The number of received bytes that the mesh has not consumed yet.
  private var unconsumed = 0
  private var isReading = false

  private var outbox = SendBuffer()
  /// The size in bytes of the write in progress; 0 if there is none.
  private var chunkLength = 0
  private var isInWriteLoop = false
  /// The number of completed writes, for stall detection.
  private var chunkCount = 0
  private var stallTimer: Scheduled<Void>?

  init(_ session: SessionIdentifier, isDialed: Bool, table: SessionTable) {
    self.session = session
    self.isDialed = isDialed
    self.table = table
  }

  /// Whether congestion has been reported to the mesh.
  var isCongested = false

  /// Copies frames between UDP and this connection; nil unless the connection tunnels frames.
  var bridge: FrameBridge?

  var channel: (any Channel)? { context?.channel }
  var remote: UnderlaySocketAddress? { context?.remoteAddress?.inet }

  /// The number of bytes queued or being written.
  var unsentLength: Int { outbox.length + chunkLength }

  // MARK: Channel events

  func handlerAdded(context: ChannelHandlerContext) {
    self.context = context
    // The session may have been closed before the channel existed.
    if !table.has(self) { context.close(promise: nil) }
  }

  func channelActive(context: ChannelHandlerContext) {
    guard let remote = context.remoteAddress?.inet, let local = context.localAddress?.inet else {
      // The peer has already disconnected.
      return table.ended(self, reason: DisconnectReason.closedByOtherEnd)
    }
    for (option, value) in MeshTCPSocketOptions.sockets(table.options) {
      try? context.channel.syncOptions?.setOption(option, value: value)
    }
    table.opened(self, remote: remote, local: local)
    readIfWanted()
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    var buffer = unwrapInboundIn(data)
    if let bridge { return bridge.receive(buffer) }
    guard let bytes = buffer.readBytes(length: buffer.readableBytes), table.has(self) else {
      return
    }
    unconsumed += bytes.count
    table.received(self, bytes)
  }

  func channelReadComplete(context: ChannelHandlerContext) {
    isReading = false
    readIfWanted()
  }

  func errorCaught(context: ChannelHandlerContext, error: any Error) {
    self.error = self.error ?? error
    context.close(promise: nil)
  }

  func handlerRemoved(context: ChannelHandlerContext) {
    self.context = nil
    table.disconnected(self, reason: DisconnectReason.ofSession(error))
  }

  // MARK: Commands

  func send(_ bytes: [UInt8]) {
    outbox.append(bytes)
    pump()
  }

  func consumed(_ count: Int) -> Int {
    let freed = min(max(0, count), unconsumed)
    unconsumed -= freed
    readIfWanted()
    return freed
  }

  /// Closes the connection, discarding unsent data. Returns the number of unconsumed input bytes.
  func close() -> Int {
    bridge.take()?.close()
    stallTimer?.cancel()
    stallTimer = nil
    outbox = SendBuffer()
    let forgotten = unconsumed
    unconsumed = 0
    context?.close(promise: nil)
    return forgotten
  }

  private func readIfWanted() {
    guard !isReading, unconsumed < table.options.unconsumedLengthMax, let context else { return }
    isReading = true
    context.read()
  }

  /// Writes chunks until one blocks. Synchronous completions continue the loop instead of
  /// recursing.
  private func pump() {
    guard !isInWriteLoop, let context else { return }
    isInWriteLoop = true
    while chunkLength == 0, let chunk = outbox.takeFirst() {
      chunkLength = chunk.readableBytes
      let promise = context.eventLoop.makePromise(of: Void.self)
      promise.futureResult.assumeIsolated().whenComplete { [self] result in sent(result) }
      context.writeAndFlush(wrapOutboundOut(chunk), promise: promise)
    }
    isInWriteLoop = false
    if unsentLength > 0 { startWatch() }
  }

  private func sent(_ result: Result<Void, any Error>) {
    let length = chunkLength
    chunkLength = 0
    chunkCount += 1
    table.sent(self, length)
    switch result {
    case .success: pump()
    case .failure(let failure as IOError): error = error ?? failure
    case .failure: break
    }
  }

  /// Arms the timer that closes the session if writes stall.
  private func startWatch() {
    guard stallTimer == nil, let context else { return }
    let before = chunkCount
    let time = TimeAmount.nanoseconds(table.options.sendStallMax.nanoseconds)
    stallTimer = context.eventLoop.assumeIsolated().scheduleTask(in: time) { [self] in
      stallTimer = nil
      guard unsentLength > 0 else { return }
      if chunkCount == before {
        table.closeAsSlow(self, DisconnectReason.stalled(unsentLength, table.options.sendStallMax))
      } else {
        startWatch()
      }
    }
  }
}

/// A session's send queue. Small writes are coalesced into chunks, so memory use is proportional to
/// the bytes queued.
struct SendBuffer {
  /// The maximum size of a chunk, and so of one write.
  static let chunkLength = 64 << 10

  private var chunks = CircularBuffer<ByteBuffer>()
  private(set) var length = 0

  mutating func append(_ bytes: [UInt8]) {
    var rest = bytes[...]
    while !rest.isEmpty {
      let room = chunks.last.map { Self.chunkLength - $0.readableBytes } ?? 0
      if room > 0 {
        let part = rest.prefix(room)
        chunks.modify(chunks.index(before: chunks.endIndex)) { _ = $0.writeBytes(part) }
        rest = rest.dropFirst(room)
      } else {
        chunks.append(ByteBuffer(bytes: rest.prefix(Self.chunkLength)))
        rest = rest.dropFirst(Self.chunkLength)
      }
    }
    length += bytes.count
  }

  mutating func takeFirst() -> ByteBuffer? {
    guard let chunk = chunks.popFirst() else { return nil }
    length -= chunk.readableBytes
    return chunk
  }
}
