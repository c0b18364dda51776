// SPDX-License-Identifier: Apache-2.0

internal import Config
internal import ControlPlane
internal import Forwarding
internal import FoundationEssentials
internal import Glibc
internal import HostNetwork
internal import Inet

/// The weftd that this one replaces; it serves while this one does all that needs no host.
package struct PreviousDaemon: Sendable {
  private let process: pid_t

  /// More than a daemon gives its requests to end.
  private static let stopSecondsMax: Int = 30

  /// Throws unless the process is a weftd of this network namespace.
  package init(process: Int32) throws(DaemonError) {
    self.process = process
    let networks: [String?] = ["\(process)", "self"].map {
      try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/\($0)/ns/net")
    }
    guard process != getpid(), status?.hasPrefix("Name:\tweftd\n") == true,
      networks[0] != nil, networks[0] == networks[1]
    else {
      throw DaemonError(
        .unavailable,
        "--replace: process \(process) is not a weftd in this network namespace; pass the PID of "
          + "the running weftd, or omit --replace")
    }
  }

  /// Whichever weftd serves at the socket of the API; nil if none does.
  ///
  /// Throws if its process cannot be seen from here.
  package static func serving(at socket: String) throws(DaemonError) -> PreviousDaemon? {
    guard DaemonLock.isTaken else { return nil }
    guard let process = MessageSocket.listener(at: socket) else {
      throw DaemonError(
        .unavailable,
        "--rolling: a weftd is running on this host but is not reachable at \(socket); retry when "
          + "it is ready, and share its socket directory and the host's PID namespace")
    }
    return try PreviousDaemon(process: process)
  }

  /// Throws if a successor with this configuration would fail once this one has made way for it.
  func checkRoom(for configuration: Configuration) throws(DaemonError) {
    let stays: String = "so the running weftd is not replaced"
    for port in HostFacts(configuration: configuration).ports {
      guard let socket = port.socket(at: configuration.mesh.listenAddress),
        let owner = Processes.owner(ofSocket: socket), Processes.name(of: owner) != "weftd"
      else { continue }
      throw DaemonError(
        .unavailable,
        "\(port) is in use by \(Processes.name(of: owner)), process \(owner), \(stays); stop that "
          + "process, or configure another port")
    }
    let directory: String = URL(filePath: configuration.api.socket).deletingLastPathComponent().path
    guard !FileManager.default.fileExists(atPath: directory) else { return }
    do {
      try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
      // The API makes it with its own mode.
      try FileManager.default.removeItem(atPath: directory)
    } catch {
      throw DaemonError(
        .unavailable, "the directory \(directory) cannot be made, \(stays); give another api.socket"
      )
    }
  }

  /// As proc_pid_status(5) says; nil if there is no such process.
  private var status: String? {
    let path: String = "/proc/\(process)/status"
    return try? FileDescriptor.open(path, flags: O_RDONLY).read(limit: 4096, subject: path)
  }

  /// Its sockets go with its last thread, which may outlive the first.
  private var hasEnded: Bool {
    guard let lines: [Substring] = status?.split(separator: "\n") else { return true }
    return lines.contains("State:\tZ (zombie)") && lines.contains("Threads:\t1")
  }

  /// Takes its place at the service manager, and waits until it has left the host to us.
  ///
  /// Returns it if it goes on serving for a while, which it does only where that `canOverlap`. One
  /// that does not listen beside the API's `socket`, as no earlier version does, is stopped.
  func relieve(at socket: String, canOverlap: Bool) throws(DaemonError) -> (any DrainingDaemon)? {
    SystemdNotifier.notify("MAINPID=\(getpid())")
    let connection: MessageSocket? = MessageSocket.connect(to: HandoverMessage.path(beside: socket))
    var tries: Int = Self.stopSecondsMax * 500
    if let connection, connection.peer == process,
      connection.sendMessage(canOverlap ? .retire : .stop)
    {
      if let peers = connection.awaitRetired(seconds: Int32(Self.stopSecondsMax)) {
        return DrainingDaemonClient(connection: connection, peers: peers)
      }
      // It may stay, idle, with `--rolling`; else it takes a moment to give DPDK's devices back.
      if !DaemonLock.isTaken { tries = 500 }
    } else {
      kill(process, SIGTERM)
    }
    for _ in 0..<tries {
      if hasEnded { return nil }
      usleep(2000)
    }
    guard DaemonLock.isTaken else { return nil }
    throw DaemonError(
      .unavailable,
      "--replace: process \(process) did not exit within \(Self.stopSecondsMax) s; kill it, and "
        + "start weftd again")
  }
}

/// A predecessor that serves until it is relieved, or this value ends.
private struct DrainingDaemonClient: DrainingDaemon {
  private static let responseSecondsMax: Int32 = 10

  let connection: MessageSocket
  let peers: [Location: PeerName]

  func endSessions() {
    if connection.sendMessage(.switched) {
      _ = connection.receiveMessage(seconds: Self.responseSecondsMax)
    }
  }

  func takeNameSockets() -> DNSSockets? {
    guard connection.sendMessage(.names) else { return nil }
    return connection.receive(seconds: Self.responseSecondsMax).map(DNSSockets.init)
  }
}
