// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc

/// A unix socket between two processes of root, for messages of text with descriptors.
///
/// Proof of safety: buffers are lent for the length of a call, with their true lengths, and that of
/// the descriptors has the room that the shim asks for.
package final class MessageSocket: Sendable {
  /// What was received; its receiver closes the descriptors.
  package struct Message: Sendable {
    package let text: String
    package let descriptors: [Int32]
  }

  /// Bytes of the longest text.
  private static let lengthMax: Int = 1 << 17

  private let descriptor: FileDescriptor

  private init(owning number: Int32) { descriptor = FileDescriptor(owning: number) }

  /// Listens at a path, in the place of what is there.
  package static func listen(at path: String) throws(HostNetworkError) -> MessageSocket {
    MessageSocket(owning: try shimCall("bind", subject: path) { unsafe chandover_listen(path) })
  }

  /// Nil if nobody listens there, or somebody who is not root.
  package static func connect(to path: String) -> MessageSocket? {
    guard let number = try? shimCall("connect", subject: path, { unsafe chandover_connect(path) })
    else { return nil }
    let socket = MessageSocket(owning: number)
    return socket.peer == nil ? nil : socket
  }

  /// The process of root that listens at a stream socket's path; nil if none that can be seen here.
  package static func listener(at path: String) -> Int32? {
    let process: Int32 = unsafe chandover_listener(path)
    return process > 0 ? process : nil
  }

  /// The process at the other end, 0 if it cannot be seen from here; nil if it is not root's.
  package var peer: Int32? {
    let process: Int32 = chandover_peer(descriptor.rawValue)
    return process < 0 ? nil : process
  }

  /// Waits for a process of root; nil after `shutDown()`.
  package func accept() -> MessageSocket? {
    while true {
      let number: Int32 = chandover_accept(descriptor.rawValue)
      if number == -EINVAL { return nil }
      guard number >= 0 else {
        // As without descriptors, which may come back.
        usleep(100_000)
        continue
      }
      let socket = MessageSocket(owning: number)
      if socket.peer != nil { return socket }
    }
  }

  /// Ends it for both ends, and wakes whoever waits at it.
  package func shutDown() { shutdown(descriptor.rawValue, Int32(SHUT_RDWR)) }

  /// Sends a message; false if the other end is gone.
  @discardableResult
  package func send(_ text: String, descriptors: [Int32] = []) -> Bool {
    let number: Int32 = descriptor.rawValue
    let result: Int32? = try? shimCall("sendmsg", subject: "a handover") {
      unsafe chandover_send(number, text, descriptors, descriptors.count)
    }
    return result != nil
  }

  /// Waits for a message; nil if the other end is gone, or silent for so long.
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
