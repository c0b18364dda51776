// SPDX-License-Identifier: Apache-2.0

internal import ControlPlane
internal import Dispatch
internal import FoundationEssentials
internal import Glibc
internal import HostNetwork
internal import Synchronization

/// Waits for a weftd that is ready to take this one's place, and ends when one has come.
final class HandoverListener: Sendable {
  private let path: String
  private let listener: MessageSocket
  private let found: Mutex<ReplacementDaemon?> = Mutex(nil)

  /// Listens beside the API's socket.
  init(beside socket: String) throws(HostNetworkError) {
    path = HandoverMessage.path(beside: socket)
    listener = try MessageSocket.listen(at: path)
  }

  func run() async {
    await withTaskCancellationHandler {
      await blocking { self.wait() }
    } onCancel: {
      self.listener.shutDown()
    }
  }

  private func wait() {
    while let connection = listener.accept() {
      guard let word = connection.receiveMessage(seconds: 2), word == .stop || word == .retire
      else {
        continue
      }
      return found.withLock {
        $0 = ReplacementDaemon(connection: connection, allowsOverlap: word == .retire)
      }
    }
  }

  /// Listens no more; returns who has come.
  func end() -> ReplacementDaemon? {
    listener.shutDown()
    try? FileManager.default.removeItem(atPath: path)
    return found.withLock { $0.take() }
  }
}

/// The weftd that takes this one's place.
struct ReplacementDaemon: Sendable {
  /// How long each step of its start may take, during which nobody serves the API.
  private static let stepSecondsMax: Int32 = 30

  fileprivate let connection: MessageSocket
  /// Whether it can start while this one's workers run.
  fileprivate let allowsOverlap: Bool

  /// Leaves the host to it, which `release` says; with an overlap step by step, if both can.
  ///
  /// Throws if it ends before it carries frames. The kernel then goes on as after a crash.
  func track(
    _ control: ControlPlane, canOverlap: Bool, release: () -> Void
  ) async throws(DaemonError) {
    defer { connection.shutDown() }
    guard canOverlap, allowsOverlap else {
      await control.stop(forSuccessor: true)
      return release()
    }
    await control.retire()
    release()
    connection.sendRetired(with: await control.peerLocations)
    let hasSwitched: Bool = await receiveMessage() == .switched
    if hasSwitched {
      await control.endSessions()
      connection.sendMessage(.closed)
      if await receiveMessage() == .names, let sockets = await control.yieldNameSockets() {
        connection.send(sockets)
        for descriptor in sockets.descriptors { close(descriptor) }
      }
      connection.shutDown()
    }
    await control.finishDraining()
    guard !hasSwitched else { return }
    throw DaemonError(
      .failed,
      "the new weftd exited, or hung and was killed: see its log and start weftd again; until then "
        + "only the kernel fast path forwards")
  }

  /// Kills one that hangs: it has claimed the host, so that no other weftd could start.
  private func receiveMessage() async -> HandoverMessage? {
    let end: ContinuousClock.Instant = .now + .seconds(Self.stepSecondsMax - 1)
    let word: HandoverMessage? = await blocking {
      connection.receiveMessage(seconds: Self.stepSecondsMax)
    }
    // One that has ended closes the connection before the time is over.
    if word == nil, ContinuousClock.now > end, let process = connection.peer, process > 0 {
      kill(process, SIGKILL)
    }
    return word
  }
}

/// Runs something that waits on a thread of its own.
private func blocking<Value: Sendable>(_ body: @escaping @Sendable () -> Value) async -> Value {
  await withCheckedContinuation { continuation in
    DispatchQueue(label: "weft.handover").async { continuation.resume(returning: body()) }
  }
}
