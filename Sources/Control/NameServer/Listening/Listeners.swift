// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import Glibc
internal import Inet
internal import NIOCore
internal import NIOPosix

/// Opens sockets at the addresses where clients ask; lives on the event loop.
///
/// The kernel lets a socket have an address that the host does not have (IP_FREEBIND). So one that
/// comes later, goes, and comes again needs nothing here; only one that somebody else listens at is
/// tried again and again.
final class Listeners {
  /// What is open at an address.
  private struct BoundSockets {
    /// Distinguishes it from an earlier one at the same address.
    let number: Int
    var datagrams: [DatagramSocket] = []
    var connections: (any Channel)?
    /// Failures since it was last in order.
    var failures = 0
  }

  /// A first failure may be due to a socket of ours that is just being closed: it is not told.
  private static let initialDelay = TimeAmount.milliseconds(100)

  private let options: NameServer.Options
  private let loop: any EventLoop
  private let sockets: DatagramSockets
  private let clients: NIOLoopBound<ConnectionTable>
  private let note: @Sendable (NameServerEvent) -> Void
  private var places: [IPv4Address: BoundSockets] = [:]
  private var lastNumber = 0
  /// Those that others have opened.
  private var adopted: [any Channel] = []
  /// A predecessor's sockets at addresses that nobody has asked for yet.
  private var inherited: [Inet.SocketAddress: [DatagramSocket]]

  init(
    _ options: NameServer.Options, _ loop: any EventLoop, _ sockets: DatagramSockets,
    _ clients: ConnectionTable, _ note: @escaping @Sendable (NameServerEvent) -> Void
  ) {
    self.options = options
    self.loop = loop
    self.sockets = sockets
    self.clients = NIOLoopBound(clients, eventLoop: loop)
    self.note = note
    inherited = DatagramSocket.inherited(options.inheritedSockets)
    guard !inherited.isEmpty else { return }
    // Some addresses are known only once Docker has answered.
    loop.assumeIsolated().scheduleTask(in: .seconds(5)) { [self] in inherited = [:] }
  }

  /// Listens nowhere any more; gives the UDP sockets, which stay open while somebody has them.
  func yield() -> [DatagramSocket] {
    defer { close() }
    return places.values.flatMap(\.datagrams) + inherited.values.joined()
  }

  /// Listens at these addresses and at no others.
  func set(_ addresses: Set<IPv4Address>) {
    for (address, place) in places where !addresses.contains(address) {
      places[address] = nil
      for socket in place.datagrams { sockets.remove(socket) }
      place.connections?.close(promise: nil)
    }
    for address in addresses.sorted() where places[address] == nil {
      lastNumber += 1
      places[address] = BoundSockets(number: lastNumber)
      open(address)
    }
  }

  /// Takes connections at a socket that is bound already, and closes it in the end.
  func adopt(_ descriptor: Int32) -> EventLoopFuture<Void> {
    bootstrap().withBoundSocket(descriptor).assumeIsolated().map { [self] channel in
      adopted.append(channel)
    }.nonisolated()
  }

  /// Listens nowhere any more.
  func close() {
    set([])
    for channel in adopted { channel.close(promise: nil) }
    adopted = []
  }

  /// Opens what is missing at an address.
  private func open(_ address: IPv4Address) {
    guard var place = places[address] else { return }
    let local = Inet.SocketAddress(address, port: options.port)
    if place.datagrams.isEmpty {
      do throws(SystemFailure) {
        let found: [DatagramSocket] = inherited.removeValue(forKey: local) ?? []
        place.datagrams = found.isEmpty ? try DatagramSocket.forClients(at: local) : found
        places[address] = place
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
    guard places[local.address]?.number == number else {
      // Nobody wants it any more.
      if case .success(let channel) = result { channel.close(promise: nil) }
      return
    }
    switch result {
    case .success(let channel):
      places[local.address]?.connections = channel
      places[local.address]?.failures = 0
      note(.listening(local))
      channel.closeFuture.assumeIsolated().whenComplete { [self] _ in
        // The kernel took it away, not we.
        guard places[local.address]?.number == number else { return }
        places[local.address]?.connections = nil
        failed(local, SystemFailure(call: "accept", number: EIO), .tcp)
      }
    case .failure(let error):
      let errno = (error as? IOError)?.errnoCode ?? EIO
      failed(local, SystemFailure(call: "bind", number: errno), .tcp)
    }
  }

  /// Tells what is wrong, once, and tries again later.
  private func failed(
    _ local: Inet.SocketAddress, _ failure: SystemFailure, _ transport: DNSTransport
  ) {
    guard var place = places[local.address] else { return }
    place.failures += 1
    places[local.address] = place
    if place.failures == 2 {
      note(.listenFailure(local, reason: failure.reason(at: local, for: transport)))
    }
    let pause =
      place.failures == 1 ? Listeners.initialDelay : TimeAmount(options.retryInterval)
    loop.assumeIsolated().scheduleTask(in: pause) { [self] in
      if places[local.address]?.number == place.number { open(local.address) }
    }
  }

  private func bootstrap() -> ServerBootstrap {
    let clients = clients
    return ServerBootstrap(group: loop)
      .serverChannelOption(.backlog, value: 256)
      .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
      .serverChannelOption(.ipOption(.init(rawValue: IP_FREEBIND)), value: 1)
      .serverChannelInitializer { channel in
        // Without descriptors the socket stays readable: it has to rest.
        channel.eventLoop.makeCompletedFuture {
          try channel.pipeline.syncOperations.addHandler(AcceptBackoffHandler())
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
          try channel.pipeline.syncOperations.addHandler(ClientConnection(clients.value))
        }
      }
  }
}
