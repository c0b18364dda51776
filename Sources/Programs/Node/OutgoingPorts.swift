// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Forwarding
internal import Glibc
internal import HostNetwork

/// The old daemon's end of the connection that passes the memif ports and the tap.
///
/// The old daemon keeps its own descriptors of the clients and the tap until the new one serves, so
/// that it can go on with them if the new one fails.
actor OutgoingPorts {
  /// Shorter than the watchdog's limit for a takeover, at which systemd would kill this daemon too.
  private static let startSecondsMax: Int32 = 80

  let offer: PortOffer
  /// The new daemon's PID, or 0 if it is in another PID namespace.
  let process: pid_t?
  private let connection: DescriptorPassingSocket
  private var ports = HandedPorts()

  /// Sends the offer.
  init(over connection: DescriptorPassingSocket, offer: PortOffer) {
    self.connection = connection
    self.offer = offer
    process = connection.peer
    connection.send(offer.text)
  }

  /// Takes over the descriptors of ports that this daemon has stopped serving.
  func add(_ released: HandedPorts) {
    ports.memif.merge(released.memif) { first, _ in first }
    if released.tap != nil { ports.tap = released.tap }
  }

  /// Passes the ownership of all descriptors to the caller.
  func take() -> HandedPorts {
    defer { ports = HandedPorts() }
    return ports
  }

  /// Sends the ports on request, after adding those of `release`. Returns whether the new daemon
  /// has taken over. Kills one that hangs.
  ///
  /// Each port needs a request, so that a new daemon that hangs cannot block this one.
  func serve(releasing release: @Sendable () async -> HandedPorts) async -> Bool {
    var word: HandoverMessage? = await receive()
    if word == .nextPort {
      add(await release())
      for name in ports.memif.keys where word == .nextPort {
        send(memif: name)
        word = await receive()
      }
      if word == .nextPort, let tap: Tap.Released = ports.tap {
        connection.send(tap)
        word = await receive()
      }
    }
    if word == .nextPort {
      connection.sendMessage(.noMorePorts)
      word = offer.standsBy ? await receive() : .serving
    }
    guard word == .serving else { return false }
    let copies: HandedPorts = take()
    Task { await onThread { copies.close() } }
    return true
  }

  private func send(memif name: String) {
    guard let port: ReleasedMemifPort = ports.memif[name] else { return }
    connection.send(port, named: name)
    // The new daemon must be able to bind the socket again, for a port whose settings change.
    if let listener: Int32 = ports.memif[name]?.listener.take() { close(listener) }
  }

  private func receive() async -> HandoverMessage? {
    let end: ContinuousClock.Instant = .now + .seconds(Self.startSecondsMax - 1)
    let word: HandoverMessage? = await onThread { [connection] in
      connection.receiveMessage(seconds: Self.startSecondsMax)
    }
    if word == nil, ContinuousClock.now > end, let process, process > 0 { kill(process, SIGKILL) }
    return word
  }
}
