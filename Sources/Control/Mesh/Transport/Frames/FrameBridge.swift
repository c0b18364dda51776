// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Inet
internal import Mesh
internal import NIOCore
internal import NIOPosix

/// Copies datagrams between a local UDP socket and a frame stream.
///
/// The workers treat the socket as the peer's address, so they encrypt and authenticate as over
/// UDP. The socket is connected to the mesh port and accepts nothing from other processes.
final class FrameBridge: ChannelInboundHandler {
  typealias InboundIn = AddressedEnvelope<ByteBuffer>
  typealias OutboundOut = AddressedEnvelope<ByteBuffer>

  enum Event {
    /// The local UDP socket is ready at this address, which the workers use as the peer's.
    case opened(UnderlaySocketAddress)
    case failed(String)
  }

  private static let keepaliveSeconds: Int64 = 2
  private static let silentIntervalCountMax: Int64 = 3

  private let stream: any Channel
  /// This host's own UDP mesh address, to which frames from the stream are delivered.
  private let meshAddress: UnderlaySocketAddress
  private let counter: TransportCountsStorage
  /// The callback for events; nil once closed.
  private var report: ((Event) -> Void)?
  private var decoder: FrameStreamDecoder
  private var queue: FrameStreamQueue
  private var tuning = FrameStreamTuning()
  private var socket: ChannelHandlerContext?
  /// Whether a write or a pause is in progress.
  private var isWriting: Bool = false
  /// Keepalive intervals since anything was received.
  private var silentIntervalCount: Int64 = 0
  private var timer: Scheduled<Void>?

  init(
    stream: any Channel, after hello: [UInt8], hasLanes: Bool, meshAddress: UnderlaySocketAddress,
    counter: TransportCountsStorage, report: @escaping (Event) -> Void
  ) {
    self.stream = stream
    self.meshAddress = meshAddress
    self.counter = counter
    self.report = report
    decoder = FrameStreamDecoder(after: hello)
    queue = FrameStreamQueue(hasLanes: hasLanes)
  }

  func start() {
    FrameStreamTuning.configure(stream)
    scheduleKeepalive()
    if decoder.hasBegun { openSocket() }
  }

  func close() {
    report = nil
    timer.take()?.cancel()
    socket.take()?.close(promise: nil)
  }

  private func openSocket() {
    let handler = NIOLoopBound(self, eventLoop: stream.eventLoop)
    let bootstrap = DatagramBootstrap(group: stream.eventLoop)
      .channelOption(.maxMessagesPerRead, value: 64)
      .channelOption(.recvAllocator, value: FixedSizeRecvByteBufferAllocator(capacity: 1 << 16))
      .channelOption(.writeBufferWaterMark, value: .init(low: 1 << 18, high: 1 << 19))
      .channelOption(.datagramReceiveOffload, value: true)
      .channelOption(.datagramReceiveSegmentSize, value: true)
      .channelInitializer { channel in
        try? channel.syncOptions?.setOption(
          .socketOption(.init(rawValue: SO_RCVBUFFORCE)), value: 1 << 20)
        return channel.eventLoop.makeCompletedFuture {
          try channel.pipeline.syncOperations.addHandler(handler.value)
        }
      }
    bootstrap.connect(host: meshAddress.address.description, port: Int(meshAddress.port))
      .assumeIsolated().whenFailure { [self] error in
        report?(.failed("cannot reach UDP \(meshAddress) (\(error)): is the interface lo up?"))
      }
  }

  private func scheduleKeepalive() {
    timer = stream.eventLoop.assumeIsolated().scheduleTask(in: .seconds(Self.keepaliveSeconds)) {
      [self] in
      silentIntervalCount += 1
      guard silentIntervalCount <= Self.silentIntervalCountMax else {
        let seconds: Int64 = Self.keepaliveSeconds * Self.silentIntervalCountMax
        report?(.failed("nothing received for \(seconds) s"))
        return
      }
      scheduleKeepalive()
      if tuning.endInterval() { FrameStreamTuning.restartBBR(of: stream) }
      guard decoder.hasBegun, !isWriting else { return }
      var keepalive = ByteBuffer()
      FrameStreamRecord().encode(into: &keepalive)
      write(keepalive)
    }
  }

  // MARK: From the stream to the workers

  func receive(_ bytes: ByteBuffer) {
    let hadBegun: Bool = decoder.hasBegun
    guard decoder.append(bytes) else {
      report?(.failed("the peer did not confirm the token"))
      return
    }
    guard decoder.hasBegun else { return }
    silentIntervalCount = 0
    if !hadBegun { openSocket() }
    while let record: FrameStreamRecord = decoder.next() {
      if record.bytes.readableBytes > 0 { deliver(record) }
    }
    socket?.flush()
  }

  private func deliver(_ record: FrameStreamRecord) {
    let length = UInt64(record.bytes.readableBytes)
    guard let socket, socket.channel.isWritable, let remote = socket.remoteAddress else {
      return counter.count { $0.frameStreams.droppedBytes += length }
    }
    var envelope = AddressedEnvelope(remoteAddress: remote, data: record.bytes)
    if record.segmentLength > 0 {
      envelope.metadata = .init(
        ecnState: .transportNotCapable, packetInfo: nil, segmentSize: Int(record.segmentLength))
    }
    socket.write(wrapOutboundOut(envelope), promise: nil)
    counter.count { $0.frameStreams.receivedBytes += length }
  }

  // MARK: From the workers to the stream

  func channelActive(context: ChannelHandlerContext) {
    guard let report, let local: UnderlaySocketAddress = context.localAddress?.inet else {
      return context.close(promise: nil)
    }
    socket = context
    report(.opened(local))
  }

  func channelInactive(context: ChannelHandlerContext) {
    socket = nil
    report?(.failed("the kernel rejected a datagram of the stream"))
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    let envelope: AddressedEnvelope<ByteBuffer> = unwrapInboundIn(data)
    let record = FrameStreamRecord(
      bytes: envelope.data, segmentLength: UInt16(clamping: envelope.metadata?.segmentSize ?? 0))
    queue.append(record, now: .now())
    if queue.length >= MeshTCPSocketOptions.readLength { writeQueue() }
  }

  func channelReadComplete(context: ChannelHandlerContext) { writeQueue() }

  private func writeQueue() {
    counter.count { queue.moveCounts(to: &$0.frameStreams) }
    guard !isWriting, queue.length > 0, report != nil else { return }
    isWriting = true
    FrameStreamTuning.backlog(of: stream).assumeIsolated().whenSuccess { [self] backlog in
      if let pause: TimeAmount = backlog.pause {
        stream.eventLoop.assumeIsolated().scheduleTask(in: pause) { [self] in resume() }
      } else {
        write(queue.take(length: backlog.room, roundTrip: backlog.roundTrip, now: .now()))
      }
    }
  }

  private func write(_ bytes: ByteBuffer) {
    isWriting = true
    tuning.recordSent(bytes.readableBytes)
    stream.writeAndFlush(bytes).assumeIsolated().whenSuccess { [self] in resume() }
  }

  private func resume() {
    isWriting = false
    writeQueue()
  }
}
