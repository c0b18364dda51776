// SPDX-License-Identifier: Apache-2.0

import APICore
import CLinux
import FoundationEssentials
import Glibc
import Inet
import Posix
import Synchronization

/// System call wrappers for weft-kube.
///
/// Sound: strings and buffers are borrowed only for the call. The interface list is read before it
/// is freed, and an address is read only after its family is checked. Spawn arguments are freed
/// after the process starts.
enum SystemCalls {
  private static let isStopRequested: Atomic<Bool> = Atomic(false)
  private static let cleanupSeconds: Atomic<UInt32> = Atomic(0)

  /// Whether SIGTERM or SIGINT was received since `delayEndOnSignals`.
  static var isEnding: Bool { isStopRequested.load(ordering: .relaxed) }

  /// Exits immediately on SIGTERM and SIGINT, even as PID 1. There is no state to save.
  static func endOnSignals() {
    for number in [SIGTERM, SIGINT] { signal(number) { _exit(128 + $0) } }
    signal(SIGPIPE, SIG_IGN)
  }

  /// Makes SIGTERM and SIGINT set `isEnding` and allow some seconds for cleanup.
  static func delayEndOnSignals(bySeconds seconds: UInt32 = 5) {
    // Force the lazy initialisation, which is not safe in a signal handler.
    cleanupSeconds.store(seconds, ordering: .relaxed)
    isStopRequested.store(false, ordering: .relaxed)
    signal(SIGALRM) { _ in _exit(128 + SIGTERM) }
    for number in [SIGTERM, SIGINT] {
      signal(number) { _ in
        SystemCalls.isStopRequested.store(true, ordering: .relaxed)
        alarm(SystemCalls.cleanupSeconds.load(ordering: .relaxed))
      }
    }
  }

  /// Spawns a program from `PATH` and returns its PID. `channel` replaces its standard streams.
  static func start(
    _ words: [String], environment: [String] = [], channel: Int32? = nil
  ) throws(KubeError) -> pid_t {
    let arguments: [UnsafeMutablePointer<CChar>?] = unsafe words.map { unsafe strdup($0) } + [nil]
    defer { for index in words.indices { unsafe free(arguments[index]) } }
    let variables: [UnsafeMutablePointer<CChar>?] =
      unsafe environment.map { unsafe strdup($0) } + [nil]
    defer { for index in environment.indices { unsafe free(variables[index]) } }
    var actions = unsafe posix_spawn_file_actions_t()
    unsafe posix_spawn_file_actions_init(&actions)
    defer { unsafe posix_spawn_file_actions_destroy(&actions) }
    for stream in [STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO] {
      if let channel { unsafe posix_spawn_file_actions_adddup2(&actions, channel, stream) }
    }
    var process: pid_t = 0
    let code: Int32 = unsafe posix_spawnp(&process, words[0], &actions, nil, arguments, variables)
    guard code == 0 else {
      throw KubeError("\(words[0]) cannot be started: \(Errno(code))")
    }
    return process
  }

  /// Runs a program that reads all its input before it writes, and returns what it has printed.
  static func run(
    _ words: [String], input: Data
  ) throws(KubeError) -> (isSuccess: Bool, output: String) {
    var ends: [Int32] = [-1, -1]
    let kind = Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue)
    guard unsafe socketpair(AF_UNIX, kind, 0, &ends) == 0 else {
      throw KubeError("\(words[0]) cannot be started: \(Errno())")
    }
    defer { close(ends[0]) }
    let process: pid_t
    do {
      defer { close(ends[1]) }
      process = try start(words, channel: ends[1])
    }
    var rest: [UInt8] = Array(input)
    while !rest.isEmpty {
      let count: Int = unsafe send(ends[0], rest, rest.count, Int32(MSG_NOSIGNAL))
      guard count >= 0 || errno == EINTR else { break }
      rest.removeFirst(max(count, 0))
    }
    var output: [UInt8] = []
    var buffer = [UInt8](repeating: 0, count: 4096)
    while true {
      let count: Int = unsafe recv(ends[0], &buffer, 4096, 0)
      guard count > 0 || count < 0 && errno == EINTR else { break }
      output += buffer.prefix(max(count, 0))
    }
    var status: Int32 = 0
    let isSuccess: Bool = unsafe waitpid(process, &status, 0) == process && status == 0
    return (isSuccess, String(decoding: output, as: UTF8.self))
  }

  /// Sends a signal to a child and waits. Returns whether it exited with status 0.
  static func end(_ process: pid_t, signal: Int32 = SIGTERM) -> Bool {
    var status: Int32 = 0
    kill(process, signal)
    return unsafe waitpid(process, &status, 0) == process && status == 0
  }

  /// Returns a child's exit code as a shell gives it; nil while the child runs.
  static func exitCode(of process: pid_t) -> Int32? {
    var status: Int32 = 0
    guard unsafe waitpid(process, &status, WNOHANG) == process else { return nil }
    return status & 0x7F == 0 ? status >> 8 & 0xFF : 128 + status & 0x7F
  }

  /// Replaces this process with a program from `PATH`.
  static func execute(_ words: [String]) throws(KubeError) -> Never {
    unsafe execvp(words[0], words.map { unsafe strdup($0) } + [nil])
    throw KubeError("\(words[0]) cannot be started: \(Errno())")
  }

  /// Opens a lock file for the life of the process; nil on failure.
  static func openLock(_ path: String) -> Int32? {
    try? FileDescriptor.opening(path, O_RDWR | O_CREAT).leak()
  }

  /// Tries to `flock` a file. Returns false if another process holds a conflicting lock.
  static func lock(_ file: Int32, isShared: Bool = false) -> Bool {
    flock(file, (isShared ? LOCK_SH : LOCK_EX) | LOCK_NB) == 0 || errno != EWOULDBLOCK
  }

  static func unlock(_ file: Int32) { flock(file, LOCK_UN) }

  /// Returns free heap memory to the kernel.
  static func trimMemory() { clinux_trim_memory() }

  /// Recursively removes a file or directory if it exists.
  static func remove(_ path: String) throws(KubeError) {
    guard Files.exists(path) else { return }
    do { try FileManager.default.removeItem(atPath: path) } catch { throw failure("removed", path) }
    Log.info("removed \(path)")
  }

  /// Writes a line to standard error.
  static func logError(_ text: String) {
    let shown: String = TerminalSanitiser.lines(text) + "\n"
    _ = unsafe write(STDERR_FILENO, shown, shown.utf8.count)
  }

  static func sleep(_ time: Duration) { usleep(UInt32(clamping: Int(time / .microseconds(1)))) }

  static func read(_ path: String) throws(KubeError) -> Data {
    do { return Data(try Files.read(path, limit: .max)) } catch {
      throw failure("read", path, error)
    }
  }

  /// Replaces a file atomically, even across a crash.
  static func replace(_ path: String, with contents: Data, mode: UInt32) throws(KubeError) {
    do { try Files.replace(path, by: Array(contents), mode: mode) } catch {
      throw failure("written", path, error)
    }
  }

  /// Writes to a file that the kernel provides.
  static func overwrite(_ path: String, with text: String) throws(KubeError) {
    do { try FileDescriptor.opening(path, O_WRONLY | O_TRUNC).write(Array(text.utf8)) } catch {
      throw failure("written", path, error)
    }
  }

  static func hasInterface(_ name: String) -> Bool { unsafe if_nametoindex(name) != 0 }

  /// Returns the name of the non-loopback interface with this address, if any.
  static func interface(with address: UnderlayAddress) -> String? {
    var first: UnsafeMutablePointer<ifaddrs>?
    guard unsafe getifaddrs(&first) == 0 else { return nil }
    defer { unsafe freeifaddrs(first) }
    var next = unsafe first
    while let entry = unsafe next?.pointee {
      unsafe next = entry.ifa_next
      guard let own = unsafe entry.ifa_addr,
        unsafe own.pointee.sa_family == (address.isIPv6 ? AF_INET6 : AF_INET),
        unsafe entry.ifa_flags & UInt32(IFF_LOOPBACK) == 0
      else { continue }
      // The address offsets in `sockaddr_in6` and `sockaddr_in`.
      let bytes = unsafe UnsafeRawBufferPointer(
        start: UnsafeRawPointer(own) + (address.isIPv6 ? 8 : 4), count: address.bytes.count)
      guard unsafe Array(bytes) == address.bytes else { continue }
      // Strip an address label suffix, as in eth0:1.
      let label = unsafe String(cString: entry.ifa_name)
      return String(label.prefix { $0 != ":" })
    }
    return nil
  }

  private static func failure(_ verb: String, _ path: String, _ error: Errno = Errno()) -> KubeError
  {
    KubeError("\(path) cannot be \(verb): \(error); check the volumes of the pod")
  }
}
