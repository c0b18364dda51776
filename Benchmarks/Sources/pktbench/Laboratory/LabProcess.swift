// SPDX-License-Identifier: Apache-2.0

import Foundation
import Glibc
import HostNetwork
import Laboratory
import Synchronization
import Workloads

/// A child process in a network namespace, with piped input and output.
///
/// A parent-death signal stops it from outliving pktbench. That signal is tied to the spawning
/// thread, which therefore waits for the child. Private `/run` and `/sys/fs/bpf` mounts keep it
/// from leaving files there.
final class LabProcess: Sendable {
  /// A label for messages.
  let name: String
  private let process: ChildProcess
  private let toChild = Pipe()
  private let fromChild = Pipe()
  private let text = Mutex("")
  private let ended = DispatchSemaphore(value: 0)

  /// Starts a command, searching `PATH`. It may use `cores`, or all if that is empty.
  init(
    _ name: String, _ command: [String], in netns: LabNamespace, cores: [Int] = []
  ) throws(ScenarioError) {
    self.name = name
    // Writing to an exited child must fail instead of killing this process.
    Glibc.signal(SIGPIPE, SIG_IGN)
    let ends: [FileHandle] = [toChild.fileHandleForReading, fromChild.fileHandleForWriting]
    defer { for end in ends { try? end.close() } }
    process = try Self.start(
      ["nsenter", "--net=\(netns.path)", "unshare", "--mount", "sh", "-c", Self.preparation, name]
        + command, descriptors: [ends[0], ends[1], ends[1]].map(\.fileDescriptor), holding: netns,
      cores: cores, signalling: ended)
    fromChild.fileHandleForReading.readabilityHandler = { [weak self] handle in
      let data = handle.availableData
      guard !data.isEmpty else { return handle.readabilityHandler = nil }
      self?.text.withLock { $0 += String(decoding: data, as: UTF8.self) }
    }
  }

  /// A shell script that sets up the private mounts and parent-death signal, then runs the command.
  private static let preparation = """
    mount -t bpf bpf /sys/fs/bpf && mount -t tmpfs tmpfs /run && \
    exec setpriv --pdeathsig KILL stdbuf -oL "$@"
    """

  private static func start(
    _ command: [String], descriptors: [Int32], holding netns: LabNamespace, cores: [Int],
    signalling ended: DispatchSemaphore
  ) throws(ScenarioError) -> ChildProcess {
    let outcome: Mutex<Result<ChildProcess, ScenarioError>> = Mutex(
      .failure(RunCancellationFlag.error))
    let started = DispatchSemaphore(value: 0)
    Thread.detachNewThread {
      PinnedThread.restrict(to: cores)
      let result = Result { try ChildProcess(command, descriptors: descriptors) }
        .mapError { ScenarioError(.unavailable, "\($0)") }
      outcome.withLock { $0 = result }
      started.signal()
      _ = try? result.get().wait()
      extendLifetime(netns)
      ended.signal()
    }
    started.wait()
    return try outcome.withLock { $0 }.get()
  }

  /// Waits until the buffered output ends with `mark`, then returns and clears it.
  func output(endingWith mark: String, seconds: Double) throws(ScenarioError) -> String {
    let deadline = Date(timeIntervalSinceNow: seconds)
    while true {
      let found = text.withLock { text -> String? in
        guard text.hasSuffix(mark) else { return nil }
        defer { text = "" }
        return text
      }
      if let found { return found }
      guard Date() < deadline, process.isRunning else { break }
      Thread.sleep(forTimeInterval: 0.002)
    }
    throw ScenarioError(
      .unavailable,
      "\(name) \(process.isRunning ? "does not answer" : "has ended"); last output: \(lastLines)")
  }

  /// Polls `isDone`. Throws on timeout or if the process exits; `deed` names the condition in the
  /// error.
  func wait(
    until deed: String, or status: ExitStatus = .unavailable, seconds: Int = 30,
    in run: ScenarioRun, _ isDone: () throws -> Bool
  ) throws {
    for _ in 0..<(20 * seconds) {
      if try isDone() { return }
      try run.wait(seconds: 0.05)
      guard isRunning else { break }
    }
    throw ScenarioError(status, "\(name) never \(deed); last output: \(lastLines)")
  }

  /// The last three lines of output, for error messages.
  var lastLines: String {
    text.withLock { $0 }.split(separator: "\n").suffix(3).joined(separator: "; ")
  }

  /// The program's PID. All wrapper commands `exec`, so it is preserved.
  var identifier: Int32 { process.id }

  var isRunning: Bool { process.isRunning }

  /// Writes a line to the process's standard input.
  func sendMessage(_ line: String) throws(ScenarioError) {
    do {
      try toChild.fileHandleForWriting.write(contentsOf: Data((line + "\n").utf8))
    } catch {
      throw ScenarioError(.unavailable, "\(name) takes no commands any more: \(error)")
    }
  }

  func pause() { process.signal(SIGSTOP) }

  func resume() { process.signal(SIGCONT) }

  /// Signals the process and returns whether it exited within `seconds`. Idempotent.
  @discardableResult
  func end(by signal: Int32 = SIGKILL, seconds: Double = 10) -> Bool {
    process.signal(signal)
    guard ended.wait(timeout: .now() + seconds) == .success else { return false }
    ended.signal()
    return true
  }
}

/// Checks for third-party programs.
enum ExternalTool {
  /// Throws unless the program is in `PATH`. `package` defaults to the program's name.
  static func require(_ name: String, package: String? = nil) throws(ScenarioError) {
    let folders: [Substring] = (ProcessInfo.processInfo.environment["PATH"] ?? "")
      .split(separator: ":")
    guard folders.contains(where: { FileManager.default.isExecutableFile(atPath: "\($0)/\(name)") })
    else {
      throw ScenarioError(
        .unavailable, "\(name) is not in PATH; install the package \(package ?? name)")
    }
  }
}
