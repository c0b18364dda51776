// SPDX-License-Identifier: Apache-2.0

import Glibc

/// A connection with a unix socket.
///
/// Sound: the descriptor belongs to this value alone, which closes it in the end, and no pointer
/// outlives the call that it is made for.
struct UnixConnection: ~Copyable {
  private let descriptor: Int32

  /// Connects; waits while too many others do.
  init(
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
    if let failure = Self.connect(descriptor, to: address, until: deadline) {
      close(descriptor)
      throw failure
    }
    self.descriptor = descriptor
  }

  deinit { close(descriptor) }

  /// Nil if it is connected.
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

  /// Waits until the other end takes bytes or has said something.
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

  /// Sends what the other end takes now, and returns how many bytes that were; all of them if it
  /// takes none any more, as then its answer is there already.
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

  /// What the other end has said, nothing at its end; nil if there is nothing to be had yet.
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

  /// What the kernel means by an `errno`.
  static func description(ofError code: Int32) -> String {
    unsafe String(cString: strerror(code))
  }

  /// For one call of the kernel, an hour at most; rounded up, so that 0 says that the time is over.
  private static func milliseconds(until deadline: ContinuousClock.Instant) -> Int32 {
    let rest = ContinuousClock.now.duration(to: deadline)
    guard rest > .zero else { return 0 }
    return Int32(min(rest, .seconds(3600)) / .milliseconds(1)) + 1
  }
}
