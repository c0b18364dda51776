// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import Posix

/// The file or pipe that a capture is written to.
///
/// Sound: system calls receive only strings and buffers that outlive the call.
struct CaptureOutput {
  private let path: String
  /// The output file descriptor, closed at process exit. Negative after a failure.
  private var descriptor: Int32
  /// The write error, if any. A closed pipe is not an error.
  private(set) var problem: String?

  /// Opens a file with mode 0600, or standard output for `-`.
  init(_ path: String) {
    self.path = path
    descriptor =
      unsafe path == "-" ? STDOUT_FILENO : open(path, O_WRONLY | O_CREAT | O_TRUNC, 0o600)
    if descriptor < 0 { fail() }
    var facts = stat()
    guard path != "-", unsafe fstat(descriptor, &facts) == 0, facts.st_mode & S_IFMT == S_IFREG
    else { return }
    // The file may already have existed. Ignore failure: some file systems have no modes.
    _ = fchmod(descriptor, 0o600)
  }

  /// False after a write error or once the pipe's reader has closed.
  var isOpen: Bool {
    var state = pollfd(fd: descriptor, events: 0, revents: 0)
    return unsafe descriptor >= 0 && poll(&state, 1, 0) <= 0
  }

  /// Writes all bytes, stopping at the first error.
  mutating func write(_ bytes: Data) {
    guard descriptor >= 0 else { return }
    do { try FileDescriptor.duplicating(descriptor).write(Array(bytes)) } catch { fail(error) }
  }

  private mutating func fail(_ error: Errno = Errno()) {
    descriptor = -1
    guard error.code != EPIPE else { return }
    problem = "\(path) cannot be written (\(error))"
  }
}

/// Blocks termination signals so that the capture file can be completed.
///
/// Sound: each signal set is a local value that outlives the call.
struct SignalBlocker {
  private static let signals: [Int32] = [SIGINT, SIGTERM, SIGHUP]

  /// Blocks the termination signals and SIGPIPE.
  init() {
    var held = sigset_t()
    for number in Self.signals + [SIGPIPE] { unsafe sigaddset(&held, number) }
    unsafe sigprocmask(SIG_BLOCK, &held, nil)
  }

  /// Consumes a pending signal, if any, and then unblocks so that a second one terminates the
  /// process.
  var hasCome: Bool {
    var (awaited, none): (sigset_t, timespec) = (sigset_t(), timespec())
    for number in Self.signals { unsafe sigaddset(&awaited, number) }
    guard unsafe sigtimedwait(&awaited, nil, &none) > 0 else { return false }
    unsafe sigprocmask(SIG_UNBLOCK, &awaited, nil)
    return true
  }
}
