// SPDX-License-Identifier: Apache-2.0

/// The ports that other servers are asked from.
///
/// Whoever wants to foist an answer on us has to guess the port and the identifier. So there are
/// several ports, which the kernel chooses at random, and none is used for long. They are opened as
/// queries come, and none while nobody asks.
struct UpstreamPorts {
  private struct Port {
    let socket: DatagramSocket
    let birth: Duration
  }

  /// Ports that are in use at a time.
  private static let countMax = 16
  /// How long one is in use.
  private static let useTime = Duration.seconds(10)

  private let sockets: DatagramSockets
  /// How long answers may come after that.
  private let listenTime: Duration
  private var current: [Port] = []
  private var former: [Port] = []

  init(_ sockets: DatagramSockets, listenTime: Duration) {
    self.sockets = sockets
    self.listenTime = listenTime
  }

  /// The numbers of those in use.
  var numbers: [UInt16] { current.map(\.socket.port) }

  /// Whether a port is one of ours, or was lately.
  func contains(_ port: UInt16) -> Bool { (current + former).contains { $0.socket.port == port } }

  /// Opens a port if some are missing or one is too old; true if that changed anything.
  mutating func renew(at now: Duration) throws(SystemFailure) -> Bool {
    while let first = former.first, now - first.birth > UpstreamPorts.useTime + listenTime * 2 {
      sockets.remove(former.removeFirst().socket)
    }
    let isOld = current.first.map { now - $0.birth > UpstreamPorts.useTime } ?? false
    guard isOld || current.count < UpstreamPorts.countMax else { return false }
    let socket = try DatagramSocket.forServers()
    if isOld {
      let port = current.removeFirst()
      former.append(Port(socket: port.socket, birth: now - UpstreamPorts.useTime))
    }
    current.append(Port(socket: socket, birth: now))
    sockets.add(socket)
    return true
  }

  /// Sends from one of them; false if that cannot be.
  func send(_ bytes: [UInt8], to server: UpstreamAddress, from port: UInt16) -> Bool {
    guard let port = current.first(where: { $0.socket.port == port }) else { return false }
    return port.socket.sendQuery(bytes, of: server)
  }

  mutating func close() {
    for port in current + former { sockets.remove(port.socket) }
    (current, former) = ([], [])
  }
}
