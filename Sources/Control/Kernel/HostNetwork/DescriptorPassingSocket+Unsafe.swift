// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
internal import Posix

/// A Unix socket that carries text messages and file descriptors between two root processes.
///
/// Proof of safety: buffers are borrowed for the duration of a call with their true lengths, and
/// the descriptor buffer has the capacity that the C shim requires.
package final class DescriptorPassingSocket: Sendable {
  /// A received message. The receiver must close the descriptors.
  package struct Message: Sendable {
    package let text: String
    package let descriptors: [Int32]
  }

  /// The maximum text length in bytes.
  private static let lengthMax: Int = 1 << 17

  private let descriptor: FileDescriptor

  private init(owning number: Int32) { descriptor = FileDescriptor(owning: number) }

  /// Listens at a path, replacing any existing socket file.
  package static func listen(at path: String) throws(HostNetworkError) -> DescriptorPassingSocket {
    DescriptorPassingSocket(
      owning: try shimCall("bind", subject: path) { unsafe chandover_listen(path) })
  }

  /// Returns nil unless a root process is listening at the path.
  package static func connect(to path: String) -> DescriptorPassingSocket? {
    guard let number = try? shimCall("connect", subject: path, { unsafe chandover_connect(path) })
    else { return nil }
    let socket = DescriptorPassingSocket(owning: number)
    return socket.peer == nil ? nil : socket
  }

  /// Returns the PID of the root process listening on a stream socket, if visible in this PID
  /// namespace.
  package static func listener(at path: String) -> Int32? {
    let process: Int32 = unsafe chandover_listener(path)
    return process > 0 ? process : nil
  }

  /// The peer's PID: 0 if it is not visible in this PID namespace, and nil if the peer is not root.
  package var peer: Int32? {
    let process: Int32 = chandover_peer(descriptor.rawValue)
    return process < 0 ? nil : process
  }

  /// Blocks until a root process connects. Returns nil after `shutDown()`.
  package func accept() -> DescriptorPassingSocket? {
    while true {
      let number: Int32 = chandover_accept(descriptor.rawValue)
      if number == -EINVAL { return nil }
      guard number >= 0 else {
        // Retry after transient errors, such as running out of descriptors.
        usleep(100_000)
        continue
      }
      let socket = DescriptorPassingSocket(owning: number)
      if socket.peer != nil { return socket }
    }
  }

  /// Shuts down both directions and wakes blocked callers.
  package func shutDown() { shutdown(descriptor.rawValue, Int32(SHUT_RDWR)) }

  /// Sends a message. Returns false if the peer has disconnected.
  @discardableResult
  package func send(_ text: String, descriptors: [Int32] = []) -> Bool {
    let number: Int32 = descriptor.rawValue
    let result: Int32? = try? shimCall("sendmsg", subject: "a handover") {
      unsafe chandover_send(number, text, descriptors, descriptors.count)
    }
    return result != nil
  }

  /// Waits for a message. Returns nil on disconnect or timeout.
  package func receive(seconds: Int32) -> Message? {
    var bytes: [UInt8] = Array(repeating: 0, count: Self.lengthMax)
    var descriptors: [Int32] = Array(repeating: -1, count: Int(CHANDOVER_DESCRIPTOR_COUNT))
    var count: Int = 0
    let number: Int32 = descriptor.rawValue
    let length: Int32? = try? shimCall("recvmsg", subject: "a handover") {
      unsafe chandover_receive(number, seconds, &bytes, Self.lengthMax, &descriptors, &count)
    }
    guard let length, length > 0 else { return nil }
    return Message(
      text: String(decoding: bytes.prefix(Int(length)), as: UTF8.self),
      descriptors: Array(descriptors.prefix(count)))
  }
}
