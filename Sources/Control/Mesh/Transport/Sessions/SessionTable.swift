// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Inet
internal import Mesh
internal import NIOCore
internal import NIOPosix
internal import Synchronization

/// All mesh TCP connections, from dial or accept until close. Confined to the event loop. A removed
/// session emits no further events.
final class SessionTable {
  let options: TransportOptions
  let counter: TransportCountsStorage
  /// Limits inbound handshakes by source address; nil while the overall accept rate applies.
  var throttle: HandshakeThrottle?
  /// With `throttle`, the accepted sessions that the mesh has not answered, even if closed since.
  private var unanswered: Set<SessionIdentifier> = []
  private let loop: any EventLoop
  private let closing: ClosingSessions
  private let deliver: @Sendable (MeshInput) -> Void
  private var sessions: [SessionIdentifier: SessionHandler] = [:]
  private var opened: Set<SessionIdentifier> = []
  private var dialedCount = 0
  private var totalAcceptedCount: UInt64 = 0
  private var unsentLength = 0

  init(
    options: TransportOptions, counter: TransportCountsStorage, loop: any EventLoop,
    closing: ClosingSessions, deliver: @escaping @Sendable (MeshInput) -> Void
  ) {
    self.options = options
    self.counter = counter
    self.loop = loop
    self.closing = closing
    self.deliver = deliver
  }

  func has(_ handler: SessionHandler) -> Bool { sessions[handler.session] === handler }

  // MARK: New sessions

  var mayAccept: Bool { sessions.count - dialedCount < options.acceptedSessionsMax }

  /// Whether accepting must pause, so that the mesh's input queue stays short.
  var isMeshBehind: Bool { unanswered.count >= 16 }

  func handshakeSucceeded(on session: SessionIdentifier) {
    if let remote = sessions[session]?.remote { throttle?.recordSuccess(of: remote.address) }
  }

  func makeAccepted() -> SessionHandler {
    totalAcceptedCount += 1
    let session = SessionIdentifier(totalAcceptedCount | 1 << 63)
    let handler = SessionHandler(session, isDialed: false, table: self)
    insert(handler)
    return handler
  }

  func dial(_ session: SessionIdentifier, _ remote: Inet.UnderlaySocketAddress, mss: Int) {
    guard sessions[session] == nil else { return }
    guard dialedCount < options.dialedSessionsMax else {
      counter.count { $0.dialsFailed += 1 }
      let reason = "too many connections: \(dialedCount) are dialled already"
      return emit(session, .dialFailed(session, reason: reason))
    }
    let handler = SessionHandler(session, isDialed: true, table: self)
    insert(handler)
    do {
      try connect(handler, to: remote, mss: mss).assumeIsolated().whenFailure { [self] error in
        ended(handler, reason: DisconnectReason.ofDial(error))
      }
    } catch {
      ended(handler, reason: DisconnectReason.ofDial(error))
    }
  }

  private func connect(
    _ handler: SessionHandler, to remote: Inet.UnderlaySocketAddress, mss: Int
  ) throws -> EventLoopFuture<any Channel> {
    let bound = NIOLoopBound(handler, eventLoop: loop)
    var bootstrap = ClientBootstrap(group: loop)
      .connectTimeout(.nanoseconds(options.dialTimeout.nanoseconds))
      .channelOption(.autoRead, value: false)
      .channelOption(.maxMessagesPerRead, value: 1)
      .channelOption(.tcpOption(.init(rawValue: TCP_MAXSEG)), value: mss)
      .channelOption(
        .recvAllocator,
        value: FixedSizeRecvByteBufferAllocator(capacity: MeshTCPSocketOptions.readLength)
      )
      .channelInitializer { channel in
        MeshTCPSocketOptions.discardAtClose(channel).flatMapThrowing {
          try channel.pipeline.syncOperations.addHandler(bound.value)
        }
      }
    if remote.address.isIPv6 {
      // IPV6_ADDR_PREFERENCES, IPV6_PREFER_SRC_PUBLIC: a temporary address would expire under the
      // session, and peers' firewalls do not know it.
      let preferences = ChannelOptions.Types.SocketOption(level: .ipv6, name: .init(rawValue: 72))
      bootstrap = bootstrap.channelOption(preferences, value: 2)
    }
    if !options.listen.address.isAny {
      bootstrap = bootstrap.bind(
        to: try Inet.UnderlaySocketAddress(options.listen.address, port: 0).nio())
    }
    return bootstrap.connect(to: try remote.nio())
  }

  private func insert(_ handler: SessionHandler) {
    sessions[handler.session] = handler
    if handler.isDialed { dialedCount += 1 }
    publish()
  }

  // MARK: Session events

  func opened(
    _ handler: SessionHandler, remote: Inet.UnderlaySocketAddress, local: Inet.UnderlaySocketAddress
  ) {
    let session = handler.session
    guard has(handler), opened.insert(session).inserted else { return }
    if handler.isDialed {
      counter.count { $0.sessionsDialed += 1 }
      emit(session, .dialed(session, remote: remote, local: local))
    } else {
      counter.count { $0.sessionsAccepted += 1 }
      if throttle != nil { unanswered.insert(session) }
      emit(session, .accepted(session, remote: remote, local: local))
    }
  }

  func received(_ handler: SessionHandler, _ bytes: [UInt8]) {
    counter.count { $0.unconsumedLength += bytes.count }
    emit(handler.session, .received(handler.session, bytes))
  }

  /// Handles a closed channel. Failed connection attempts are reported by `dial` instead.
  func disconnected(_ handler: SessionHandler, reason: String) {
    if opened.contains(handler.session) || !handler.isDialed { ended(handler, reason: reason) }
  }

  func ended(_ handler: SessionHandler, reason: String) {
    guard let wasOpened = remove(handler) else { return }
    if wasOpened {
      emit(handler.session, .closed(handler.session, reason: reason))
    } else if handler.isDialed {
      counter.count { $0.dialsFailed += 1 }
      emit(handler.session, .dialFailed(handler.session, reason: reason))
    }
  }

  /// Accounts for a completed or failed write.
  func sent(_ handler: SessionHandler, _ length: Int) {
    guard has(handler) else { return }
    change(unsent: -length)
    syncCongestion(of: handler)
  }

  /// Emits `congested` when a session crosses its high or low watermark.
  private func syncCongestion(of handler: SessionHandler) {
    // With hundreds of sessions, the per-session watermarks would exceed the total limit.
    let part: Int = options.unsentLengthTotalMax / 3
    let share: Int = unsentLength > part ? part / max(1, sessions.count) : .max
    let length: Int = min(options.congestedLength, share)
    let isCongested = handler.unsentLength > (handler.isCongested ? length / 4 : length)
    guard isCongested != handler.isCongested else { return }
    handler.isCongested = isCongested
    emit(handler.session, .congested(handler.session, isCongested))
  }

  func closeAsSlow(_ handler: SessionHandler, _ reason: String) {
    counter.count { $0.sessionsTooSlow += 1 }
    ended(handler, reason: reason)
  }

  // MARK: Commands

  func send(_ bytes: [UInt8], on session: SessionIdentifier) {
    unanswered.remove(session)
    guard let handler = sessions[session], opened.contains(session) else { return }
    change(unsent: bytes.count)
    handler.send(bytes)
    if handler.unsentLength > options.unsentLengthMax {
      closeAsSlow(handler, DisconnectReason.tooMuch(handler.unsentLength))
    } else if unsentLength > options.unsentLengthTotalMax,
      let worst = sessions.values.max(by: { $0.unsentLength < $1.unsentLength })
    {
      closeAsSlow(worst, DisconnectReason.tooMuch(worst.unsentLength))
    }
    if has(handler) { syncCongestion(of: handler) }
  }

  func bridge(_ session: SessionIdentifier, after hello: [UInt8], hasLanes: Bool, meshPort: UInt16)
  {
    guard let handler: SessionHandler = sessions[session], let channel = handler.channel else {
      return
    }
    handshakeSucceeded(on: session)
    let address: UnderlayAddress =
      options.listen.address.isAny
      ? UnderlayAddress(IPv4Address(bits: 0x7F00_0001)) : options.listen.address
    let bridge = FrameBridge(
      stream: channel, after: hello, hasLanes: hasLanes,
      meshAddress: UnderlaySocketAddress(address, port: meshPort), counter: counter
    ) { [self] event in
      switch event {
      case .opened(let local): emit(session, .bridged(session, local))
      case .failed(let reason): ended(handler, reason: reason)
      }
    }
    handler.bridge = bridge
    bridge.start()
  }

  func consumed(_ count: Int, on session: SessionIdentifier) {
    guard let handler = sessions[session] else { return }
    let freed = handler.consumed(count)
    counter.count { $0.unconsumedLength -= freed }
  }

  func close(_ session: SessionIdentifier) {
    if let handler = sessions[session] { _ = remove(handler) }
    unanswered.remove(session)
    closing.remove(session)
  }

  func closeAll() {
    for handler in sessions.values { _ = remove(handler) }
  }

  // MARK: Accounting

  /// Removes and closes a session. Returns whether it had opened, or nil if it was already removed.
  private func remove(_ handler: SessionHandler) -> Bool? {
    guard has(handler) else { return nil }
    let session = handler.session
    sessions[session] = nil
    if handler.isDialed { dialedCount -= 1 }
    change(unsent: -handler.unsentLength)
    let forgotten = handler.close()
    counter.count { $0.unconsumedLength -= forgotten }
    publish()
    return opened.remove(session) != nil
  }

  private func change(unsent difference: Int) {
    unsentLength += difference
    publish()
  }

  private func publish() {
    counter.count {
      $0.sessions = sessions.count
      $0.unsentLength = unsentLength
    }
  }

  private func emit(_ session: SessionIdentifier, _ input: MeshInput) {
    if !closing.contains(session) { deliver(input) }
  }
}

/// Sessions whose close is still queued for the event loop. Their events are suppressed in the
/// meantime.
final class ClosingSessions: Sendable {
  private let sessions = Mutex<Set<SessionIdentifier>>([])

  func insert(_ session: SessionIdentifier) {
    sessions.withLock { _ = $0.insert(session) }
  }

  func remove(_ session: SessionIdentifier) {
    sessions.withLock { _ = $0.remove(session) }
  }

  func contains(_ session: SessionIdentifier) -> Bool {
    sessions.withLock { $0.contains(session) }
  }
}
