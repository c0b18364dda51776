// SPDX-License-Identifier: Apache-2.0

import Glibc
import Posix

/// A client connection to a Unix stream socket.
///
/// Sound: no pointer outlives the call it is passed to.
package struct UnixConnection: ~Copyable {
  private let file: FileDescriptor
  private var descriptor: Int32 { file.rawValue }

  /// Connects, waiting until `deadline` if the listen backlog is full.
  package init(
    to path: String, until deadline: ContinuousClock.Instant
  ) throws(HTTPExchange.Failure) {
    var address = sockaddr_un()
    address.sun_family = sa_family_t(AF_UNIX)
    let room = MemoryLayout.size(ofValue: address.sun_path)
    guard path.utf8.count < room else { throw .system(ENAMETOOLONG) }
    unsafe withUnsafeMutableBytes(of: &address.sun_path) { unsafe $0.copyBytes(from: path.utf8) }
    let descriptor = socket(
      AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
    guard descriptor >= 0 else { throw .system(errno) }
    let file = FileDescriptor(owning: descriptor)
    if let failure = Self.connect(descriptor, to: address, until: deadline) { throw failure }
    self.file = file
  }

  /// Returns nil on success.
  private static func connect(
    _ descriptor: Int32, to address: sockaddr_un, until deadline: ContinuousClock.Instant
  ) -> HTTPExchange.Failure? {
    while true {
      let milliseconds = Self.milliseconds(until: deadline)
      guard milliseconds > 0 else { return .timedOut }
      var limit = timeval(
        tv_sec: Int(milliseconds / 1000), tv_usec: Int(milliseconds % 1000) * 1000)
      let size = socklen_t(MemoryLayout<timeval>.size)
      guard unsafe setsockopt(descriptor, SOL_SOCKET, SO_SNDTIMEO, &limit, size) == 0 else {
        return .system(errno)
      }
      let result = unsafe withUnsafePointer(to: address) { pointer in
        unsafe pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { address in
          unsafe Glibc.connect(descriptor, address, socklen_t(MemoryLayout<sockaddr_un>.size))
        }
      }
      if result == 0 { return nil }
      switch errno {
      case EINTR: continue
      case EAGAIN: return .timedOut
      default: return .system(errno)
      }
    }
  }

  /// Waits until the socket is readable or, if `isSending`, writable.
  func wait(
    isSending: Bool, until deadline: ContinuousClock.Instant
  ) throws(HTTPExchange.Failure) -> (canSend: Bool, canReceive: Bool) {
    let events = Int16(isSending ? POLLIN | POLLOUT : POLLIN)
    while true {
      let milliseconds = Self.milliseconds(until: deadline)
      guard milliseconds > 0 else { throw .timedOut }
      var state = pollfd(fd: descriptor, events: events, revents: 0)
      let count = unsafe poll(&state, 1, milliseconds)
      guard count >= 0 || errno == EINTR else { throw .system(errno) }
      let canSend = state.revents & Int16(POLLOUT) != 0
      let canReceive = state.revents & ~Int16(POLLOUT) != 0
      if canSend || canReceive { return (canSend, canReceive) }
    }
  }

  /// Sends without blocking and returns the byte count. If the peer has closed, reports all bytes
  /// as sent so that the caller reads the early response.
  func send(_ bytes: ArraySlice<UInt8>) throws(HTTPExchange.Failure) -> Int {
    let count = unsafe bytes.withUnsafeBytes { buffer in
      unsafe Glibc.send(
        descriptor, buffer.baseAddress, buffer.count,
        Int32(MSG_NOSIGNAL | MSG_DONTWAIT))
    }
    guard count < 0 else { return count }
    switch errno {
    case EAGAIN, EINTR: return 0
    case EPIPE, ECONNRESET: return bytes.count
    default: throw .system(errno)
    }
  }

  /// Receives without blocking. Returns an empty array at EOF and nil if no data is available.
  func receive() throws(HTTPExchange.Failure) -> [UInt8]? {
    var error: Int32 = 0
    let bytes = unsafe [UInt8](unsafeUninitializedCapacity: 64 * 1024) { buffer, count in
      let received = unsafe recv(
        descriptor, buffer.baseAddress, buffer.count, Int32(MSG_DONTWAIT))
      error = received < 0 ? errno : 0
      count = max(received, 0)
    }
    switch error {
    case 0: return bytes
    case EAGAIN, EINTR: return nil
    case ECONNRESET: throw .closedEarly
    default: throw .system(error)
    }
  }

  /// The timeout for one system call, capped at an hour. Rounded up, so 0 means the deadline has
  /// passed.
  private static func milliseconds(until deadline: ContinuousClock.Instant) -> Int32 {
    let rest = ContinuousClock.now.duration(to: deadline)
    guard rest > .zero else { return 0 }
    return Int32(min(rest, .seconds(3600)) / .milliseconds(1)) + 1
  }
}
