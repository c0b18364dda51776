// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import APICore
internal import Discovery
internal import Components
internal import Config
internal import Forwarding
internal import FoundationEssentials
internal import Glibc
internal import HostNetwork
internal import Inet
internal import Posix

/// The running weftd that this process replaces. It keeps serving while the new daemon initialises.
package struct PreviousDaemon: Sendable {
  private let process: pid_t

  /// Longer than a daemon's grace period for in-flight requests.
  private static let stopSecondsMax: Int = 30

  /// Throws unless the process is a weftd of this network namespace.
  package init(process: Int32) throws(DaemonError) {
    self.process = process
    let networks: [String?] = ["\(process)", "self"].map {
      try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/\($0)/ns/net")
    }
    guard process != getpid(), Self.status(of: process)?.hasPrefix("Name:\tweftd\n") == true,
      networks[0] != nil, networks[0] == networks[1]
    else {
      throw DaemonError(
        .unavailable,
        "--replace: process \(process) is not a weftd in this network namespace; pass the PID of "
          + "the running weftd, or omit --replace")
    }
  }

  /// Finds the weftd listening on the API socket; nil if none is running. Throws if its process is
  /// not visible.
  package static func serving(at socket: String) throws(DaemonError) -> PreviousDaemon? {
    guard DaemonLock.isTaken else { return nil }
    guard let process = DescriptorPassingSocket.listener(at: socket) else {
      throw DaemonError(
        .unavailable,
        "--rolling: a weftd is running on this host but is not reachable at \(socket); retry when "
          + "it is ready, and share its socket directory and the host's PID namespace")
    }
    return try PreviousDaemon(process: process)
  }

  /// Throws if the new daemon could not bind its ports or create its socket after the old one
  /// stops.
  func checkRoom(for configuration: Configuration) throws(DaemonError) {
    let stays: String = "so the running weftd is not replaced"
    for port in HostFacts(configuration: configuration).ports {
      guard let socket = port.socket(at: configuration.mesh.listenAddress),
        let owner = ProcessLookup.owner(ofSocket: socket), ProcessLookup.name(of: owner) != "weftd"
      else { continue }
      throw DaemonError(
        .unavailable,
        """
        \(port) is in use by \(ProcessLookup.name(of: owner)), process \(owner), \(stays); stop \
        that process, or configure another port
        """)
    }
    let directory: String = URL(filePath: configuration.api.socket).deletingLastPathComponent().path
    guard !FileManager.default.fileExists(atPath: directory) else { return }
    do {
      try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
      // The API server recreates the directory with the right mode.
      try FileManager.default.removeItem(atPath: directory)
    } catch {
      throw DaemonError(
        .unavailable, "the directory \(directory) cannot be made, \(stays); give another api.socket"
      )
    }
  }

  /// The contents of /proc/PID/status; nil if the process does not exist.
  private static func status(of process: pid_t) -> String? {
    Files.text("/proc/\(process)/status", limit: 4096)
  }

  /// Whether all threads have exited. Sockets stay open until the last one does.
  static func hasEnded(_ process: pid_t) -> Bool {
    guard let lines: [Substring] = status(of: process)?.split(separator: "\n") else { return true }
    return lines.contains("State:\tZ (zombie)") && lines.contains("Threads:\t1")
  }

  /// Returns the list of the old daemon's Docker socket, if there is one.
  func containerList(at socket: String, logger: Logger) -> InheritedList? {
    let path: String = HandoverMessage.path(beside: socket)
    guard let connection = DescriptorPassingSocket.connect(to: path), connection.peer == process
    else { return nil }
    let json: Data = connection.requestContainerList()
    // The decoder's error could quote a label.
    let list: InheritedList? = try? JSONCoding.decode(InheritedList.self, from: json)
    if list == nil, !json.isEmpty {
      logger.warning(
        "cannot read the old weftd's containers; the Docker socket waits for the hosts")
    }
    return list
  }

  /// Asks the old daemon to pass its memif ports and its tap. Returns nil if it passes none.
  func requestPorts(at socket: String, logger: Logger) -> IncomingPorts? {
    let path: String = HandoverMessage.path(beside: socket)
    guard let connection = DescriptorPassingSocket.connect(to: path), connection.peer == process
    else { return nil }
    return IncomingPorts(over: connection, logger: logger)
  }

  /// Waits for the old daemon to release the host. Becomes systemd's main process first, unless the
  /// old daemon stands by, which must outlive a failure of this one.
  ///
  /// Returns the old daemon if it keeps forwarding during the switch, which requires `canOverlap`.
  /// An older version without a handover socket is stopped with SIGTERM.
  func relieve(
    at socket: String, canOverlap: Bool, ports: IncomingPorts?, logger: Logger
  ) throws(DaemonError) -> (any DrainingDaemon)? {
    if ports?.hasStandby != true { SystemdNotifier.notify("MAINPID=\(getpid())") }
    let connection: DescriptorPassingSocket? = DescriptorPassingSocket.connect(
      to: HandoverMessage.path(beside: socket))
    var tries: Int = Self.stopSecondsMax * 500
    if let connection, connection.peer == process,
      connection.sendMessage(canOverlap ? .retire : .stop)
    {
      if let (peers, offersLinks) = connection.awaitRetired(seconds: Int32(Self.stopSecondsMax)) {
        return DrainingDaemonClient(
          connection: connection, peers: peers, offersLinks: offersLinks, logger: logger)
      }
      ports?.inherited.prefetch()
      if ports?.hasStandby == true { return nil }
      // With `--rolling` it never exits; otherwise it needs a moment to release DPDK devices.
      if !DaemonLock.isTaken { tries = 500 }
    } else {
      kill(process, SIGTERM)
    }
    for _ in 0..<tries {
      if Self.hasEnded(process) { return nil }
      usleep(2000)
    }
    guard DaemonLock.isTaken else { return nil }
    throw DaemonError(
      .unavailable,
      "--replace: process \(process) did not exit within \(Self.stopSecondsMax) s; kill it, and "
        + "start weftd again")
  }
}

/// The connection to an old daemon that forwards until the handover completes or this value is
/// destroyed.
private struct DrainingDaemonClient: DrainingDaemon {
  private static let responseSecondsMax: Int32 = 10
  /// Punted frames wait as long as the links do.
  private static let linksSecondsMax: Int32 = 2

  let connection: DescriptorPassingSocket
  /// The peer that each location denotes in the old daemon's BPF maps.
  let peers: [Location: PeerName]
  let offersLinks: Bool
  let logger: Logger

  func takeLinks() -> HandedLinks {
    if let links = connection.requestLinks(seconds: Self.linksSecondsMax) { return links }
    logger.warning("the old weftd has passed no keys; encrypted traffic waits for new sessions")
    return HandedLinks()
  }

  func endSessions() {
    guard connection.sendMessage(.switched) else { return }
    // Links that have come too late precede the reply.
    if connection.receiveMessage(seconds: Self.responseSecondsMax) == .links {
      _ = connection.receiveMessage(seconds: Self.responseSecondsMax)
    }
  }

  func takeNameSockets() -> DNSSockets? {
    guard connection.sendMessage(.names) else { return nil }
    return connection.receive(seconds: Self.responseSecondsMax).map(DNSSockets.init)
  }
}
