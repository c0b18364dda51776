// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import NIOCore

/// One TCP connection; lives on the event loop.
///
/// It reads only while little of what it handed up is unconsumed, and gives the kernel one chunk at
/// a time of what is to be sent.
final class SessionHandler: ChannelInboundHandler {
  typealias InboundIn = ByteBuffer
  typealias OutboundOut = ByteBuffer

  let session: SessionIdentifier
  let isDialed: Bool
  private let table: SessionTable
  private var context: ChannelHandlerContext?
  /// The first error, which says why the session ended.
  private var error: (any Error)?

  private var unconsumed = 0
  private var isReading = false

  private var outbox = SendBuffer()
  /// The length of the chunk that the kernel is being given.
  private var chunkLength = 0
  private var isPumping = false
  /// Chunks taken by the kernel, to see whether there is progress.
  private var chunkCount = 0
  private var watch: Scheduled<Void>?

  /// Makes a session of `table`, without a connection yet.
  init(_ session: SessionIdentifier, isDialed: Bool, table: SessionTable) {
    self.session = session
    self.isDialed = isDialed
    self.table = table
  }

  /// Whether the mesh was told that a lot waits to be sent.
  var isCongested = false

  /// How many bytes wait to be sent.
  var unsentLength: Int { outbox.length + chunkLength }

  // MARK: What happens

  func handlerAdded(context: ChannelHandlerContext) {
    self.context = context
    // It may have been closed before there was a channel.
    if !table.has(self) { context.close(promise: nil) }
  }

  func channelActive(context: ChannelHandlerContext) {
    guard let remote = context.remoteAddress?.inet, let local = context.localAddress?.inet else {
      // The other end is gone already.
      return table.ended(self, reason: DisconnectReason.closedByOtherEnd)
    }
    table.opened(self, remote: remote, local: local)
    readIfWanted()
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    var buffer = unwrapInboundIn(data)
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

  // MARK: What is asked for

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

  /// Closes the connection at once and forgets what waited.
  ///
  /// Gives how many bytes were unconsumed.
  func close() -> Int {
    watch?.cancel()
    watch = nil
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

  /// Gives the kernel chunks for as long as it takes them.
  ///
  /// A chunk that it takes at once ends within the call, and the loop goes on rather than deeper.
  private func pump() {
    guard !isPumping, let context else { return }
    isPumping = true
    while chunkLength == 0, let chunk = outbox.takeFirst() {
      chunkLength = chunk.readableBytes
      let promise = context.eventLoop.makePromise(of: Void.self)
      promise.futureResult.assumeIsolated().whenComplete { [self] result in sent(result) }
      context.writeAndFlush(wrapOutboundOut(chunk), promise: promise)
    }
    isPumping = false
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

  /// Looks after a while whether the kernel took anything meanwhile.
  private func startWatch() {
    guard watch == nil, let context else { return }
    let before = chunkCount
    let time = TimeAmount.nanoseconds(table.options.sendStallMax.nanoseconds)
    watch = context.eventLoop.assumeIsolated().scheduleTask(in: time) { [self] in
      watch = nil
      guard unsentLength > 0 else { return }
      if chunkCount == before {
        table.closeAsSlow(self, DisconnectReason.stalled(unsentLength, table.options.sendStallMax))
      } else {
        startWatch()
      }
    }
  }
}

/// Bytes that wait to be sent on a session, in order.
///
/// They lie in chunks, into which small pieces are put together, so that what is held grows with
/// the bytes and not with the number of calls.
struct SendBuffer {
  /// The longest chunk; the kernel is given one at a time.
  static let chunkLength = 64 << 10

  private var chunks = CircularBuffer<ByteBuffer>()
  /// How many bytes wait.
  private(set) var length = 0

  /// Appends bytes.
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

  /// Takes the first chunk out.
  mutating func takeFirst() -> ByteBuffer? {
    guard let chunk = chunks.popFirst() else { return nil }
    length -= chunk.readableBytes
    return chunk
  }
}
