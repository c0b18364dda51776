// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Glibc
internal import HostNetwork

/// The weftd that this one replaces; it serves while this one does all that needs no host.
package struct Predecessor: Sendable {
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
        "--replace: process \(process) is no weftd of this host's network; give the pid of the one"
          + " that runs, or leave --replace out")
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

  /// Takes its place at the service manager, stops it, and waits until it is gone.
  func end() throws(DaemonError) {
    ServiceManager.notify("MAINPID=\(getpid())")
    kill(process, SIGTERM)
    for _ in 0..<Self.stopSecondsMax * 500 {
      if hasEnded { return }
      usleep(2000)
    }
    throw DaemonError(
      .unavailable,
      "--replace: process \(process) has not ended \(Self.stopSecondsMax) s after SIGTERM; kill it,"
        + " and start weftd again")
  }
}
