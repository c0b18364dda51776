// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import Posix

/// Runs an external program without passing on open descriptors, passwords or tokens.
///
/// Sound: the string copies and `posix_spawn` structures live until the call returns and are freed
/// once. Our own arguments are overwritten only within their lengths.
struct ChildProgram {
  /// POSIX_SPAWN_SETSID, which the Glibc module does not export.
  private static let ownSession: Int32 = 0x80

  let path: String

  /// Searches `folders`, then `PATH`, then the system directories.
  init?(_ name: String, preferring folders: [String] = []) {
    let usual = "\(LaunchOptions.variable("PATH") ?? ""):/usr/local/sbin:/usr/sbin:/usr/bin"
    let all = folders + usual.split(separator: ":").map(String.init).filter { $0.hasPrefix("/") }
    guard let directory = all.first(where: { unsafe access("\($0)/\(name)", X_OK) == 0 }) else {
      return nil
    }
    path = "\(directory)/\(name)"
  }

  init(path: String) { self.path = path }

  /// Erases an option's value from this process's argv, so that `ps` does not show it.
  static func hideOwnArgument(of option: String) {
    let words = CommandLine.arguments
    for index in words.indices.dropFirst() {
      let isJoined = words[index].hasPrefix("\(option)=")
      guard isJoined || words[index - 1] == option, let word = unsafe CommandLine.unsafeArgv[index]
      else { continue }
      let value = unsafe word + (isJoined ? option.utf8.count + 1 : 0)
      unsafe memset(value, 0, strlen(value))
    }
  }

  /// Runs the program to completion, capturing standard output and standard error together.
  ///
  /// The program must read all of `input` before it writes much output.
  func run(_ arguments: [String], input: [UInt8]? = nil) throws -> (isSuccess: Bool, output: String)
  {
    // Unlike a pipe, a socket can be written without the risk of SIGPIPE.
    var feed: [Int32] = [-1, -1]
    if input != nil, unsafe socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue), 0, &feed) != 0 {
      throw FileIO.failure("start", path)
    }
    var ends: [Int32] = [-1, -1]
    guard unsafe pipe(&ends) == 0 else { throw FileIO.failure("start", path) }
    let outlet = FileDescriptor(owning: ends[0])
    let id = try spawn(arguments, closing: ends[1], flags: 0, input: feed[0])
    if let input {
      close(feed[0])
      _ = unsafe send(feed[1], input, input.count, Int32(MSG_NOSIGNAL))
      close(feed[1])
    }
    let output: [UInt8]
    do { output = try FileIO.rest(of: outlet) } catch {
      throw FileIO.failure("read", "the output of \(path)", error)
    }
    var status: Int32 = -1
    unsafe waitpid(id, &status, 0)
    return (status == 0, String(decoding: output, as: UTF8.self))
  }

  /// Starts the program in a new session with its output in `log`. The previous log becomes
  /// `log.1`.
  func detach(_ arguments: [String], log: String) throws -> pid_t {
    unsafe rename(log, "\(log).1")
    let file = unsafe open(log, O_WRONLY | O_CREAT | O_APPEND, 0o600)
    guard file >= 0 else { throw FileIO.failure("write", log) }
    // Do not let the child's working directory keep a file system busy.
    _ = unsafe chdir("/")
    return try spawn(arguments, closing: file, flags: Self.ownSession)
  }

  private func spawn(
    _ arguments: [String], closing output: Int32, flags: Int32, input: Int32 = -1
  ) throws -> pid_t {
    defer { close(output) }
    // Flush so that our output appears before the child's.
    fflush(nil)
    for file in Files.entries(of: "/proc/self/fd").compactMap({ Int32($0) })
    where file > STDERR_FILENO {
      _ = fcntl(file, F_SETFD, FD_CLOEXEC)
    }
    var actions = unsafe posix_spawn_file_actions_t()
    unsafe posix_spawn_file_actions_init(&actions)
    defer { unsafe posix_spawn_file_actions_destroy(&actions) }
    unsafe posix_spawn_file_actions_adddup2(&actions, output, STDOUT_FILENO)
    unsafe posix_spawn_file_actions_adddup2(&actions, output, STDERR_FILENO)
    unsafe posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0)
    if input >= 0 { unsafe posix_spawn_file_actions_adddup2(&actions, input, STDIN_FILENO) }
    var attributes = posix_spawnattr_t()
    unsafe posix_spawnattr_init(&attributes)
    defer { unsafe posix_spawnattr_destroy(&attributes) }
    unsafe posix_spawnattr_setflags(&attributes, Int16(flags))

    let environment = ProcessInfo.processInfo.environment
      .filter {
        !["WEFT_PASSWORD", "WEAVE_PASSWORD", "WEFT_TOKEN", "NOTIFY_SOCKET"].contains($0.key)
      }
    let words = unsafe Self.copies(of: [path] + arguments)
    let variables = unsafe Self.copies(of: environment.map { "\($0.key)=\($0.value)" })
    let all = unsafe words + variables
    defer { for index in unsafe all.indices { unsafe free(all[index]) } }
    var id: pid_t = 0
    let code = unsafe posix_spawn(&id, path, &actions, &attributes, words, variables)
    guard code == 0 else { throw FileIO.failure("start", path, Errno(code)) }
    return id
  }

  private static func copies(of texts: [String]) -> [UnsafeMutablePointer<CChar>?] {
    unsafe texts.map { unsafe strdup($0) } + [nil]
  }
}
