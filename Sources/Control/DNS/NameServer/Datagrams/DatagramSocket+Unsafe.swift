// SPDX-License-Identifier: Apache-2.0

internal import CLinux
// This module declares `sockaddr_in6` before Glibc does, so its members need this import.
internal import CNIOLinux
internal import Glibc
internal import Inet

/// A reference-counted UDP socket that any thread may send on.
///
/// Proof of safety: only `deinit` closes the descriptor. Buffers are passed to the kernel with
/// their true length and only for the duration of a call.
final class DatagramSocket: Sendable {
  enum Role: Sendable {
    /// Receives queries from clients.
    case clients
    /// Receives responses from upstream servers.
    case servers
  }

  /// `struct sock_filter` of linux/filter.h.
  private struct BPFInstruction {
    let code: UInt16
    var skipsIfTrue: UInt8 = 0
    var skipsIfFalse: UInt8 = 0
    let operand: UInt32
  }

  /// `struct sock_fprog`.
  @unsafe
  private struct BPFProgram {
    let count: UInt16
    let instructions: UnsafePointer<BPFInstruction>?
  }

  /// `SO_ATTACH_REUSEPORT_CBPF`.
  private static let attachChooser: Int32 = 51
  /// The receive buffer size for upstream responses, in bytes.
  private static let responseQueueLength: Int32 = 256 << 10

  let role: Role
  let port: UInt16
  let descriptor: Int32
  /// Whether this is an IPv6 socket that reaches IPv4 through mapped addresses.
  private let isDualStack: Bool

  private init(_ descriptor: Int32, _ role: Role, port: UInt16, isDualStack: Bool = false) {
    (self.descriptor, self.role, self.isDualStack) = (descriptor, role, isDualStack)
    self.port = port > 0 ? port : DatagramSocket.port(of: descriptor)
  }

  deinit { _ = close(descriptor) }

  /// Opens the main socket and, if possible, a second `SO_REUSEPORT` socket for heavy hitters
  /// (`steerHeavyHitters`). The host need not have the address yet.
  static func forClients(at address: SocketAddress) throws(SystemFailure) -> [DatagramSocket] {
    // Bind exclusively first, to detect another process on the port.
    let first = try open(at: address, for: .clients, isShared: false)
    guard first.set(SOL_SOCKET, SO_REUSEPORT, to: 1),
      let second = try? open(at: address, for: .clients, isShared: true)
    else { return [first] }
    first.steerHeavyHitters([])
    return [first, second]
  }

  /// Adopts the client sockets handed over by the old daemon, grouped by bound address.
  static func inherited(_ descriptors: [Int32]) -> [SocketAddress: [DatagramSocket]] {
    Dictionary(grouping: descriptors.map { DatagramSocket($0, .clients, port: 0) }) { socket in
      // `sin_addr` has the same offset as `sin6_flowinfo`.
      let bits = UInt32(bigEndian: name(of: socket.descriptor).sin6_flowinfo)
      return SocketAddress(IPv4Address(bits: bits), port: socket.port)
    }
  }

  /// Returns a duplicate descriptor that the caller must close, or nil on failure.
  func duplicate() -> Int32? {
    let other: Int32 = dup(descriptor)
    return other < 0 ? nil : other
  }

  /// Opens a dual-stack socket on an ephemeral port, falling back to IPv4.
  static func forServers() throws(SystemFailure) -> DatagramSocket {
    let kind = Int32(SOCK_DGRAM.rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue)
    let descriptor: Int32 = socket(AF_INET6, kind, 0)
    guard descriptor >= 0 else {
      return try open(
        at: SocketAddress(IPv4Address(bits: 0), port: 0), for: .servers, isShared: false)
    }
    var (name, length) = (sockaddr_in6(), responseQueueLength)
    name.sin6_family = sa_family_t(AF_INET6)
    var isOnly: Int32 = 0
    unsafe setsockopt(descriptor, Int32(IPPROTO_IPV6), IPV6_V6ONLY, &isOnly, 4)
    if unsafe setsockopt(descriptor, SOL_SOCKET, SO_RCVBUFFORCE, &length, 4) != 0 {
      unsafe setsockopt(descriptor, SOL_SOCKET, SO_RCVBUF, &length, 4)
    }
    guard unsafe withName(&name, { unsafe bind(descriptor, $0, $1) }) == 0 else {
      let failure = SystemFailure(call: "bind", number: errno)
      _ = close(descriptor)
      throw failure
    }
    return DatagramSocket(descriptor, .servers, port: 0, isDualStack: true)
  }

  private static func open(
    at address: SocketAddress, for role: Role, isShared: Bool
  ) throws(SystemFailure) -> DatagramSocket {
    var options = clinux_datagram_options(
      address: clinux_address(address.address), port: address.port, is_shared: isShared,
      is_joined: false,
      is_deaf: false, buffer_length: role == .clients ? 2 << 20 : .init(responseQueueLength))
    let descriptor = unsafe clinux_open_datagrams(&options)
    guard descriptor >= 0 else { throw SystemFailure(call: "bind", number: -descriptor) }
    // Prefer fragmenting a large response to dropping it.
    _ = clinux_set_fragmentation(descriptor, true)
    return DatagramSocket(descriptor, role, port: address.port)
  }

  /// Calls `body` with the address as a `sockaddr` pointer and its length.
  @unsafe
  private static func withName<Value>(
    _ name: inout sockaddr_in6, _ body: (UnsafeMutablePointer<sockaddr>, socklen_t) -> Value
  ) -> Value {
    unsafe withUnsafeMutablePointer(to: &name) { pointer in
      unsafe pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        unsafe body($0, socklen_t(MemoryLayout<sockaddr_in6>.size))
      }
    }
  }

  /// Returns the bound port, which has the same offset in both address families.
  private static func port(of descriptor: Int32) -> UInt16 {
    UInt16(bigEndian: name(of: descriptor).sin6_port)
  }

  private static func name(of descriptor: Int32) -> sockaddr_in6 {
    var name = sockaddr_in6()
    unsafe withName(&name) { pointer, length in
      var length = length
      _ = unsafe getsockname(descriptor, pointer, &length)
    }
    return name
  }

  private func set(_ level: Int32, _ option: Int32, to value: Int32) -> Bool {
    var value = value
    return unsafe setsockopt(descriptor, level, option, &value, 4) == 0
  }

  /// Steers these senders to the second `SO_REUSEPORT` socket and all others to the first. Failure
  /// is harmless, as both sockets are served.
  func steerHeavyHitters(_ senders: Set<IPv4Address>) {
    // Load the source address (SKF_NET_OFF + 12); return 1 on a match, otherwise 0.
    var code = [BPFInstruction(code: 0x20, operand: UInt32(bitPattern: -0x10_0000 + 12))]
    for sender in senders {
      code.append(BPFInstruction(code: 0x15, skipsIfFalse: 1, operand: sender.bits))
      code.append(BPFInstruction(code: 0x06, operand: 1))
    }
    code.append(BPFInstruction(code: 0x06, operand: 0))
    unsafe code.withUnsafeBufferPointer { buffer in
      let program = unsafe BPFProgram(count: UInt16(buffer.count), instructions: buffer.baseAddress)
      _ = unsafe withUnsafeBytes(of: program) {
        unsafe setsockopt(
          descriptor, SOL_SOCKET, Self.attachChooser, $0.baseAddress, socklen_t($0.count))
      }
    }
  }

  /// Sends a query upstream. Returns false on failure.
  func sendQuery(_ bytes: [UInt8], of server: UpstreamAddress) -> Bool {
    guard isDualStack else { return server.ipv4.map { send(bytes, to: $0) } ?? false }
    var name = server.name
    return unsafe Self.withName(&name) {
      unsafe sendto(descriptor, bytes, bytes.count, 0, $0, $1) >= 0
    }
  }

  /// Receives the next upstream response, if any. Sets TC if it did not fit in `space`.
  func answer(in space: inout [UInt8]) -> (bytes: [UInt8], server: UpstreamAddress)? {
    var name = sockaddr_in6()
    let count: Int = unsafe Self.withName(&name) { pointer, length in
      var length = length
      return unsafe space.withUnsafeMutableBytes {
        unsafe recvfrom(descriptor, $0.baseAddress, $0.count, Int32(MSG_TRUNC), pointer, &length)
      }
    }
    guard count >= 0 else { return nil }
    var bytes = Array(space.prefix(count))
    if count > space.count { bytes[2] |= 0x02 }
    if isDualStack { return (bytes, UpstreamAddress(name)) }
    // `sin_addr` has the same offset as `sin6_flowinfo`.
    let source = IPv4Address(bits: UInt32(bigEndian: name.sin6_flowinfo))
    return (bytes, UpstreamAddress(SocketAddress(source, port: UInt16(bigEndian: name.sin6_port))))
  }

  /// The number of datagrams dropped because the receive buffer was full.
  var droppedCount: UInt64 {
    var count: UInt32 = 0
    return unsafe clinux_dropped_datagrams(descriptor, &count) < 0 ? 0 : UInt64(count)
  }

  /// Drains ICMP errors from the socket's error queue.
  func forgetErrors() { _ = clinux_take_errors(descriptor) }

  /// Sends one datagram from the given source address. Returns false on failure.
  func send(
    _ bytes: [UInt8], to remote: SocketAddress, from local: IPv4Address? = nil
  ) -> Bool {
    var message = clinux_sent_datagrams()
    message.destination = clinux_address(remote.address)
    message.destination_port = remote.port
    message.source = clinux_address(local ?? IPv4Address(bits: 0))
    message.piece_count = 1
    return unsafe bytes.withUnsafeBytes { buffer in
      var piece = unsafe iovec(
        iov_base: UnsafeMutableRawPointer(mutating: buffer.baseAddress), iov_len: buffer.count)
      return unsafe send(&message, count: 1, pieces: &piece) == 0
    }
  }

  /// Sends a batch and returns the number of datagrams that failed.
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
        // The error belongs to an earlier datagram; retry this one.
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
