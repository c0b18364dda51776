// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Discovery
internal import Components
internal import ControlPlane
internal import FoundationEssentials
internal import Glibc
internal import HostNetwork
internal import Synchronization

/// Waits for a new weftd to request a handover.
final class HandoverListener: Sendable {
  private let path: String
  private let listener: DescriptorPassingSocket
  private let discovery: DiscoveryService
  private let offerPorts: @Sendable () async -> PortOffer?
  /// The ports that a new daemon has asked for, just before it commits.
  private let requestedPorts: Mutex<OutgoingPorts?> = Mutex(nil)
  private let replacement: Mutex<ReplacementDaemon?> = Mutex(nil)

  /// `socket` is the API socket's path. `offerPorts` returns nil if there are none to pass.
  init(
    beside socket: String, _ discovery: DiscoveryService,
    offerPorts: @escaping @Sendable () async -> PortOffer?
  ) throws(HostNetworkError) {
    self.discovery = discovery
    self.offerPorts = offerPorts
    path = HandoverMessage.path(beside: socket)
    listener = try DescriptorPassingSocket.listen(at: path)
  }

  func run() async {
    await withTaskCancellationHandler {
      while let (connection, word) = await onThread({ self.wait() }) {
        if word == .ports, let offer: PortOffer = await offerPorts() {
          requestedPorts.withLock { $0 = OutgoingPorts(over: connection, offer: offer) }
          continue
        }
        // Without a list, the new daemon waits for the hosts, as after a restart.
        if word == .containers, let list = await discovery.handOver(),
          let json = try? JSONCoding.compact(list)
        {
          await onThread { connection.sendContainerList(json) }
        }
        connection.shutDown()
      }
    } onCancel: {
      self.listener.shutDown()
    }
  }

  /// Returns a connection that asks for containers or ports; nil once this daemon is to end.
  private func wait() -> (DescriptorPassingSocket, HandoverMessage)? {
    while let connection = listener.accept() {
      let word: HandoverMessage? = connection.receiveMessage(seconds: 2)
      if let word, word == .containers || word == .ports { return (connection, word) }
      guard word == .stop || word == .retire else { continue }
      let ports: OutgoingPorts? = requestedPorts.withLock { $0.take() }
      replacement.withLock {
        $0 = ReplacementDaemon(
          connection: connection, allowsOverlap: word == .retire,
          ports: ports?.process == connection.peer ? ports : nil)
      }
      break
    }
    return nil
  }

  /// Stops listening and returns the new daemon, if one has connected.
  func end() -> ReplacementDaemon? {
    listener.shutDown()
    try? FileManager.default.removeItem(atPath: path)
    return replacement.withLock { $0.take() }
  }
}

/// The new weftd, as seen by the daemon it replaces.
struct ReplacementDaemon: Sendable {
  /// The timeout for each handover step, during which the API accepts no changes.
  private static let stepSecondsMax: Int32 = 30

  fileprivate let connection: DescriptorPassingSocket
  /// Whether the new daemon can start while the old workers are running.
  fileprivate let allowsOverlap: Bool
  /// Nil if the new daemon takes over no memif port and no tap.
  let ports: OutgoingPorts?

  var process: pid_t? { connection.peer }

  /// Hands the host over, calling `release` to drop the daemon lock. The daemons overlap if both
  /// support it.
  ///
  /// Returns false if the new daemon is seen to fail. The kernel fast path then keeps running, as
  /// after a crash.
  func track(
    _ control: ControlPlane, _ discovery: DiscoveryService, canOverlap: Bool, interim: InterimAPI,
    release: () -> Void
  ) async -> Bool {
    guard canOverlap, allowsOverlap else {
      await discovery.stop()
      let handed: HandedPorts = await control.stop(forSuccessor: true, releasesPorts: ports != nil)
      await ports?.add(handed)
      release()
      connection.shutDown()
      return await ports?.serve { HandedPorts() } ?? true
    }
    await control.retire(keepsMemif: ports != nil)
    release()
    async let hasPorts: Bool? = ports?.serve { await control.releasePorts() }
    let hasSwitched: Bool = await drain(control, discovery, interim: interim)
    return await hasPorts != false && hasSwitched
  }

  /// Passes on one task after the other. Returns whether the new daemon has begun to forward.
  private func drain(
    _ control: ControlPlane, _ discovery: DiscoveryService, interim: InterimAPI
  ) async -> Bool {
    defer { connection.shutDown() }
    connection.sendRetired(
      with: await control.peerLocations, offersLinks: await control.hasLinksToHandOver)
    var word: HandoverMessage? = await receiveMessage(interim, control)
    if word == .links { word = await receiveMessage(interim, control) }
    let hasSwitched: Bool = word == .switched
    if hasSwitched {
      await control.endSessions()
      connection.sendMessage(.closed)
      if await receiveMessage(interim, control) == .names,
        let sockets = await control.yieldNameSockets()
      {
        connection.send(sockets)
        for descriptor in sockets.descriptors { close(descriptor) }
      }
      connection.shutDown()
    }
    // Those that the new daemon has not asked for.
    await ports?.add(control.releasePorts())
    await control.finishDraining()
    await discovery.stop(awaitsSuccessor: hasSwitched)
    return hasSwitched
  }

  /// Waits for the next message. Kills a hung daemon, whose lock would block any other weftd.
  ///
  /// Answers `links` before the interim API has shut down, because frames wait for that answer.
  private func receiveMessage(
    _ interim: InterimAPI, _ control: ControlPlane
  ) async -> HandoverMessage? {
    let end: ContinuousClock.Instant = .now + .seconds(Self.stepSecondsMax - 1)
    let problem: String =
      "an upgrade is waiting for the new weftd, process \(connection.peer ?? 0), which is killed "
      + "after \(Self.stepSecondsMax) s without progress; see its log, and retry changes later"
    let word: HandoverMessage? = await interim.serve(explaining: problem) {
      let word: HandoverMessage? = await onThread {
        connection.receiveMessage(seconds: Self.stepSecondsMax)
      }
      if word == .links { connection.send(await control.releaseLinks()) }
      return word
    }
    // A daemon that exited closes the connection before the timeout.
    if word == nil, ContinuousClock.now > end, let process = connection.peer, process > 0 {
      kill(process, SIGKILL)
    }
    return word
  }
}

extension SuccessorProcess {
  static func start(with file: ConfigurationLoader, beside api: String) throws -> SuccessorProcess {
    // Without the socket, the new daemon's request would be a SIGTERM like any other.
    let socket: String = HandoverMessage.path(beside: api)
    guard FileManager.default.fileExists(atPath: socket) else {
      throw DaemonError(.failed, "\(socket) is missing: restart weftd")
    }
    return try start(path: file.path, machine: file.machineAtStart)
  }
}
