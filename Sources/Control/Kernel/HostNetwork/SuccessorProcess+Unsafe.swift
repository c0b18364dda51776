// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import FoundationEssentials
internal import Glibc
internal import Posix

/// A weftd that the running one starts as its replacement. It inherits the environment, the log and
/// the service's sandbox.
///
/// systemd waits only for its own children, so a short-lived weftd in between orphans the new one.
/// Both have a socket as standard input, to which they write the new PID and any error.
///
/// Sound: the string copies and `posix_spawn` structures live until the call returns and are freed
/// once. Buffers are passed with their lengths.
package struct SuccessorProcess: Sendable {
  /// The values of `weftd --successor`.
  package enum Stage: String, Sendable { case detach, serve }

  private struct Failure: Error, CustomStringConvertible {
    let description: String
  }

  private static let startSecondsMax: Int = 60

  package let id: Int32
  /// Blocks until the process has ended or is overdue, and returns the reason. Call it once.
  package let waitForFailure: @Sendable () -> (reason: String, isRunning: Bool)

  /// Why this process must not exit in favour of another; nil if it may.
  package static func obstacle(isRolling: Bool) -> String? {
    let environment: [String: String] = ProcessInfo.processInfo.environment
    if isRolling || getpid() == 1 { return "weftd is the main process of a container" }
    // The first variable is new in systemd 248.
    let isService: Bool =
      environment["SYSTEMD_EXEC_PID"].map { $0 == "\(getpid())" }
      ?? (environment["INVOCATION_ID"] != nil && getppid() == 1)
    return isService && environment["NOTIFY_SOCKET"] == nil ? "the unit lacks Type=notify" : nil
  }

  /// `machine` has the cores that this process started with.
  package static func start(path: String, machine: SystemInfo) throws -> SuccessorProcess {
    // The new daemon inherits this thread's affinity, and needs the workers' cores too.
    let narrowed: [Int] = try SystemInfo().cores
    machine.restrict(to: machine.cores)
    defer { machine.restrict(to: narrowed) }
    var ends: [Int32] = [-1, -1]
    let type = Int32(SOCK_SEQPACKET.rawValue | SOCK_CLOEXEC.rawValue)
    try Errno.check { unsafe socketpair(AF_UNIX, type, 0, &ends) }
    let near = FileDescriptor(owning: ends[0])
    let far = FileDescriptor(owning: ends[1])
    let between: pid_t = try spawn(.detach, path: path, replacing: getpid(), input: far.rawValue)
    _ = consume far
    let first: String? = receive(from: near.rawValue)
    if first == nil { kill(between, SIGKILL) }
    _ = try? Errno.check { waitpid(between, nil, 0) }
    guard let id: pid_t = first.flatMap({ pid_t($0) }), id > 0 else {
      throw Failure(description: reason(for: first))
    }
    let socket: Int32 = near.leak()
    return SuccessorProcess(id: id) {
      defer { close(socket) }
      let message: String? = receive(from: socket)
      return (reason(for: message), message == nil)
    }
  }

  /// The work of the process in between, which also drops the old daemon's descriptors.
  package static func detach(path: String, replacing old: Int32) throws {
    for file in Files.entries(of: "/proc/self/fd").compactMap({ Int32($0) }) where file > 2 {
      _ = fcntl(file, F_SETFD, FD_CLOEXEC)
    }
    report("\(try spawn(.serve, path: path, replacing: old, input: STDIN_FILENO))")
  }

  /// Sends a message to the old daemon, if that still runs.
  package static func report(_ text: String) {
    _ = unsafe send(STDIN_FILENO, text, min(text.utf8.count, 8192), Int32(MSG_NOSIGNAL))
  }

  private static func reason(for message: String?) -> String {
    guard let message else { return "it was not ready within \(startSecondsMax) s" }
    return message.isEmpty ? "it exited; see the log" : message
  }

  /// Returns an empty string at the end of the stream, and nil after the timeout.
  private static func receive(from socket: Int32) -> String? {
    var event = pollfd(fd: socket, events: Int16(POLLIN), revents: 0)
    let ready: Int32? = try? Errno.check { unsafe poll(&event, 1, Int32(startSecondsMax * 1000)) }
    guard ready == 1 else { return nil }
    var bytes = [UInt8](repeating: 0, count: 8192)
    let count: Int = unsafe recv(socket, &bytes, bytes.count, 0)
    return String(decoding: bytes.prefix(max(count, 0)), as: UTF8.self)
  }

  private static func spawn(
    _ stage: Stage, path: String, replacing old: pid_t, input: Int32
  ) throws(Failure) -> pid_t {
    // By its real path, so that the process is named weftd.
    var program: String = Files.linkTarget(of: "/proc/self/exe") ?? ""
    if program.hasSuffix(" (deleted)") { program.removeLast(" (deleted)".count) }
    var actions = unsafe posix_spawn_file_actions_t()
    unsafe posix_spawn_file_actions_init(&actions)
    defer { unsafe posix_spawn_file_actions_destroy(&actions) }
    unsafe posix_spawn_file_actions_adddup2(&actions, input, STDIN_FILENO)
    var attributes = posix_spawnattr_t()
    unsafe posix_spawnattr_init(&attributes)
    defer { unsafe posix_spawnattr_destroy(&attributes) }
    // Dispatch's threads block all signals.
    var blocked = sigset_t()
    unsafe sigemptyset(&blocked)
    unsafe sigaddset(&blocked, SIGHUP)
    unsafe posix_spawnattr_setsigmask(&attributes, &blocked)
    unsafe posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETSIGMASK))
    let words: [String] = [
      program, "--config", path, "--replace", "\(old)", "--successor", stage.rawValue,
    ]
    let copies: [UnsafeMutablePointer<CChar>?] = unsafe words.map { unsafe strdup($0) } + [nil]
    defer { for index in words.indices { unsafe free(copies[index]) } }
    var id: pid_t = 0
    let code: Int32 = unsafe posix_spawn(&id, program, &actions, &attributes, copies, environ)
    guard code == 0 else { throw Failure(description: "cannot run \(program): \(Errno(code))") }
    return id
  }
}
