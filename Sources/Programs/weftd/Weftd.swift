// SPDX-License-Identifier: Apache-2.0

import APICore
import ArgumentParser
import CCommit
import Config
import Dispatch
import HostNetwork
import Logging
import Node
import Synchronization
import TOML

// The daemon's entry point: parses the command line, loads the configuration and maps errors to
// exit codes. The daemon itself is `Daemon` in the `Node` module.

@main
struct Weftd: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "weftd",
    abstract: "The Weft daemon: connects containers on many hosts to one Ethernet overlay.",
    discussion: """
      Runs in the foreground and logs to standard error. SIGTERM or SIGINT shuts it down and \
      removes container interfaces, BPF programs and sockets, unless attachments.on_stop = "keep". \
      If weftd is killed, containers stay attached, host networking is unaffected, the kernel fast \
      path keeps forwarding for attachments.lease_seconds, and the next start recovers the state.

      SIGHUP reloads the configuration and the password files. Keys that \
      docs/reference/configuration.md \
      marks "reload" are applied without packet loss; changed keys that need a restart are logged. \
      If the configuration is invalid, the errors are logged and nothing changes. \
      `weft status` reports a problem for as long as weftd differs from its files, and \
      `weft reload` also applies the keys that need a restart.

      Core dumps are disabled to protect secrets.

      EXAMPLES
        weftd --check weft.toml      validate a file and report all errors
        weftd --config weft.toml     run

      ENVIRONMENT
        WEFT_PASSWORD, WEAVE_PASSWORD
            the mesh password, unless mesh.password_file is set; the first non-empty one is
            used. Only a password file can be changed without a restart
        WEFT_READY_FILE
            with --rolling, a file created once weftd is ready, for a readiness probe
        WEFT_WATCHDOG_SECONDS
            under systemd, how long weftd may be stuck before it is killed: 6 to 3600, or 0 for
            no limit

      EXIT STATUS
        0   clean shutdown, or the checked file is valid
        1   internal or system error
        64  usage error
        69  another weftd is running, or api.socket cannot be created
        75  with --fall-back: a token, password or key file cannot be read yet
        77  not root
        78  the configuration is invalid or does not match this host; weftd waits for a
            missing interface or address, as at boot, unless it is replacing another weftd

      SEE ALSO
        weft(1) attaches containers and shows status. All keys: docs/reference/configuration.md.
      """,
    version: version)

  /// The version, with the commit and its time if the build recorded them.
  private static var version: String {
    let commit: [UInt8] = (0...UInt8.max).map(ccommit_byte).prefix { $0 != 0 }
    guard !commit.isEmpty else { return Version.withBuildKind }
    return "\(Version.withBuildKind) (commit \(String(decoding: commit, as: UTF8.self)))"
  }

  @Option(help: ArgumentHelp("Run with this file and its folder (weft.d).", valueName: "file"))
  var config: String?

  @Option(help: ArgumentHelp("Validate this configuration file and exit.", valueName: "file"))
  var check: String?

  @Option(
    help: ArgumentHelp(
      "Upgrade: replace the weftd with this PID, which keeps running until the handover.",
      valueName: "pid"))
  var replace: Int32?

  @Flag(
    help: "For a DaemonSet: replace any running weftd and, once replaced, stand by until SIGTERM.")
  var rolling: Bool = false

  @Flag(help: "For weft.service: if the files are invalid, start with the last valid ones.")
  var fallBack: Bool = false

  /// A `SuccessorProcess.Stage`, if the running weftd has started this process for a reload.
  @Option(help: .private)
  var successor: String?

  /// The name of one of the `DaemonTasks`.
  @Option(help: .private)
  var task: String?

  /// The configuration of a host from which a package's script removes all of Weft's state.
  @Option(help: .private)
  var uninstall: String?

  /// `--errand uninstall FILE`, which the scripts of packages up to 0.4.0 call.
  @Option(name: .customLong("errand"), parsing: .remaining, help: .private)
  var legacyUninstall: [String] = []

  private var uninstalledFile: String? {
    uninstall ?? (legacyUninstall.first == "uninstall" ? legacyUninstall.dropFirst().first : nil)
  }

  /// Disables core dumps before any secret is read or thread is started.
  static func main() {
    SystemInfo.forbidDumps()
    do {
      var command = try parseAsRoot()
      try command.run()
    } catch {
      // Sanitise the message, because ArgumentParser echoes arguments verbatim.
      let (message, code) = (fullMessage(for: error), exitCode(for: error))
      if code.isSuccess || message.isEmpty { exit(withError: error) }
      SystemdNotifier.log(TerminalSanitiser.lines(message) + "\n")
      exit(withError: code)
    }
  }

  func validate() throws {
    guard (config == nil) != (check == nil) || task ?? uninstalledFile != nil else {
      throw ValidationError("give either --config FILE or --check FILE")
    }
    if replace != nil, config == nil { throw ValidationError("--replace needs --config FILE") }
    if rolling, config == nil || replace != nil {
      throw ValidationError("--rolling needs --config FILE and cannot be combined with --replace")
    }
    if fallBack, config != FallbackStart.configurationPath || replace != nil || rolling {
      throw ValidationError(
        "--fall-back needs --config \(FallbackStart.configurationPath) and cannot be combined with "
          + "--replace or --rolling")
    }
  }

  func run() throws {
    do {
      if let check {
        let (file, machine) = try loader(of: check)
        let configuration: Configuration = try file.read(isServed: DaemonLock.isTaken, waits: false)
        logError(configuration.remarks.map(\.description))
        logError(
          try DPDKHostCheck(configuration, on: machine, isServed: DaemonLock.isTaken).remarks())
        logError(HandoverLosses.ofDaemon(at: configuration.api.socket).map { "warning: \($0)" })
        print(TerminalSanitiser.line("\(check) is valid"))
      } else if let config, let replace, successor == SuccessorProcess.Stage.detach.rawValue {
        try SuccessorProcess.detach(path: config, replacing: replace)
      } else if let config {
        try serve(config)
      } else if let task {
        print(try DaemonTaskRunner.run(task, input: readLine() ?? ""))
      } else if let uninstalledFile {
        HostReset.uninstall(configuredAt: uninstalledFile)
      }
    } catch let error as DaemonError {
      logError(error.description.split(separator: "\n").map(String.init))
      if successor != nil { SuccessorProcess.report(error.description) }
      throw ArgumentParser.ExitCode(error.code.rawValue)
    }
  }

  private func logError(_ lines: [String]) {
    SystemdNotifier.log(lines.map { "weftd: \(TerminalSanitiser.line($0))\n" }.joined())
  }

  private func loader(of path: String) throws(DaemonError) -> (ConfigurationLoader, SystemInfo) {
    let machine: SystemInfo
    do { machine = try SystemInfo() } catch { throw DaemonError(.failed, error.description) }
    return (ConfigurationLoader(path: path, machine: machine), machine)
  }

  private func configurationToServe(
    _ file: ConfigurationLoader
  ) throws(DaemonError) -> (Configuration, isFallback: Bool) {
    guard fallBack else {
      // Do not replace a working daemon with one that would wait for a mistyped interface.
      let isSuccessor: Bool = replace != nil || rolling && DaemonLock.isTaken
      return (try file.read(isServed: DaemonLock.isTaken, waits: !isSuccessor), false)
    }
    let start = try FallbackStart(file, isServed: DaemonLock.isTaken)
    if let refusal: DaemonError = start.refusal {
      logError(refusal.description.split(separator: "\n").map(String.init))
      logError(["starting with the last valid files"])
    }
    return (start.configuration, start.refusal != nil)
  }

  private func serve(_ path: String) throws {
    SystemInfo.blockSIGHUP()
    SystemInfo.raiseOpenFileLimit()
    let (file, machine) = try loader(of: path)
    let (configuration, isFallback) = try configurationToServe(file)
    guard SystemInfo.isRoot else {
      throw DaemonError(
        .permission, "creating interfaces and loading BPF programs requires root; start it as root")
    }
    if let problem: String = HostDiagnostics.userNamespaceProblem {
      throw DaemonError(.permission, problem)
    }
    let threshold = LogThreshold(configuration.logLevel)
    let log = LogQueue { SystemdNotifier.log($0) }
    let logger = Logger(label: "weftd") { _ in
      LineLogHandler(threshold: threshold) { log.append($0) }
    }
    let daemon = Daemon(
      configuration: configuration, file: file, machine: machine, logger: logger,
      threshold: threshold, isFallback: isFallback)
    daemon.leaveCoresToWorkers(machine)
    if replace == nil { EndingDaemon.awaitEnd(at: configuration.api.socket) }
    let predecessor: PreviousDaemon? =
      try rolling
      ? PreviousDaemon.serving(at: configuration.api.socket)
      : replace.map { try PreviousDaemon(process: $0) }
    var ending: Result<Daemon.ExitReason, any Error> = Result {
      try wait(for: daemon, replacing: predecessor)
    }
    while case .success(.resuming(let failure)) = ending {
      let resumed = Daemon(
        configuration: failure.configuration, file: file, machine: machine, logger: logger,
        threshold: threshold)
      ending = Result { try wait(for: resumed, replacing: nil, after: failure) }
    }
    log.flush(seconds: 2)
    guard case .needed = try ending.get() else { return }
    throw DaemonError(.failed, "cannot restart: \(machine.restartProcess()); start weftd manually")
  }

  /// Blocks until the daemon exits. No other threads exist before the first call.
  private func wait(
    for daemon: Daemon, replacing predecessor: PreviousDaemon?, after failure: FailedHandover? = nil
  ) throws -> Daemon.ExitReason {
    let done = DispatchSemaphore(value: 0)
    let outcome = Mutex<Result<Daemon.ExitReason, DaemonError>>(.success(.done))
    Task { [rolling] in
      do throws(DaemonError) {
        let ending = try await daemon.run(
          replacing: predecessor, after: failure, isRolling: rolling)
        outcome.withLock { $0 = .success(ending) }
      } catch {
        outcome.withLock { $0 = .failure(error) }
      }
      done.signal()
    }
    done.wait()
    return try outcome.withLock { $0 }.get()
  }
}
