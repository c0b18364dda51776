// SPDX-License-Identifier: Apache-2.0

import CLinux
import Glibc

/// A socket or an end of a pipe that does not block; whoever has it closes it.
///
/// Sound: the kernel's calls get texts and arrays that live for the call, with their own lengths.
struct Descriptor: Equatable {
  /// What the kernel has refused.
  struct Failure: Error, CustomStringConvertible {
    /// An `errno`.
    let code: Int32

    var description: String { unsafe String(cString: strerror(code)) }
  }

  let number: Int32

  /// Takes what a function of the shim has given.
  private static func made(_ result: Int32) throws(Failure) -> Descriptor {
    guard result >= 0 else { throw Failure(code: -result) }
    return Descriptor(number: result)
  }

  static func listening(at path: String) throws(Failure) -> Descriptor {
    try made(unsafe crelay_listen(path))
  }

  /// Takes the lock of a file, which is made if need be, until the descriptor is closed.
  static func locking(_ path: String, isWaiting: Bool) throws(Failure) -> Descriptor {
    let number: Int32 = unsafe open(path, O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0o600)
    let file: Descriptor = try made(number < 0 ? -errno : number)
    guard flock(number, isWaiting ? LOCK_EX : LOCK_EX | LOCK_NB) == 0 else {
      let failure = Failure(code: errno)
      file.close()
      throw failure
    }
    return file
  }

  static func pipe(capacity: Int) throws(Failure) -> (outlet: Descriptor, inlet: Descriptor) {
    var ends: [Int32] = [-1, -1]
    _ = try made(unsafe crelay_pipe(&ends, Int32(capacity)))
    return (Descriptor(number: ends[0]), Descriptor(number: ends[1]))
  }

  func accept() throws(Failure) -> Descriptor { try Self.made(crelay_accept(number)) }

  /// Connects with a socket if whoever is at the other end of this one could.
  func connectAsPeer(to path: String) throws(Failure) -> Descriptor {
    try Self.made(unsafe crelay_connect_as(number, path))
  }

  /// Appends at most `limit` bytes; gives their number, 0 at the end, or nil if none are there yet.
  func read(into bytes: inout [UInt8], limit: Int) throws(Failure) -> Int? {
    var result: Int = 0
    bytes += unsafe [UInt8](unsafeUninitializedCapacity: limit) { buffer, count in
      count = unsafe Glibc.read(number, buffer.baseAddress, limit)
      result = count < 0 ? -Int(errno) : count
      count = max(count, 0)
    }
    return try Self.count(result)
  }

  /// Gives how many of the bytes a socket took; nil if it has no room yet.
  func write(_ bytes: [UInt8]) throws(Failure) -> Int? {
    let count: Int = unsafe send(number, bytes, bytes.count, Int32(MSG_NOSIGNAL))
    return try Self.count(count < 0 ? -Int(errno) : count)
  }

  /// As `read`, into a pipe or out of one.
  func splice(to sink: Descriptor, limit: Int) throws(Failure) -> Int? {
    try Self.count(crelay_splice(number, sink.number, limit))
  }

  private static func count(_ result: Int) throws(Failure) -> Int? {
    if result == -Int(EAGAIN) || result == -Int(EINTR) { return nil }
    guard result >= 0 else { throw Failure(code: Int32(-result)) }
    return result
  }

  func endWriting() { shutdown(number, Int32(SHUT_WR)) }

  func endReading() { shutdown(number, Int32(SHUT_RD)) }

  func close() { Glibc.close(number) }

  /// As poll(2), with -1 for no limit of time.
  static func wait(for wishes: inout [pollfd], milliseconds: Int32 = -1) {
    _ = unsafe poll(&wishes, nfds_t(wishes.count), milliseconds)
  }
}

/// The processes that this one has made.
enum ChildProcesses {
  /// Runs `body` in a copy of this process, which has one thread; nil if none can be made.
  static func start(_ body: () -> Void) -> Int32? {
    let child: Int32 = crelay_fork()
    guard child == 0 else { return child > 0 ? child : nil }
    body()
    _exit(0)
  }

  /// One that has ended; nil if there is none.
  static func collect() -> Int32? {
    let child: Int32 = waitpid(-1, nil, WNOHANG)
    return child > 0 ? child : nil
  }
}
