// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding
internal import Glibc

/// The control thread of a memif port. Accepts one client at a time and hands its rings to the
/// workers.
///
/// Each port has its own thread so that no client can block another port's handshake. A client can
/// stall its own thread forever by passing a descriptor whose `close` blocks, so all waits for the
/// thread have a timeout.
///
/// Proof of safety: the object is retained for the thread, which releases it. No pointer escapes
/// its call.
@safe
final class MemifServer: Sendable {
  private struct Client {
    /// The file descriptor of the client's control socket.
    let connection: CInt
    var session: MemifSession
    let transcript = MemifTranscript()

    /// Returns the reply, or nil if the client disconnects. The caller keeps the descriptor.
    mutating func handle(
      _ received: MemifConnection.Message
    ) throws(MemifProtocolError) -> MemifReply? {
      let message = try MemifMessage(received.bytes)
      let reply: MemifReply? = try session.handle(message, descriptor: received.descriptor)
      try transcript.record(received, as: message)
      return reply
    }
  }

  /// What passes between the thread and its owner at the start and the end of a handover.
  private struct Handover {
    var inherited: Client?
    /// Why `inherited` must be disconnected.
    var refusal: MemifProtocolError?
    var isReleasing: Bool = false
    var released: MemifConnection?
  }

  struct LinkStatus {
    var isLinkUp: Bool = false
    /// The link state in words, for status output.
    var sentence: String = "waiting for a client"
    /// Connections rejected while the current client was connected.
    var refusedCount: Int = 0
  }

  let condition: Lock<LinkStatus> = Lock(LinkStatus())
  private let handover: Lock<Handover> = Lock(Handover())
  private let port: OpenPort
  private let listener: CInt
  private let stopEventFD: CInt
  private let threadExitEventFD: CInt

  /// The delay between clients, so that a reconnect loop cannot keep the workers busy.
  private static var pauseMilliseconds: CInt { 10 }

  /// Starts accepting on a listening socket. The caller keeps ownership of the descriptor.
  init(_ port: OpenPort, listener given: CInt) throws(EngineFailure) {
    self.port = port
    (stopEventFD, threadExitEventFD) = (clinux_event(), clinux_event())
    let failure: CInt = min(stopEventFD, threadExitEventFD)
    listener = failure < 0 ? -1 : fcntl(given, F_DUPFD_CLOEXEC, 0)
    guard failure >= 0 else { throw .event(number: -failure) }
    guard listener >= 0 else { throw .descriptor(of: "the socket of memif", number: errno) }
    _ = fcntl(listener, F_SETFL, fcntl(listener, F_GETFL) | O_NONBLOCK)
    if let connection = port.request.memifClient { adopt(connection) }
    var started: UInt64 = 0
    let context = unsafe Unmanaged.passRetained(self).toOpaque()
    let result = unsafe clinux_start_thread(
      "weft-memif", &started,
      { context in
        guard let context = unsafe context else { return }
        unsafe Unmanaged<MemifServer>.fromOpaque(context).takeRetainedValue().run()
      }, context)
    guard result == 0 else {
      unsafe Unmanaged<MemifServer>.fromOpaque(context).release()
      close(listener)
      if let client = handover.withLock({ $0.inherited.take() }) { close(client.connection) }
      throw .thread(for: port.request.interface, number: -result)
    }
    pthread_detach(pthread_t(started))
  }

  deinit {
    for descriptor in [stopEventFD, threadExitEventFD] where descriptor >= 0 { close(descriptor) }
  }

  /// Disconnects the client and waits up to two seconds for the thread to exit.
  func stop() {
    signal(stopEventFD)
    _ = Self.wait(for: [threadExitEventFD], milliseconds: 2000)
  }

  /// Like `stop()`, but the client notices nothing and is returned with the listening socket.
  func release() -> ReleasedMemifPort {
    let copy: CInt = fcntl(listener, F_DUPFD_CLOEXEC, 0)
    handover.withLock { $0.isReleasing = true }
    stop()
    return handover.withLock { handover in
      handover.isReleasing = false
      return ReleasedMemifPort(listener: copy < 0 ? nil : copy, client: handover.released.take())
    }
  }

  /// Replays the handshake of another server's client, with all the checks of a new client.
  ///
  /// Runs before the thread starts, so that the link is up when the port is open. The thread
  /// disconnects a client that fails, because closing its socket can block.
  private func adopt(_ inherited: MemifConnection) {
    var client: Client?
    do throws(MemifProtocolError) {
      let session = try MemifSession(interface: port.request.interface)
      let connection: CInt = fcntl(inherited.socket, F_DUPFD_CLOEXEC, 0)
      guard connection >= 0 else { throw MemifProtocolError("weftd has too many open files") }
      client = Client(connection: connection, session: session)
      for message in inherited.handshake where try client?.handle(message) == nil {
        throw MemifProtocolError("a DISCONNECT within the handshake")
      }
      if let session = client?.session, session.isConnected {
        session.memory.resumeRings()
        try start(session)
      }
    } catch {
      handover.withLock { $0.refusal = error }
      recordEnd(error)
    }
    handover.withLock { $0.inherited = client }
  }

  /// Passes the client to `release()`, if that is waiting and the client has done no harm.
  private func handOver(_ client: inout Client?) {
    guard let kept: Client = client, handover.withLock({ $0.isReleasing }) else { return }
    // The workers publish their positions before they give up the queues.
    try? port.takeLinkDown()
    guard port.removeQueues().isEmpty else { return }
    guard Self.wait(for: [kept.session.memory.disconnectEvent], milliseconds: 0) == [false] else {
      return end(&client, kept.session.problem)
    }
    handover.withLock { handover in
      guard handover.isReleasing else { return }
      handover.released = MemifConnection(
        socket: kept.connection, handshake: kept.transcript.take())
      client = nil
    }
  }

  private func run() {
    var client: Client? = handover.withLock { $0.inherited.take() }
    if let refusal = handover.withLock({ $0.refusal }) { end(&client, refusal) }
    defer {
      close(listener)
      signal(threadExitEventFD)
    }
    while true {
      let watched = [
        stopEventFD, client?.session.memory.disconnectEvent, client?.connection, listener,
      ]
      let ready = Self.wait(for: watched.map { $0 ?? -1 })
      if ready[0] {
        handOver(&client)
        return end(&client, MemifProtocolError("the port is closed"))
      }
      if ready[1] {
        end(&client, client?.session.problem)
      } else if ready[2] {
        handleNextMessage(&client)
      } else if ready[3] {
        accept(&client)
      }
    }
  }

  /// Polls the descriptors and returns which are readable or closed. By default there is no
  /// timeout.
  private static func wait(for descriptors: [CInt], milliseconds: CInt = -1) -> [Bool] {
    var waiting = descriptors.map { pollfd(fd: $0, events: Int16(POLLIN), revents: 0) }
    while unsafe poll(&waiting, nfds_t(descriptors.count), milliseconds) < 0, errno == EINTR {}
    return waiting.map { $0.revents != 0 }
  }

  private func pause() { _ = Self.wait(for: [stopEventFD], milliseconds: Self.pauseMilliseconds) }

  /// Accepts a connection. It replaces the current client only if that has not finished its
  /// handshake.
  private func accept(_ client: inout Client?) {
    let connection = cmemif_accept(listener)
    guard connection >= 0 else { return pause() }
    guard client?.session.isConnected != true else {
      condition.withLock { $0.refusedCount += 1 }
      Self.refuse(
        connection, MemifProtocolError("the port has a client already, and takes one at a time"))
      return pause()
    }
    end(&client, MemifProtocolError("another one came before it had connected"))
    do {
      client = Client(
        connection: connection, session: try MemifSession(interface: port.request.interface))
      Self.send(.hello, to: connection)
    } catch {
      Self.refuse(connection, error)
      pause()
    }
  }

  private func handleNextMessage(_ client: inout Client?) {
    guard let connection = client?.connection else { return }
    var bytes = [UInt8](repeating: 0, count: MemifMessage.length)
    var descriptor: CInt = -1
    let length = unsafe cmemif_receive(connection, &bytes, MemifMessage.length, &descriptor)
    defer { if descriptor >= 0 { close(descriptor) } }
    guard length != -EAGAIN else { return }
    do throws(MemifProtocolError) {
      guard length != -EMSGSIZE else {
        throw MemifProtocolError("a message of more than 128 bytes")
      }
      guard length > 0 else { return end(&client, nil) }
      let message = MemifConnection.Message(
        bytes: Array(bytes.prefix(Int(length))), descriptor: descriptor < 0 ? nil : descriptor)
      let reply: MemifReply? = try client?.handle(message)
      guard let reply, let session = client?.session else { return end(&client, nil) }
      if session.isConnected { try start(session) }
      Self.send(reply, to: connection)
    } catch {
      end(&client, error)
    }
  }

  private func start(_ session: MemifSession) throws(MemifProtocolError) {
    do {
      try port.pool.requireResponsiveWorkers()
      for queue in session.makeQueues() { try port.add(queue) }
      try port.connectWorkers()
    } catch {
      throw MemifProtocolError(error.description)
    }
    let name: String = session.name.flatMap { $0.isEmpty ? nil : $0 } ?? "a client"
    condition.withLock { $0 = LinkStatus(isLinkUp: true, sentence: "connected to \(name)") }
  }

  /// Removes the client's queues and closes its connection. `refusal` is nil if the client hung up.
  private func end(_ client: inout Client?, _ refusal: MemifProtocolError?) {
    guard let ended = client.take() else { return }
    if ended.session.isConnected {
      // An unresponsive worker keeps its queue, and therefore the memory.
      try? port.takeLinkDown()
      _ = port.removeQueues()
    }
    // Ignore connections that only probe the socket.
    if refusal != nil || ended.session.name != nil { recordEnd(refusal) }
    Self.refuse(ended.connection, refusal)
    pause()
  }

  private func recordEnd(_ refusal: MemifProtocolError?) {
    let fate: String = refusal.map { "was cut off: \($0.sentence)" } ?? "left"
    condition.withLock { $0 = LinkStatus(sentence: "waiting for a client; the last one \(fate)") }
  }

  private static func refuse(_ connection: CInt, _ refusal: MemifProtocolError?) {
    if let refusal { send(.disconnect(reason: refusal.sentence), to: connection) }
    close(connection)
  }

  /// Ignores errors: a client that does not read stalls its own handshake, and `poll` detects a
  /// hangup.
  private static func send(_ reply: MemifReply, to connection: CInt) {
    _ = unsafe cmemif_send(connection, reply.bytes, MemifMessage.length, -1)
  }
}
