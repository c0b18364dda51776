// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
internal import Inet

/// A UDP socket, open for as long as somebody has it; any thread may send through it.
///
/// Proof of safety: the descriptor is valid until the last reference goes, and nobody else closes
/// it. What is handed to the kernel is lent for the length of a call, with its true length.
final class DatagramSocket: Sendable {
  /// Who sends to it.
  enum Role: Sendable {
    /// Clients, their queries.
    case clients
    /// Other servers, their answers.
    case servers
  }

  let role: Role
  /// The port it is bound to.
  let port: UInt16
  let descriptor: Int32

  /// Opens a socket at an address, which the host need not have yet; the kernel chooses port 0.
  init(at address: SocketAddress, for role: Role) throws(SystemFailure) {
    var options = clinux_datagram_options(
      address: address.address.bits, port: address.port, is_shared: false, is_joined: false,
      buffer_length: role == .clients ? 2 << 20 : 256 << 10)
    let descriptor = unsafe clinux_open_datagrams(&options)
    guard descriptor >= 0 else { throw SystemFailure(call: "bind", number: -descriptor) }
    // A long answer on a narrow way had better come in pieces than not at all.
    _ = clinux_set_fragmentation(descriptor, true)
    self.role = role
    self.descriptor = descriptor
    port = address.port > 0 ? address.port : DatagramSocket.port(of: descriptor)
  }

  deinit { _ = close(descriptor) }

  private static func port(of descriptor: Int32) -> UInt16 {
    var name = sockaddr_in()
    var length = socklen_t(MemoryLayout<sockaddr_in>.size)
    unsafe withUnsafeMutablePointer(to: &name) { pointer in
      _ = unsafe pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        unsafe getsockname(descriptor, $0, &length)
      }
    }
    return UInt16(bigEndian: name.sin_port)
  }

  /// Messages that the kernel had no room for.
  var droppedCount: UInt64 {
    var count: UInt32 = 0
    return unsafe clinux_dropped_datagrams(descriptor, &count) < 0 ? 0 : UInt64(count)
  }

  /// Forgets what routers and hosts said about earlier messages.
  func forgetErrors() { _ = clinux_take_errors(descriptor) }

  /// Sends one message, from the address that is given; false if that cannot be.
  func send(
    _ bytes: [UInt8], to remote: SocketAddress, from local: IPv4Address? = nil
  ) -> Bool {
    var message = clinux_sent_datagrams()
    message.destination = remote.address.bits
    message.destination_port = remote.port
    message.source = local?.bits ?? 0
    message.piece_count = 1
    return unsafe bytes.withUnsafeBytes { buffer in
      var piece = unsafe iovec(
        iov_base: UnsafeMutableRawPointer(mutating: buffer.baseAddress), iov_len: buffer.count)
      return unsafe send(&message, count: 1, pieces: &piece) == 0
    }
  }

  /// Sends messages and gives the number of those that could not be sent.
  @unsafe
  func send(
    _ messages: UnsafePointer<clinux_sent_datagrams>, count: Int, pieces: UnsafePointer<iovec>
  ) -> Int {
    var (next, lost) = (0, 0)
    var isSecondTry = false
    while next < count {
      let sent = unsafe clinux_send_datagrams(
        descriptor, messages + next, UInt32(count - next), pieces)
      if sent > 0 {
        next += Int(sent)
        isSecondTry = false
      } else if !isSecondTry, clinux_take_errors(descriptor) > 0 {
        // It was said of an earlier message, in the place of sending this one.
        isSecondTry = true
      } else {
        next += 1
        lost += 1
        isSecondTry = false
      }
    }
    return lost
  }
}
