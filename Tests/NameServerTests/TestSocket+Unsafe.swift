// SPDX-License-Identifier: Apache-2.0

import DNS
import Foundation
import Glibc
import Inet

struct TestFailure: Error, CustomStringConvertible {
  let description: String

  init(_ description: String) { self.description = description }

  static func errno(_ call: String) -> TestFailure {
    TestFailure("\(call) failed with errno \(Glibc.errno)")
  }
}

/// A blocking socket built on raw system calls, independent of the socket code under test.
final class TestSocket: Sendable {
  let descriptor: Int32

  init(_ transport: DNSTransport, timeout: Int = 60_000) throws {
    let kind = transport == .udp ? SOCK_DGRAM : SOCK_STREAM
    descriptor = socket(AF_INET, Int32(kind.rawValue | SOCK_CLOEXEC.rawValue), 0)
    guard descriptor >= 0 else { throw TestFailure.errno("socket") }
    try set(SO_REUSEADDR, 1 as Int32)
    try set(SO_RCVTIMEO, timeval(tv_sec: timeout / 1000, tv_usec: timeout % 1000 * 1000))
    try set(SO_SNDTIMEO, timeval(tv_sec: timeout / 1000, tv_usec: timeout % 1000 * 1000))
  }

  private init(descriptor: Int32) { self.descriptor = descriptor }

  deinit { _ = close(descriptor) }

  func set<Value: BitwiseCopyable>(_ option: Int32, _ value: Value) throws {
    var value = value
    let result = unsafe setsockopt(
      descriptor, SOL_SOCKET, option, &value, socklen_t(MemoryLayout<Value>.size))
    guard result == 0 else { throw TestFailure.errno("setsockopt") }
  }

  private static func withAddress(
    _ address: SocketAddress, _ body: (UnsafePointer<sockaddr>, socklen_t) -> Int32
  ) -> Int32 {
    var name = sockaddr_in()
    name.sin_family = sa_family_t(AF_INET)
    name.sin_port = address.port.bigEndian
    name.sin_addr = in_addr(s_addr: address.address.bits.bigEndian)
    return unsafe withUnsafePointer(to: &name) { pointer in
      unsafe pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        unsafe body($0, socklen_t(MemoryLayout<sockaddr_in>.size))
      }
    }
  }

  func bind(to address: SocketAddress) throws {
    let result = unsafe TestSocket.withAddress(address) { unsafe Glibc.bind(descriptor, $0, $1) }
    guard result == 0 else { throw TestFailure.errno("bind to \(address)") }
  }

  func connect(to address: SocketAddress) throws {
    let result = unsafe TestSocket.withAddress(address) {
      unsafe Glibc.connect(descriptor, $0, $1)
    }
    guard result == 0 else { throw TestFailure.errno("connect to \(address)") }
  }

  func listen() throws {
    guard Glibc.listen(descriptor, 16) == 0 else { throw TestFailure.errno("listen") }
  }

  func accept() throws -> TestSocket {
    let descriptor = Glibc.accept(descriptor, nil, nil)
    guard descriptor >= 0 else { throw TestFailure.errno("accept") }
    return TestSocket(descriptor: descriptor)
  }

  /// Returns the number of bytes sent, or -1 on error.
  @discardableResult
  func send(_ bytes: [UInt8]) -> Int {
    unsafe bytes.withUnsafeBytes { buffer in
      unsafe Glibc.send(descriptor, buffer.baseAddress, buffer.count, Int32(MSG_NOSIGNAL))
    }
  }

  /// Returns the received bytes: empty at EOF, nil on timeout or error.
  func receive() -> [UInt8]? {
    var bytes = [UInt8](repeating: 0, count: 65_536)
    let count = unsafe bytes.withUnsafeMutableBytes { buffer in
      unsafe recv(descriptor, buffer.baseAddress, buffer.count, 0)
    }
    return count < 0 ? nil : Array(bytes[..<count])
  }

  /// Receives one datagram and replies with the datagrams that `body` returns.
  func reply(_ body: ([UInt8]) -> [[UInt8]]) {
    var bytes = [UInt8](repeating: 0, count: 65_536)
    var name = sockaddr_storage()
    var length = socklen_t(MemoryLayout<sockaddr_storage>.size)
    unsafe withUnsafeMutablePointer(to: &name) { pointer in
      unsafe pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { remote in
        let count = unsafe bytes.withUnsafeMutableBytes { buffer in
          unsafe recvfrom(descriptor, buffer.baseAddress, buffer.count, 0, remote, &length)
        }
        guard count >= 0 else { return }
        for answer in body(Array(bytes[..<count])) {
          _ = unsafe answer.withUnsafeBytes { buffer in
            unsafe sendto(descriptor, buffer.baseAddress, buffer.count, 0, remote, length)
          }
        }
      }
    }
  }

  /// Whether the socket becomes readable within the timeout.
  func isReady(within milliseconds: Int32) -> Bool {
    var entry = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
    return unsafe poll(&entry, 1, milliseconds) > 0
  }
}
