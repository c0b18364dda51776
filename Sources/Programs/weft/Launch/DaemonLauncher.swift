// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import FoundationEssentials
import Glibc
import Posix
import StatusAPI

/// Starts and stops weftd, through systemd if available and otherwise directly.
struct DaemonLauncher {
  private static let unit: String = "weft.service"
  static let logDirectory: String = "/var/lib/weft"
  private static let logPath: String = "\(logDirectory)/weftd.log"
  /// The start and stop timeout, equal to systemd's default.
  private static let secondsMax: Int = 90

  let client: APIClient
  /// The `systemctl` program; nil unless systemd manages the daemon.
  private let systemctl: ChildProgram?
  /// Whether this is the daemon that `weft launch` manages.
  private let isLaunched: Bool

  init(socketPath: String, isLaunched: Bool = true) {
    self.isLaunched = isLaunched
    client = APIClient(socketPath: socketPath)
    systemctl = isLaunched ? Self.manager(of: Self.unit) : nil
  }

  /// The log file, or the command that shows the log.
  var logLocation: String { systemctl == nil ? Self.logPath : "journalctl -u weft" }

  /// Takes the lock that serialises launch and stop, and waits for the end of a killed daemon.
  /// Throws unless running as root.
  static func takeTurn() throws {
    guard geteuid() == 0 else {
      throw LaunchFailure("starting and stopping Weft requires root: use sudo", code: .permission)
    }
    try FileIO.lockUntilExit(directory: "/run/weft")
    ExitingDaemon.awaitEnd()
  }

  /// Finds weftd, preferring the one installed alongside this binary.
  static func program() throws -> ChildProgram {
    let own = Files.linkTarget(of: "/proc/self/exe")?.split(separator: "/").dropLast() ?? []
    let folders = [own, own.dropLast() + ["sbin"]].map { "/" + $0.joined(separator: "/") }
    if let program = ChildProgram("weftd", preferring: folders) { return program }
    throw LaunchFailure("weftd not found next to weft or in PATH: install it", code: .unavailable)
  }

  /// Polls a condition. Returns false on timeout.
  static func wait(seconds: Int, until isDone: () throws -> Bool) rethrows -> Bool {
    let deadline = ContinuousClock.now + .seconds(seconds)
    while try !isDone() {
      guard ContinuousClock.now < deadline else { return false }
      usleep(10_000)
    }
    return true
  }

  /// Starts the daemon and waits for its API. On failure, nothing is left running.
  func start() throws {
    if let systemctl { return try start(by: systemctl) }
    try FileIO.makeDirectory(Self.logDirectory, mode: 0o700)
    let id = try Self.program().detach(["--config", GeneratedConfigFile.path], log: Self.logPath)
    let isOver = Self.wait(seconds: Self.secondsMax) { Self.hasEnded(id) || client.isServed() }
    if isOver, !Self.hasEnded(id) { return }
    kill(id, SIGKILL)
    throw LaunchFailure(
      "weftd \(isOver ? "did not start" : "did not answer at \(client.socketPath)"); fix the error "
        + "that \(Self.logPath) shows, and launch again:",
      code: .unavailable, quoting: FileIO.text(Self.logPath))
  }

  /// Stops the daemon, however it was started, and waits for it to exit. Returns false if none was
  /// running.
  func stop() throws -> Bool {
    var didRun: Bool = try stopServing()
    // A daemon that is still starting, or replacing the stopped one, is not listening yet.
    while isLaunched, let id = Self.launchedDaemon {
      let isOver: Bool = Self.wait(seconds: Self.secondsMax) {
        Self.hasEnded(id) || client.isServed()
      }
      guard isOver else {
        throw LaunchFailure(
          "weftd is running but not responding on \(client.socketPath): stop it with 'kill \(id)'",
          code: .unavailable)
      }
      didRun = try stopServing() || didRun
    }
    return didRun
  }

  /// The PID of a weftd in this network namespace that uses the launch configuration.
  static var launchedDaemon: pid_t? {
    Files.entries(of: "/proc").compactMap { pid_t($0) }.first { id in
      FileIO.text("/proc/\(id)/comm") == "weftd\n"
        && Files.linkTarget(of: "/proc/\(id)/ns/net") == Files.linkTarget(of: "/proc/self/ns/net")
        && FileIO.text("/proc/\(id)/cmdline").contains(
          "\0--config\0\(GeneratedConfigFile.path)\0")
    }
  }

  private func stopServing() throws -> Bool {
    let didRun = client.isServed()
    try order("stop")
    guard let id = HostNetworkQueries.listener(at: client.socketPath) else { return didRun }
    guard id > 0, FileIO.text("/proc/\(id)/comm") == "weftd\n", kill(id, SIGTERM) == 0 else {
      throw LaunchFailure(
        "the process listening on \(client.socketPath) is not a weftd visible from here: stop it "
          + "where it was started")
    }
    guard Self.wait(seconds: Self.secondsMax, until: { Self.hasEnded(id) }) else {
      throw LaunchFailure(
        "weftd did not exit within \(Self.secondsMax) s: run 'kill -9 \(id)'; containers stay "
          + "attached", code: .unavailable)
    }
    return true
  }

  /// Asks the daemon to reload its configuration, and does not wait for the result.
  func reload() throws {
    guard let id = HostNetworkQueries.listener(at: client.socketPath), id > 0,
      FileIO.text("/proc/\(id)/comm") == "weftd\n", kill(id, SIGHUP) == 0
    else {
      throw LaunchFailure("cannot signal weftd from here: send it SIGHUP", code: .unavailable)
    }
  }

  /// Enables or disables the unit. Does nothing without systemd.
  func setStartAtBoot(_ isWanted: Bool) throws {
    try order(isWanted ? "enable" : "disable")
  }

  private func start(by systemctl: ChildProgram) throws {
    let since = Int(Date().timeIntervalSince1970)
    let outcome = try systemctl.run(["start", Self.unit])
    if outcome.isSuccess, Self.wait(seconds: Self.secondsMax, until: client.isServed) {
      // A command starts the files that the user sees, or nothing.
      let problems: [Problem] = (try? client.call(API.status))?.problemDetails ?? []
      if !problems.contains(where: { $0.code == .configurationFallback }) { return }
      // The log of a daemon that has started is too long to show the error.
      if let invalid: Problem = problems.first(where: { $0.code == .configurationInvalid }) {
        try? order("stop")
        throw LaunchFailure(
          "\(Self.unit) did not start with these files; fix the error and launch again:",
          code: .unavailable, quoting: invalid.message)
      }
    }
    // Otherwise systemd would keep restarting the unit after we report failure.
    try? order("stop")
    let journal = ChildProgram("journalctl")
    _ = try? journal?.run(["--sync"])
    let log = (try? journal?.run(["-qu", Self.unit, "-ocat", "--since=@\(since)"]))?.output ?? ""
    throw LaunchFailure(
      "\(Self.unit) did not start; fix the error that its log shows, and launch again:",
      code: .unavailable, quoting: log.isEmpty ? outcome.output : log)
  }

  private func order(_ verb: String) throws {
    guard let outcome = try systemctl?.run([verb, Self.unit]), !outcome.isSuccess else { return }
    throw LaunchFailure("'systemctl \(verb) \(Self.unit)' failed:", quoting: outcome.output)
  }

  /// Returns systemctl if systemd is running and knows the unit.
  static func manager(of unit: String) -> ChildProgram? {
    // The unit runs in PID 1's network namespace, so do not use it from another one.
    guard Files.exists("/run/systemd/system"),
      Files.linkTarget(of: "/proc/1/ns/net") == Files.linkTarget(of: "/proc/self/ns/net"),
      let systemctl = ChildProgram("systemctl")
    else { return nil }
    let state = try? systemctl.run(["show", "--property=LoadState", "--value", unit])
    return state?.output == "not-found\n" ? nil : systemctl
  }

  /// Whether all threads have exited, and so closed the process's files. A zombie counts.
  private static func hasEnded(_ id: pid_t) -> Bool {
    let lines = FileIO.text("/proc/\(id)/status").split(separator: "\n")
    return lines.isEmpty || (lines.contains("State:\tZ (zombie)") && lines.contains("Threads:\t1"))
  }
}
