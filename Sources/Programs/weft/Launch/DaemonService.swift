// SPDX-License-Identifier: Apache-2.0

import ControlClient
import FoundationEssentials
import Glibc
import Reports

/// This host's weftd: a unit of systemd where there is one, else a process by itself.
struct DaemonService {
  private static let unit: String = "weft.service"
  static let logDirectory: String = "/var/lib/weft"
  private static let logPath: String = "\(logDirectory)/weftd.log"
  /// For a start or a stop; as long as systemd waits.
  private static let secondsMax: Int = 90

  let client: ControlClient
  /// Nil unless systemd is in charge.
  private let systemctl: ChildProgram?
  /// Whether it is the daemon of the host's file.
  private let isLaunched: Bool

  /// Finds out who is in charge of the daemon at this socket.
  init(socketPath: String, isLaunched: Bool = true) {
    self.isLaunched = isLaunched
    client = ControlClient(socketPath: socketPath)
    systemctl = isLaunched ? Self.manager(of: Self.unit) : nil
  }

  /// Where people read the log.
  var logPlace: String { systemctl == nil ? Self.logPath : "journalctl -u weft" }

  /// Waits until no other `weft` starts or stops the daemon; throws unless we are root.
  static func takeTurn() throws {
    guard geteuid() == 0 else {
      throw LaunchFailure("starting and stopping Weft requires root: use sudo", code: .permission)
    }
    try WholeFile.lockUntilExit(directory: "/run/weft")
  }

  /// The weftd that was installed with this program, else any.
  static func program() throws -> ChildProgram {
    let own = link("/proc/self/exe")?.split(separator: "/").dropLast() ?? []
    let folders = [own, own.dropLast() + ["sbin"]].map { "/" + $0.joined(separator: "/") }
    if let program = ChildProgram("weftd", preferring: folders) { return program }
    throw LaunchFailure("weftd not found next to weft or in PATH: install it", code: .unavailable)
  }

  /// Whether something came true in time.
  static func wait(seconds: Int, until isDone: () throws -> Bool) rethrows -> Bool {
    let deadline = ContinuousClock.now + .seconds(seconds)
    while try !isDone() {
      guard ContinuousClock.now < deadline else { return false }
      usleep(10_000)
    }
    return true
  }

  /// Starts the daemon and waits until it answers; if it does not, nothing is left running.
  func start() throws {
    if let systemctl { return try start(by: systemctl) }
    try WholeFile.makeDirectory(Self.logDirectory, mode: 0o700)
    let id = try Self.program().detach(["--config", GeneratedConfigFile.path], log: Self.logPath)
    let isOver = Self.wait(seconds: Self.secondsMax) { Self.hasEnded(id) || client.isServed() }
    if isOver, !Self.hasEnded(id) { return }
    kill(id, SIGKILL)
    throw LaunchFailure(
      "weftd \(isOver ? "did not start" : "did not answer at \(client.socketPath)"); fix the error "
        + "in \(Self.logPath) and launch again:",
      code: .unavailable, quoting: WholeFile.text(Self.logPath))
  }

  /// Ends the daemon, however it was started, and waits for that; false if none ran.
  func stop() throws -> Bool {
    var didRun: Bool = try stopServing()
    // One that is starting, or takes the place of the one that just ended, does not answer yet.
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

  /// A weftd of this network namespace that was started with the host's file.
  private static var launchedDaemon: pid_t? {
    let all: [String] = (try? FileManager.default.contentsOfDirectory(atPath: "/proc")) ?? []
    return all.compactMap { pid_t($0) }.first { id in
      WholeFile.text("/proc/\(id)/comm") == "weftd\n"
        && link("/proc/\(id)/ns/net") == link("/proc/self/ns/net")
        && WholeFile.text("/proc/\(id)/cmdline").contains(
          "\0--config\0\(GeneratedConfigFile.path)\0")
    }
  }

  private func stopServing() throws -> Bool {
    let didRun = client.isServed()
    try order("stop")
    guard let id = SocketQueries.listener(at: client.socketPath) else { return didRun }
    guard id > 0, WholeFile.text("/proc/\(id)/comm") == "weftd\n", kill(id, SIGTERM) == 0 else {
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

  /// Says whether systemd starts it at boot; without systemd nobody does.
  func setStartAtBoot(_ isWanted: Bool) throws {
    try order(isWanted ? "enable" : "disable")
  }

  private func start(by systemctl: ChildProgram) throws {
    let since = Int(Date().timeIntervalSince1970)
    let outcome = try systemctl.run(["start", Self.unit])
    if outcome.isSuccess, Self.wait(seconds: Self.secondsMax, until: client.isServed) { return }
    // Or systemd would try for ever what was said to have failed.
    try? order("stop")
    let journal = ChildProgram("journalctl")
    _ = try? journal?.run(["--sync"])
    let log = (try? journal?.run(["-qu", Self.unit, "-ocat", "--since=@\(since)"]))?.output ?? ""
    throw LaunchFailure(
      "\(Self.unit) did not start; fix the error in its log and launch again:", code: .unavailable,
      quoting: log.isEmpty ? outcome.output : log)
  }

  private func order(_ verb: String) throws {
    guard let outcome = try systemctl?.run([verb, Self.unit]), !outcome.isSuccess else { return }
    throw LaunchFailure("'systemctl \(verb) \(Self.unit)' failed:", quoting: outcome.output)
  }

  /// systemctl, if systemd is in charge here and has this unit.
  static func manager(of unit: String) -> ChildProgram? {
    // From another network namespace the unit would serve another host than is meant.
    guard FileManager.default.fileExists(atPath: "/run/systemd/system"),
      link("/proc/1/ns/net") == link("/proc/self/ns/net"),
      let systemctl = ChildProgram("systemctl")
    else { return nil }
    let state = try? systemctl.run(["show", "--property=LoadState", "--value", unit])
    return state?.output == "not-found\n" ? nil : systemctl
  }

  /// Also if nobody has collected it; its last thread closes its files.
  private static func hasEnded(_ id: pid_t) -> Bool {
    let lines = WholeFile.text("/proc/\(id)/status").split(separator: "\n")
    return lines.isEmpty || (lines.contains("State:\tZ (zombie)") && lines.contains("Threads:\t1"))
  }

  private static func link(_ path: String) -> String? {
    try? FileManager.default.destinationOfSymbolicLink(atPath: path)
  }
}
