// SPDX-License-Identifier: Apache-2.0

import CLinux
import Glibc
import Synchronization

// Proof of safety: every pointer is valid for the one call that receives it, the string copies are
// freed after `posix_spawnp` returns, and `read` is given the length of its buffer.

/// A child of the calling thread, in that thread's namespaces and in a new process group.
///
/// Foundation's `Process` is unsuitable: it hangs in a namespace whose loopback interface is down,
/// and its children inherit the blocked signals of dispatch threads.
package final class ChildProcess: Sendable {
  package let id: Int32
  /// Set when the child is reaped; after that `id` may belong to another process.
  private let status = Mutex<Int32?>(nil)

  /// Starts a program from PATH. The child gets `descriptors` as 0, 1, 2 and so on, with /dev/null
  /// for nil, and no others. Call `wait` or `exitCode` to reap the child.
  package init(
    _ command: [String], environment: [String: String]? = nil, descriptors: [Int32?]
  ) throws(LabError) {
    var actions = unsafe posix_spawn_file_actions_t()
    unsafe posix_spawn_file_actions_init(&actions)
    defer { unsafe posix_spawn_file_actions_destroy(&actions) }
    for (target, source) in descriptors.enumerated() {
      if let source {
        unsafe posix_spawn_file_actions_adddup2(&actions, source, Int32(target))
      } else {
        unsafe posix_spawn_file_actions_addopen(&actions, Int32(target), "/dev/null", O_RDWR, 0)
      }
    }
    unsafe clinux_spawn_close_from(&actions, Int32(descriptors.count))

    var (attributes, none, all) = (posix_spawnattr_t(), sigset_t(), sigset_t())
    unsafe posix_spawnattr_init(&attributes)
    defer { unsafe posix_spawnattr_destroy(&attributes) }
    unsafe sigfillset(&all)
    unsafe posix_spawnattr_setsigmask(&attributes, &none)
    unsafe posix_spawnattr_setsigdefault(&attributes, &all)
    let flags: Int32 = POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETPGROUP
    unsafe posix_spawnattr_setflags(&attributes, Int16(flags))

    let pairs: [String] = environment?.map { "\($0)=\($1)" } ?? []
    let arguments = unsafe (command.map { unsafe strdup($0) }) + [nil]
    let variables = unsafe (pairs.map { unsafe strdup($0) }) + [nil]
    defer { unsafe (arguments + variables).forEach { unsafe free($0) } }
    let program: String = command.first ?? ""
    var id: pid_t = 0
    let code: Int32 =
      if environment == nil {
        unsafe posix_spawnp(&id, program, &actions, &attributes, arguments, environ)
      } else {
        unsafe posix_spawnp(&id, program, &actions, &attributes, arguments, variables)
      }
    if code != 0 { throw LabError(description: "\(program) cannot be started: errno \(code)") }
    self.id = id
  }

  package var isRunning: Bool { exitCode() == nil }

  /// The exit code, or 128 plus the fatal signal; nil while the child runs.
  package func exitCode() -> Int32? {
    status.withLock { status in
      if status != nil { return status }
      var raw: Int32 = 0
      switch unsafe waitpid(id, &raw, WNOHANG) {
      case 0: break
      case id: status = raw & 0x7F == 0 ? (raw >> 8) & 0xFF : 128 + (raw & 0x7F)
      default: status = -1
      }
      return status
    }
  }

  /// Blocks until the child exits, and returns `exitCode()`.
  @discardableResult
  package func wait() -> Int32 {
    while true {
      if let code = exitCode() { return code }
      _ = waitid(P_PID, id_t(id), nil, WEXITED | WNOWAIT)
    }
  }

  /// Sends a signal, unless the child has been reaped.
  package func signal(_ number: Int32) {
    status.withLock { if $0 == nil { kill(id, number) } }
  }
}

/// Runs programs to completion in the namespaces of the calling thread.
package enum Command {
  /// Returns standard output and standard error, interleaved. Throws unless the exit code is 0.
  @discardableResult
  package static func run(_ command: [String]) throws(LabError) -> String {
    var ends: [Int32] = [-1, -1]
    guard unsafe pipe(&ends) == 0 else { throw LabError(description: "pipe: errno \(errno)") }
    defer { close(ends[0]) }
    let child: ChildProcess
    do {
      defer { close(ends[1]) }
      child = try ChildProcess(command, descriptors: [nil, ends[1], ends[1]])
    }
    var bytes: [UInt8] = []
    var buffer = [UInt8](repeating: 0, count: 4096)
    while true {
      let count: Int = unsafe read(ends[0], &buffer, buffer.count)
      if count < 0, errno == EINTR { continue }
      guard count > 0 else { break }
      bytes += buffer[..<count]
    }
    let (code, output) = (child.wait(), String(decoding: bytes, as: UTF8.self))
    if code == 0 { return output }
    throw LabError(
      description: "'\(command.joined(separator: " "))' exited with \(code): \(output)",
      exitCode: code, output: output)
  }

  /// Runs one command with a shell's quoting and redirection.
  @discardableResult
  package static func shell(_ line: String) throws(LabError) -> String {
    try run(["/bin/sh", "-c", "exec \(line)"])
  }
}
