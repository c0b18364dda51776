// SPDX-License-Identifier: Apache-2.0

import Foundation
import Glibc
import Synchronization
import TestSupport

/// A Unix socket server that sends a canned response to its first client.
///
/// Safe to use: each descriptor is closed once, by its owning thread, and pointers do not leave a
/// call.
enum ScriptedServer {
  /// Calls `body` with the socket's path; what the other end asked comes back, too.
  ///
  /// With `isPatient` the connection stays open until the other end closes it.
  static func saying<Value>(
    _ answer: String, isPatient: Bool = false, _ body: (String) throws -> Value
  ) throws -> (Value, request: String) {
    let path = "/tmp/weft-client-\(String(uniqueNumber(), radix: 36))"
    let listener = try listener(at: path)
    defer {
      close(listener)
      unsafe unlink(path)
    }
    let request = LockedText()
    let ended = DispatchSemaphore(value: 0)
    Thread.detachNewThread {
      let connection = accept(listener, nil, nil)
      request.set(receive(from: connection))
      let bytes = Array(answer.utf8)
      _ = unsafe send(connection, bytes, bytes.count, Int32(MSG_NOSIGNAL))
      if isPatient { _ = receive(from: connection) }
      close(connection)
      ended.signal()
    }
    let value = try body(path)
    ended.wait()
    return (value, request.text)
  }

  private static func receive(from connection: Int32) -> String {
    var buffer = [UInt8](repeating: 0, count: 4096)
    let count = unsafe recv(connection, &buffer, buffer.count, 0)
    return String(decoding: buffer.prefix(max(count, 0)), as: UTF8.self)
  }

  private static func listener(at path: String) throws -> Int32 {
    var address = sockaddr_un()
    address.sun_family = sa_family_t(AF_UNIX)
    unsafe withUnsafeMutableBytes(of: &address.sun_path) { unsafe $0.copyBytes(from: path.utf8) }
    let descriptor = socket(AF_UNIX, Int32(SOCK_STREAM.rawValue), 0)
    let result = unsafe withUnsafePointer(to: address) { pointer in
      unsafe pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { address in
        unsafe bind(descriptor, address, socklen_t(MemoryLayout<sockaddr_un>.size))
      }
    }
    guard result == 0, listen(descriptor, 4) == 0 else { throw POSIXError(.EADDRNOTAVAIL) }
    return descriptor
  }
}

private final class LockedText: Sendable {
  private let kept = Mutex("")

  var text: String { kept.withLock { $0 } }

  func set(_ text: String) { kept.withLock { $0 = text } }
}
