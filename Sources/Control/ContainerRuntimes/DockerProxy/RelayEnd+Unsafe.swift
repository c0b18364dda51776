// SPDX-License-Identifier: Apache-2.0

import CLinux
import Glibc
import Posix

/// A non-blocking socket or pipe end. Forked children share it, so each process closes it itself.
///
/// Sound: system calls receive only strings and arrays that outlive the call, with their own
/// lengths.
struct RelayEnd: Equatable {
  /// The file descriptor.
  let number: Int32

  /// Wraps a C shim result, which is a descriptor or a negated `errno`.
  private static func made(_ result: Int32) throws(Errno) -> RelayEnd {
    guard result >= 0 else { throw Errno(-result) }
    return RelayEnd(number: result)
  }

  static func listening(at path: String) throws(Errno) -> RelayEnd {
    try made(unsafe crelay_listen(path))
  }

  static func pipe(capacity: Int) throws(Errno) -> (outlet: RelayEnd, inlet: RelayEnd) {
    var ends: [Int32] = [-1, -1]
    _ = try made(unsafe crelay_pipe(&ends, Int32(capacity)))
    return (RelayEnd(number: ends[0]), RelayEnd(number: ends[1]))
  }

  func accept() throws(Errno) -> RelayEnd { try Self.made(crelay_accept(number)) }

  /// Connects to `path` with the credentials of this socket's peer.
  func connectAsPeer(to path: String) throws(Errno) -> RelayEnd {
    try Self.made(unsafe crelay_connect_as(number, path))
  }

  /// Appends at most `limit` bytes. Returns the count, 0 at EOF, or nil if the call would block.
  func read(into bytes: inout [UInt8], limit: Int) throws(Errno) -> Int? {
    var result: Int = 0
    bytes += unsafe [UInt8](unsafeUninitializedCapacity: limit) { buffer, count in
      count = unsafe Glibc.read(number, buffer.baseAddress, limit)
      result = count < 0 ? -Int(errno) : count
      count = max(count, 0)
    }
    return try Self.count(result)
  }

  /// Returns the number of bytes sent, or nil if the call would block.
  func write(_ bytes: [UInt8]) throws(Errno) -> Int? {
    let count: Int = unsafe send(number, bytes, bytes.count, Int32(MSG_NOSIGNAL))
    return try Self.count(count < 0 ? -Int(errno) : count)
  }

  /// Calls splice(2); one side must be a pipe. The result is the same as for `read`.
  func splice(to sink: RelayEnd, limit: Int) throws(Errno) -> Int? {
    try Self.count(crelay_splice(number, sink.number, limit))
  }

  private static func count(_ result: Int) throws(Errno) -> Int? {
    if result == -Int(EAGAIN) || result == -Int(EINTR) { return nil }
    guard result >= 0 else { throw Errno(Int32(-result)) }
    return result
  }

  func endWriting() { shutdown(number, Int32(SHUT_WR)) }

  func endReading() { shutdown(number, Int32(SHUT_RD)) }

  func close() { Glibc.close(number) }

  /// Calls poll(2). A timeout of -1 waits indefinitely.
  static func wait(for pollEntries: inout [pollfd], milliseconds: Int32 = -1) {
    _ = unsafe poll(&pollEntries, nfds_t(pollEntries.count), milliseconds)
  }
}

/// Forks and reaps child processes.
enum ChildProcesses {
  /// Runs `body` in a forked child and returns its PID, or nil on failure. The caller must be
  /// single-threaded.
  static func start(_ body: () -> Void) -> Int32? {
    let child: Int32 = crelay_fork()
    guard child == 0 else { return child > 0 ? child : nil }
    body()
    _exit(0)
  }

  /// Mounts the file `source` at `target` in a process's mount namespace, replacing an older mount.
  static func replaceMount(
    at target: String, of process: Int32, by source: String, isReadOnly: Bool
  ) throws(Errno) {
    let namespace: String = "/proc/\(process)/ns/mnt"
    let result: Int32 = unsafe crelay_replace_mount(source, namespace, target, isReadOnly ? 1 : 0)
    if result < 0 { throw Errno(-result) }
  }

  /// Reaps one exited child without blocking and returns its PID.
  static func collect() -> Int32? {
    let child: Int32 = waitpid(-1, nil, WNOHANG)
    return child > 0 ? child : nil
  }
}
