// SPDX-License-Identifier: Apache-2.0

import Foundation
import Glibc
import HostNetwork
import Laboratory
import Synchronization

/// Somebody else's program, running in a room, with its input and output in our hands.
///
/// The thread that started it waits until it has ended, because the kernel kills the program when
/// that thread goes: it cannot outlive this process, however that ends. It sees a `/run` and a
/// `/sys/fs/bpf` of its own, so that nothing it writes there stays.
final class LabProcess: Sendable {
  /// What it is called in messages.
  let name: String
  private let process: ChildProcess
  private let toChild = Pipe()
  private let fromChild = Pipe()
  private let text = Mutex("")
  private let ended = DispatchSemaphore(value: 0)

  /// Starts a program with its arguments; it is looked for like a shell does.
  init(_ name: String, _ command: [String], in netns: LabNamespace) throws(ScenarioError) {
    self.name = name
    // Writing to a program that has ended must be an error, not our end.
    Glibc.signal(SIGPIPE, SIG_IGN)
    let ends: [FileHandle] = [toChild.fileHandleForReading, fromChild.fileHandleForWriting]
    defer { for end in ends { try? end.close() } }
    process = try Self.start(
      ["nsenter", "--net=\(netns.path)", "unshare", "--mount", "sh", "-c", Self.preparation, name]
        + command, descriptors: [ends[0], ends[1], ends[1]].map(\.fileDescriptor), holding: netns,
      signalling: ended)
    fromChild.fileHandleForReading.readabilityHandler = { [weak self] handle in
      let data = handle.availableData
      guard !data.isEmpty else { return handle.readabilityHandler = nil }
      self?.text.withLock { $0 += String(decoding: data, as: UTF8.self) }
    }
  }

  /// Has the program find what it needs, and end when its parent does.
  private static let preparation = """
    mount -t bpf bpf /sys/fs/bpf && mount -t tmpfs tmpfs /run && \
    exec setpriv --pdeathsig KILL stdbuf -oL "$@"
    """

  private static func start(
    _ command: [String], descriptors: [Int32], holding netns: LabNamespace,
    signalling ended: DispatchSemaphore
  ) throws(ScenarioError) -> ChildProcess {
    let outcome: Mutex<Result<ChildProcess, ScenarioError>> = Mutex(.failure(Interruption.error))
    let started = DispatchSemaphore(value: 0)
    Thread.detachNewThread {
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

  /// What it has said since the last call, once that ends with `mark`.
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

  /// Waits for so many seconds at least, or until it ends; `deed` is what it should have done.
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

  /// What it said last.
  var lastLines: String {
    text.withLock { $0 }.split(separator: "\n").suffix(3).joined(separator: "; ")
  }

  /// The number of its process, which is its own, as everything in front of it gives way to it.
  var identifier: Int32 { process.id }

  /// Whether it has not ended.
  var isRunning: Bool { process.isRunning }

  /// Writes a line to its input.
  func sendMessage(_ line: String) throws(ScenarioError) {
    do {
      try toChild.fileHandleForWriting.write(contentsOf: Data((line + "\n").utf8))
    } catch {
      throw ScenarioError(.unavailable, "\(name) takes no commands any more: \(error)")
    }
  }

  /// Takes it off the processor.
  func pause() { process.signal(SIGSTOP) }

  /// Puts it back.
  func resume() { process.signal(SIGCONT) }

  /// Ends it, and waits a while until it is gone, which it returns; once more does nothing.
  @discardableResult
  func end(by signal: Int32 = SIGKILL, seconds: Double = 10) -> Bool {
    process.signal(signal)
    guard ended.wait(timeout: .now() + seconds) == .success else { return false }
    ended.signal()
    return true
  }
}

/// Other people's programs, whose packages are called as they are.
enum ExternalTool {
  /// Throws unless it is in `PATH`.
  static func require(_ name: String) throws(ScenarioError) {
    let folders: [Substring] = (ProcessInfo.processInfo.environment["PATH"] ?? "")
      .split(separator: ":")
    guard folders.contains(where: { FileManager.default.isExecutableFile(atPath: "\($0)/\(name)") })
    else {
      throw ScenarioError(.unavailable, "\(name) is not in PATH; install the package \(name)")
    }
  }
}
