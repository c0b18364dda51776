// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import Glibc
internal import Inet
internal import NIOCore
internal import NIOPosix

/// Manages the listening DNS sockets. Confined to the event loop.
///
/// With `IP_FREEBIND`, addresses may come and go without rebinding. Only failed binds are retried.
final class DNSListenerManager {
  private struct BoundSockets {
    /// A generation number that identifies stale callbacks for the same address.
    let number: Int
    var datagrams: [DatagramSocket] = []
    /// The TCP listener; nil while not bound.
    var connections: (any Channel)?
    /// The number of consecutive failures.
    var failures = 0
  }

  /// The first retry delay. The first failure is not reported, as our own old socket may still be
  /// closing.
  private static let initialDelay = TimeAmount.milliseconds(100)

  private let options: NameServer.Options
  private let loop: any EventLoop
  private let sockets: PolledUDPSocketSet
  private let clients: NIOLoopBound<DNSTCPConnectionTable>
  private let onEvent: @Sendable (NameServerEvent) -> Void
  private var socketsByAddress: [IPv4Address: BoundSockets] = [:]
  private var lastGeneration = 0
  /// Listening channels for sockets bound by the caller.
  private var adopted: [any Channel] = []
  /// Sockets from the old daemon that are not in use yet.
  private var inherited: [Inet.SocketAddress: [DatagramSocket]]

  init(
    _ options: NameServer.Options, _ loop: any EventLoop, _ sockets: PolledUDPSocketSet,
    _ clients: DNSTCPConnectionTable, _ onEvent: @escaping @Sendable (NameServerEvent) -> Void
  ) {
    self.options = options
    self.loop = loop
    self.sockets = sockets
    self.clients = NIOLoopBound(clients, eventLoop: loop)
    self.onEvent = onEvent
    inherited = DatagramSocket.inherited(options.inheritedSockets)
    guard !inherited.isEmpty else { return }
    // Some addresses are known only once Docker has answered.
    loop.assumeIsolated().scheduleTask(in: .seconds(5)) { [self] in inherited = [:] }
  }

  /// Stops listening and returns the UDP sockets, still open, for handover.
  func yield() -> [DatagramSocket] {
    defer { close() }
    return socketsByAddress.values.flatMap(\.datagrams) + inherited.values.joined()
  }

  var redirects: [IPv4Address: Inet.SocketAddress] { options.redirects }

  /// Replaces the set of listening addresses.
  func set(_ addresses: Set<IPv4Address>) {
    for (address, place) in socketsByAddress where !addresses.contains(address) {
      socketsByAddress[address] = nil
      for socket in place.datagrams { sockets.remove(socket) }
      place.connections?.close(promise: nil)
    }
    for address in addresses.sorted() where socketsByAddress[address] == nil {
      lastGeneration += 1
      socketsByAddress[address] = BoundSockets(number: lastGeneration)
      open(address)
    }
  }

  /// Takes ownership of a bound TCP socket and accepts connections on it.
  func adopt(_ descriptor: Int32) -> EventLoopFuture<Void> {
    bootstrap().withBoundSocket(descriptor).assumeIsolated().map { [self] channel in
      adopted.append(channel)
    }.nonisolated()
  }

  func close() {
    set([])
    for channel in adopted { channel.close(promise: nil) }
    adopted = []
  }

  /// Opens whichever UDP and TCP sockets are missing for an address.
  private func open(_ address: IPv4Address) {
    guard var place = socketsByAddress[address] else { return }
    let local: Inet.SocketAddress =
      options.redirects.values.first { $0.address == address }
      ?? Inet.SocketAddress(address, port: options.port)
    if place.datagrams.isEmpty {
      do throws(SystemFailure) {
        let found: [DatagramSocket] = inherited.removeValue(forKey: local) ?? []
        place.datagrams = found.isEmpty ? try DatagramSocket.forClients(at: local) : found
        socketsByAddress[address] = place
        for socket in place.datagrams { sockets.add(socket) }
      } catch {
        return failed(local, error, .udp)
      }
    }
    guard place.connections == nil else { return }
    let number = place.number
    do {
      try bootstrap().bind(to: local.nio()).assumeIsolated().whenComplete { [self] result in
        bound(result, at: local, number)
      }
    } catch {
      failed(local, SystemFailure(call: "bind", number: EINVAL), .tcp)
    }
  }

  private func bound(
    _ result: Result<any Channel, any Error>, at local: Inet.SocketAddress, _ number: Int
  ) {
    guard socketsByAddress[local.address]?.number == number else {
      // The address was removed during the bind.
      if case .success(let channel) = result { channel.close(promise: nil) }
      return
    }
    switch result {
    case .success(let channel):
      socketsByAddress[local.address]?.connections = channel
      socketsByAddress[local.address]?.failures = 0
      onEvent(.listening(local))
      channel.closeFuture.assumeIsolated().whenComplete { [self] _ in
        // Reopen unless we closed it deliberately.
        guard socketsByAddress[local.address]?.number == number else { return }
        socketsByAddress[local.address]?.connections = nil
        failed(local, SystemFailure(call: "accept", number: EIO), .tcp)
      }
    case .failure(let error):
      let errno = (error as? IOError)?.errnoCode ?? EIO
      failed(local, SystemFailure(call: "bind", number: errno), .tcp)
    }
  }

  /// Schedules a retry, and reports the error on the second consecutive failure.
  private func failed(
    _ local: Inet.SocketAddress, _ failure: SystemFailure, _ transport: DNSTransport
  ) {
    guard var place = socketsByAddress[local.address] else { return }
    place.failures += 1
    socketsByAddress[local.address] = place
    if place.failures == 2 {
      onEvent(.listenFailure(local, reason: failure.reason(at: local, for: transport)))
    }
    let pause =
      place.failures == 1 ? DNSListenerManager.initialDelay : TimeAmount(options.retryInterval)
    loop.assumeIsolated().scheduleTask(in: pause) { [self] in
      if socketsByAddress[local.address]?.number == place.number { open(local.address) }
    }
  }

  private func bootstrap() -> ServerBootstrap {
    let clients = clients
    return ServerBootstrap(group: loop)
      .serverChannelOption(.backlog, value: 256)
      .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
      .serverChannelOption(.ipOption(.init(rawValue: IP_FREEBIND)), value: 1)
      .serverChannelInitializer { channel in
        channel.eventLoop.makeCompletedFuture {
          try channel.pipeline.syncOperations.addHandler(AcceptErrorPause())
        }
      }
      .childChannelOption(.autoRead, value: false)
      .childChannelOption(.maxMessagesPerRead, value: 1)
      .childChannelOption(.allowRemoteHalfClosure, value: true)
      .childChannelOption(
        .recvAllocator, value: FixedSizeRecvByteBufferAllocator(capacity: 4096)
      )
      .childChannelInitializer { channel in
        channel.eventLoop.makeCompletedFuture {
          try channel.pipeline.syncOperations.addHandler(DNSTCPClientConnection(clients.value))
        }
      }
  }
}

/// Pauses a listener for a second after an error such as EMFILE, which leaves the socket readable.
/// `AcceptBackoffHandler` would delay only the next read, not the one that failed.
private final class AcceptErrorPause: ChannelInboundHandler {
  typealias InboundIn = any Channel

  func errorCaught(context: ChannelHandlerContext, error: any Error) {
    let listener: any Channel = context.channel
    try? listener.syncOptions?.setOption(.autoRead, value: false)
    context.eventLoop.scheduleTask(in: .seconds(1)) { () -> Void in
      try? listener.syncOptions?.setOption(.autoRead, value: true)
    }
  }
}
