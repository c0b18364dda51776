// SPDX-License-Identifier: Apache-2.0

import Foundation
import Laboratory
import Synchronization

/// A background child process, killed on deinitialisation.
///
/// Output goes to files rather than pipes, so it needs no draining and orphaned descendants cannot
/// block the test.
final class RunningProcess {
  private static let count = Atomic<Int>(0)

  private let process: ChildProcess
  private var ending: Int32?
  private let outputFile: URL
  private let errorFile: URL
  private let keepsErrorFile: Bool
  let line: String

  /// Starts a command, searching `PATH` for the executable.
  init(_ words: [String], environment: [String: String] = [:]) throws {
    line = words.joined(separator: " ")
    let number = Self.count.add(1, ordering: .relaxed).newValue
    let directory = try Leftovers.scratch()
    outputFile = directory.appendingPathComponent("\(number).output")
    let log = try FailureReport.logFile(of: words, number: number)
    keepsErrorFile = log != nil
    errorFile = log ?? directory.appendingPathComponent("\(number).errors")
    let files = try [outputFile, errorFile].map { file in
      let flags = O_WRONLY | O_CREAT | O_TRUNC | O_APPEND | O_CLOEXEC
      let descriptor = unsafe open(file.path, flags, 0o644)
      guard descriptor >= 0 else { throw TestbedError("open \(file.path): errno \(errno)") }
      return descriptor
    }
    defer { for file in files { close(file) } }
    process = try ChildProcess(
      words, environment: Self.environment.merging(environment) { $1 },
      descriptors: [nil] + files)
    Leftovers.add(process: process.id)
  }

  deinit {
    stop(with: SIGKILL)
    try? FileManager.default.removeItem(at: outputFile)
    if !keepsErrorFile { try? FileManager.default.removeItem(at: errorFile) }
  }

  private static let environment: [String: String] = {
    var environment = ProcessInfo.processInfo.environment
    environment["PATH", default: ""] += ":/usr/sbin:/usr/bin:/sbin:/bin"
    environment["LC_ALL"] = "C"
    environment["SWIFT_BACKTRACE"] = "enable=no"
    environment["WEFT_SOCKET"] = nil
    return environment
  }()

  var id: pid_t { process.id }
  var isRunning: Bool { exitCode() == nil }
  /// The standard output so far.
  var output: String { Self.text(outputFile) }
  /// The standard error output so far.
  var errors: String { Self.text(errorFile) }

  private static func text(_ file: URL) -> String {
    String(decoding: (try? Data(contentsOf: file)) ?? Data(), as: UTF8.self)
  }

  /// Returns the link targets in `/proc/PID/fd`.
  func descriptors() throws -> [String] {
    let directory = "/proc/\(id)/fd"
    return try FileManager.default.contentsOfDirectory(atPath: directory).compactMap {
      try? FileManager.default.destinationOfSymbolicLink(atPath: "\(directory)/\($0)")
    }
  }

  /// Counts the process's AF_XDP sockets: those absent from the other `/proc/PID/net` tables.
  func sockets() throws -> Int {
    let inodes = try descriptors().filter { $0.hasPrefix("socket:[") }
    let others = try ["unix", "netlink", "packet", "tcp", "udp", "raw"].flatMap { kind in
      try String(contentsOfFile: "/proc/\(id)/net/\(kind)", encoding: .utf8).split(separator: "\n")
    }
    return inodes.filter { inode in
      let number = inode.dropFirst("socket:[".count).dropLast()
      return !others.contains { $0.split(separator: " ").contains(number) }
    }.count
  }

  /// Returns the exit code (128 plus the signal if killed), or nil if still running after `limit`.
  func wait(_ limit: Duration) -> Int32? {
    let end = ContinuousClock.now + limit
    while true {
      if let code = exitCode() { return code }
      guard ContinuousClock.now < end else { return nil }
      Thread.sleep(forTimeInterval: 0.002)
    }
  }

  private func exitCode() -> Int32? {
    if ending == nil, let code = process.exitCode() {
      ending = code
      Leftovers.forget(process: process.id)
    }
    return ending
  }

  /// Signals the process if it is running. SIGKILL goes to its whole process group.
  func send(_ number: Int32) {
    guard isRunning else { return }
    kill(number == SIGKILL ? -process.id : process.id, number)
  }

  /// Sends a signal, escalates to SIGKILL after `limit`, and returns the exit code.
  @discardableResult
  func stop(with number: Int32 = SIGTERM, within limit: Duration = .seconds(30)) -> Int32 {
    send(number)
    if let status = wait(limit) { return status }
    send(SIGKILL)
    return wait(.seconds(30)) ?? -1
  }

  /// Waits until standard output or standard error contains `text`.
  func expect(_ text: String, within limit: Duration = .seconds(10)) throws {
    try eventually("'\(line)' says '\(text)'", within: limit) {
      if output.contains(text) || errors.contains(text) { return true }
      guard isRunning else {
        throw TestbedError("'\(line)' ended without saying '\(text)': \(output)\(errors)")
      }
      return false
    }
  }
}

extension Duration {
  var seconds: Double {
    Double(components.seconds) + Double(components.attoseconds) * 1e-18
  }
}

/// A failed command, timeout or setup error in the testbed.
struct TestbedError: Error, CustomStringConvertible {
  let description: String

  init(_ description: String) { self.description = description }
}

/// The factor applied to time limits to tolerate a loaded machine.
private let timeout = 6

/// Polls until `isTrue` holds. Throws after `limit` multiplied by `timeout`.
func eventually(
  _ what: String, within limit: Duration = .seconds(5), _ isTrue: () throws -> Bool
) throws {
  let end = ContinuousClock.now + limit * timeout
  while try !isTrue() {
    guard ContinuousClock.now < end else {
      throw TestbedError("not within \(limit * timeout): \(what)")
    }
    Thread.sleep(forTimeInterval: 0.02)
  }
}
