// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Inet
internal import Logging
internal import Mesh
internal import NIOCore
internal import NIOPosix

/// Opens the mesh's listening TCP socket.
struct ListenerBootstrap {
  let options: TransportOptions
  let logger: Logger
  let loop: any EventLoop
  let counter: TransportCountsStorage
  let closing: ClosingSessions
  let receive: @Sendable (MeshInput) -> Void

  /// Binds the socket and starts accepting. Port 0 selects an ephemeral port.
  func open() throws(TransportError) -> (any Channel, NIOLoopBound<SessionTable>) {
    do {
      let table = try makeTable()
      func bind(to address: UnderlayAddress) throws -> any Channel {
        try bootstrap(table).bind(
          to: UnderlaySocketAddress(address, port: options.listen.port).nio()
        ).wait()
      }
      let listener: any Channel
      if options.listen.address.isAny {
        // SwiftNIO's IPv6 sockets are dual-stack; fall back to IPv4 without IPv6.
        listener = try (try? bind(to: UnderlayAddress(IPv6Address.unspecified))) ?? bind(to: .any)
      } else {
        listener = try bind(to: options.listen.address)
      }
      // Accept only now, so that a failed open emits no events.
      listener.setOption(.autoRead, value: true).whenFailure { _ in }
      return (listener, table)
    } catch let error as IOError {
      throw TransportError(binding: options.listen, errno: error.errnoCode)
    } catch {
      throw .other("\(error)")
    }
  }

  private func makeTable() throws -> NIOLoopBound<SessionTable> {
    let (options, counter, loop, closing, receive) = (options, counter, loop, closing, receive)
    return try loop.submit {
      NIOLoopBound(
        SessionTable(
          options: options, counter: counter, loop: loop, closing: closing, deliver: receive),
        eventLoop: loop)
    }.wait()
  }

  private func bootstrap(_ table: NIOLoopBound<SessionTable>) -> ServerBootstrap {
    let logger = logger
    return ServerBootstrap(group: loop)
      .serverChannelOption(.backlog, value: 128)
      .serverChannelOption(.autoRead, value: false)
      .serverChannelOption(.maxMessagesPerRead, value: 1)
      .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
      // At boot the address may not be assigned yet.
      .serverChannelOption(.ipOption(.init(rawValue: IP_FREEBIND)), value: 1)
      .serverChannelInitializer { channel in
        MeshTCPSocketOptions.discardAtClose(channel).flatMapThrowing {
          try channel.pipeline.syncOperations.addHandler(
            AcceptRateLimiter(table: table.value, logger: logger))
        }
      }
      .childChannelOption(.autoRead, value: false)
      .childChannelOption(.maxMessagesPerRead, value: 1)
      .childChannelOption(
        .recvAllocator,
        value: FixedSizeRecvByteBufferAllocator(capacity: MeshTCPSocketOptions.readLength)
      )
      .childChannelInitializer { channel in
        channel.eventLoop.makeCompletedFuture {
          try channel.pipeline.syncOperations.addHandler(table.value.makeAccepted())
        }
      }
  }
}
