// SPDX-License-Identifier: Apache-2.0

/// The pool of UDP source ports for upstream queries. To resist spoofing, the ports are random and
/// short-lived. They are opened on demand.
struct UpstreamSourcePortPool {
  private struct Port {
    let socket: DatagramSocket
    /// The monotonic time of opening; for a retired port, its retirement time minus `useTime`.
    let openedAt: Duration
  }

  /// The number of ports in use at a time.
  private static let countMax = 16
  /// How long a port is used for new queries.
  private static let useTime = Duration.seconds(10)

  private let sockets: PolledUDPSocketSet
  /// How long responses may still arrive on a retired port.
  private let listenTime: Duration
  private var current: [Port] = []
  private var retiredPorts: [Port] = []

  init(_ sockets: PolledUDPSocketSet, listenTime: Duration) {
    self.sockets = sockets
    self.listenTime = listenTime
  }

  var numbers: [UInt16] { current.map(\.socket.port) }

  /// Whether a port is in use or recently retired.
  func contains(_ port: UInt16) -> Bool {
    (current + retiredPorts).contains { $0.socket.port == port }
  }

  /// Opens one port if the pool is not full or its oldest has expired. Returns whether it did.
  mutating func renew(at now: Duration) throws(SystemFailure) -> Bool {
    while let first = retiredPorts.first,
      now - first.openedAt > UpstreamSourcePortPool.useTime + listenTime * 2
    {
      sockets.remove(retiredPorts.removeFirst().socket)
    }
    let isOld = current.first.map { now - $0.openedAt > UpstreamSourcePortPool.useTime } ?? false
    guard isOld || current.count < UpstreamSourcePortPool.countMax else { return false }
    let socket = try DatagramSocket.forServers()
    if isOld {
      let port = current.removeFirst()
      retiredPorts.append(Port(socket: port.socket, openedAt: now - UpstreamSourcePortPool.useTime))
    }
    current.append(Port(socket: socket, openedAt: now))
    sockets.add(socket)
    return true
  }

  /// Sends a query from the given port. Returns false on failure.
  func send(_ bytes: [UInt8], to server: UpstreamAddress, from port: UInt16) -> Bool {
    guard let port = current.first(where: { $0.socket.port == port }) else { return false }
    return port.socket.sendQuery(bytes, of: server)
  }

  mutating func close() {
    for port in current + retiredPorts { sockets.remove(port.socket) }
    (current, retiredPorts) = ([], [])
  }
}
