// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc

/// The file or pipe that a capture is written to.
///
/// Sound: the kernel gets texts and buffers that live for the call.
struct CaptureOutput {
  private let path: String
  /// Negative once nothing more can be written; it is closed with the program.
  private var descriptor: Int32
  /// Why not all was written; nil also if a pipe's reader has had enough.
  private(set) var problem: String?

  /// Whether standard output is a terminal.
  static var isTerminal: Bool { isatty(STDOUT_FILENO) == 1 }

  /// Opens a file that only its owner may read, or with `-` standard output.
  init(_ path: String) {
    self.path = path
    descriptor =
      unsafe path == "-" ? STDOUT_FILENO : open(path, O_WRONLY | O_CREAT | O_TRUNC, 0o600)
    if descriptor < 0 { fail() }
    var facts = stat()
    guard path != "-", unsafe fstat(descriptor, &facts) == 0, facts.st_mode & S_IFMT == S_IFREG
    else { return }
    // It may have been there. Some file systems have no modes.
    _ = fchmod(descriptor, 0o600)
  }

  /// Whether somebody takes more.
  var isOpen: Bool {
    var state = pollfd(fd: descriptor, events: 0, revents: 0)
    return unsafe descriptor >= 0 && poll(&state, 1, 0) <= 0
  }

  /// Writes all bytes, or as many as are taken.
  mutating func write(_ bytes: Data) {
    var done: Int = 0
    while done < bytes.count, descriptor >= 0 {
      let count: Int = unsafe bytes.withUnsafeBytes { buffer in
        unsafe Glibc.write(descriptor, buffer.baseAddress?.advanced(by: done), buffer.count - done)
      }
      if count < 0, errno != EINTR { fail() }
      done += max(count, 0)
    }
  }

  private mutating func fail() {
    descriptor = -1
    guard errno != EPIPE else { return }
    problem = unsafe "\(path) cannot be written (\(String(cString: strerror(errno))))"
  }
}

/// Holds back the signals that would end the program, so that it can finish its file.
///
/// Sound: each set of signals is a local value that lives for the call.
struct SignalBlocker {
  private static let signals: [Int32] = [SIGINT, SIGTERM, SIGHUP]

  /// From now on, and SIGPIPE as well.
  init() {
    var held = sigset_t()
    for number in Self.signals + [SIGPIPE] { unsafe sigaddset(&held, number) }
    unsafe sigprocmask(SIG_BLOCK, &held, nil)
  }

  /// Whether one has come; a second one then ends the program.
  var hasCome: Bool {
    var (awaited, none): (sigset_t, timespec) = (sigset_t(), timespec())
    for number in Self.signals { unsafe sigaddset(&awaited, number) }
    guard unsafe sigtimedwait(&awaited, nil, &none) > 0 else { return false }
    unsafe sigprocmask(SIG_UNBLOCK, &awaited, nil)
    return true
  }
}
