// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import CMnl
internal import Glibc

/// A netlink socket, bound to the network namespace in which it was opened.
///
/// The kernel processes requests synchronously during the send, so the receive timeout only guards
/// against lost replies. Messages with another sequence number or from userspace are ignored.
///
/// This value exclusively owns and closes the libmnl socket and never exposes the pointer, so it
/// may move between threads.
@safe
package struct NetlinkSocket: ~Copyable, @unchecked Sendable {
  /// The netlink protocol (`NETLINK_…`).
  package enum Family: Int32 {
    case route = 0
    case socketDiagnostics = 4
    case xfrm = 6
    case netfilter = 12
  }

  /// Dump datagrams are at most 32 KiB, but a single link's reply can be larger.
  private static let bufferLength = 64 * 1024
  private static let timeoutMilliseconds: UInt32 = 5000
  /// The number of attempts for a dump that is interrupted by concurrent changes.
  private static let attemptCount = 16

  private let socket: OpaquePointer
  private var buffer: [UInt8]
  private var sequence: UInt32

  /// Opens a socket in the calling thread's network namespace.
  package init(family: Family = .route) throws(HostNetworkError) {
    try self.init(family, groups: [], flags: 0, receiveBufferLength: 0)
  }

  /// Opens a non-blocking socket that listens to multicast groups.
  init(
    family: Family = .route, listeningTo groups: [UInt32], receiveBufferLength: Int
  ) throws(HostNetworkError) {
    try self.init(
      family, groups: groups, flags: Int32(SOCK_NONBLOCK.rawValue),
      receiveBufferLength: receiveBufferLength
    )
  }

  private init(
    _ family: Family, groups: [UInt32], flags: Int32, receiveBufferLength: Int
  ) throws(HostNetworkError) {
    // Do everything that can throw first, so that `self` is never partly initialised.
    let socket = try unsafe Self.open(family, flags: flags)
    do {
      try unsafe Self.configure(socket, groups: groups, receiveBufferLength: receiveBufferLength)
    } catch {
      _ = unsafe mnl_socket_close(socket)
      throw error
    }
    unsafe self.socket = unsafe socket
    buffer = [UInt8](repeating: 0, count: Self.bufferLength)
    sequence = 0
  }

  private static func open(_ family: Family, flags: Int32) throws(HostNetworkError) -> OpaquePointer
  {
    let flags = Int32(SOCK_CLOEXEC.rawValue) | flags
    guard let socket = unsafe mnl_socket_open2(family.rawValue, flags) else {
      throw .system(SystemError(call: "socket", errno: errno, subject: "netlink"))
    }
    return unsafe socket
  }

  private static func configure(
    _ socket: OpaquePointer, groups: [UInt32], receiveBufferLength: Int
  ) throws(HostNetworkError) {
    let number = unsafe mnl_socket_get_fd(socket)
    try shimCall("setsockopt", subject: "netlink") {
      clinux_netlink_prepare(number, timeoutMilliseconds, UInt32(receiveBufferLength))
    }
    // Groups above 32 have no bit in the bind address; those used here are all below.
    let mask = groups.reduce(UInt32(0)) { $0 | 1 << ($1 - 1) }
    _ = try systemCall("bind", subject: "netlink") {
      unsafe mnl_socket_bind(socket, mask, MNL_SOCKET_AUTOPID)
    }
  }

  deinit {
    _ = unsafe mnl_socket_close(socket)
  }

  /// The descriptor, for polling; valid while the socket lives.
  package var descriptor: Int32 { unsafe mnl_socket_get_fd(socket) }

  /// Sends a request and waits for the acknowledgement, passing earlier replies to `each`.
  ///
  /// `call` and `subject` describe the request in errors.
  package mutating func request(
    _ message: consuming NetlinkRequestBuilder, call: String, subject: String,
    each: (NetlinkReply) throws(HostNetworkError) -> Void = { _ in }
  ) throws(HostNetworkError) {
    _ = try exchange(message, flags: NLM_F_ACK, call: call, subject: subject, each: each)
  }

  /// Like `request`, but returns false if the kernel answers with an `expected` errno.
  @discardableResult
  mutating func request(
    _ message: NetlinkRequestBuilder, call: String, subject: String, tolerating expected: [Int32]
  ) throws(HostNetworkError) -> Bool {
    do {
      try request(message, call: call, subject: subject)
      return true
    } catch .system(let error) where expected.contains(error.errno) {
      return false
    }
  }

  /// Requests one object. Returns nil if the kernel answers with an `expected` errno.
  mutating func lookUp<Value>(
    _ message: NetlinkRequestBuilder, call: String, subject: String, tolerating expected: [Int32],
    parse: (NetlinkReply) throws(HostNetworkError) -> Value?
  ) throws(HostNetworkError) -> Value? {
    var found: Value?
    do {
      try request(message, call: call, subject: subject) {
        (reply) throws(HostNetworkError) in found = try parse(reply)
      }
    } catch .system(let error) where expected.contains(error.errno) {
      return nil
    }
    return found
  }

  /// Dumps a table, restarting if it changes meanwhile. Entries that `parse` maps to nil are
  /// omitted.
  package mutating func dump<Value>(
    _ message: NetlinkRequestBuilder, call: String,
    parse: (NetlinkReply) throws(HostNetworkError) -> Value?
  ) throws(HostNetworkError) -> [Value] {
    for _ in 0..<Self.attemptCount {
      var values: [Value] = []
      let isConsistent = try exchange(
        message, flags: NLM_F_ROOT | NLM_F_MATCH, call: call, subject: "the whole table"
      ) { (reply) throws(HostNetworkError) in
        if let value = try parse(reply) { values.append(value) }
      }
      if isConsistent { return values }
    }
    throw .tableKeepsChanging(call: call)
  }

  /// Like `dump`, but also accepts a table that keeps changing, once two passes in a row have the
  /// same keys. An interruption can skip or repeat entries, but hardly the same ones twice.
  package mutating func dump<Value>(
    _ message: NetlinkRequestBuilder, call: String,
    keyed parse: (NetlinkReply) throws(HostNetworkError) -> (key: Int?, value: Value?)?
  ) throws(HostNetworkError) -> [Value] {
    var former: [Int]?
    for _ in 0..<Self.attemptCount {
      var (keys, values): ([Int], [Value]) = ([], [])
      let isConsistent = try exchange(
        message, flags: NLM_F_ROOT | NLM_F_MATCH, call: call, subject: "the whole table"
      ) { (reply) throws(HostNetworkError) in
        guard let entry = try parse(reply) else { return }
        if let key = entry.key { keys.append(key) }
        if let value = entry.value { values.append(value) }
      }
      if isConsistent || keys == former { return values }
      former = keys
    }
    throw .tableKeepsChanging(call: call)
  }

  /// Sends several messages as one datagram; returns the first reply and discards the others.
  mutating func exchange(batch: [UInt8], call: String) throws(HostNetworkError) -> NetlinkReply {
    // The datagram must fit the send buffer. A user namespace may not exceed net.core.wmem_max.
    var length = Int32(clamping: max(batch.count, Self.bufferLength))
    if unsafe setsockopt(descriptor, SOL_SOCKET, SO_SNDBUFFORCE, &length, 4) != 0 {
      _ = unsafe setsockopt(descriptor, SOL_SOCKET, SO_SNDBUF, &length, 4)
    }
    try send(batch[...], call: call)
    var first: Datagram?
    var pending = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
    repeat {
      do {
        let datagram: Datagram? = try receive(call: call)
        first = first ?? datagram
      } catch {
        // Many errors overflow the receive buffer, which keeps the earliest.
        guard case .repliesLost = error else { throw error }
      }
    } while unsafe poll(&pending, 1, 0) > 0
    guard let first, let reply = try NetlinkReply.parse(first.bytes, call: call).first else {
      throw .noReply(call: call)
    }
    return reply
  }

  /// Receives notifications from all namespaces with a netns ID (NETLINK_LISTEN_ALL_NSID).
  borrowing func listenToAllNamespaces() throws(HostNetworkError) {
    let number = descriptor
    try shimCall("setsockopt", subject: "netlink") { clinux_netlink_listen_everywhere(number) }
  }

  /// One received datagram, which may hold several messages.
  struct Datagram {
    let bytes: [UInt8]
    /// The netns ID of the originating namespace, or nil for this one.
    let namespace: Int32?
  }

  /// Receives one datagram, or nil if there is none on a non-blocking socket.
  mutating func receive(call: String) throws(HostNetworkError) -> Datagram? {
    var datagram = clinux_netlink_datagram()
    let number = descriptor
    while true {
      let count = unsafe buffer.withUnsafeMutableBytes { target in
        unsafe clinux_netlink_receive(number, target.baseAddress, target.count, &datagram)
      }
      switch Int32(truncatingIfNeeded: count) {
      case -EINTR: continue
      case -EAGAIN: return nil
      case -ENOBUFS: throw .repliesLost(call: call)
      case ..<0:
        throw .system(
          SystemError(call: "recvmsg", errno: Int32(-count), subject: call))
      default: break
      }
      // Accept only messages from the kernel (port ID 0).
      guard datagram.sender == 0 else { continue }
      guard !datagram.truncated else {
        throw .malformedReply(call: call, reason: "longer than \(Self.bufferLength) bytes")
      }
      return Datagram(
        bytes: Array(buffer.prefix(count)),
        namespace: datagram.name_space >= 0 ? datagram.name_space : nil)
    }
  }

  /// Returns false if the kernel says that the table changed while it was dumped.
  private mutating func exchange(
    _ message: consuming NetlinkRequestBuilder, flags: Int32, call: String, subject: String,
    each: (NetlinkReply) throws(HostNetworkError) -> Void
  ) throws(HostNetworkError) -> Bool {
    guard !message.isOverflowing else { throw .messageTooLong(call: call) }
    sequence &+= 1
    message.prepare(flags: NLM_F_REQUEST | flags, sequence: sequence)
    try send(message.bytes, call: call)
    var isConsistent = true
    while true {
      guard let datagram = try receive(call: call) else { throw .noReply(call: call) }
      for reply in try NetlinkReply.parse(datagram.bytes, call: call)
      where reply.sequence == sequence {
        if reply.flags & UInt16(NLM_F_DUMP_INTR) != 0 { isConsistent = false }
        switch try NetlinkReplyKind(reply, call: call, subject: subject) {
        case .end: return isConsistent
        case .nothing: continue
        case .value: try each(reply)
        }
      }
    }
  }

  private borrowing func send(_ bytes: ArraySlice<UInt8>, call: String) throws(HostNetworkError) {
    let pointer = unsafe socket
    _ = try systemCall("sendto", subject: call) {
      unsafe bytes.withUnsafeBytes { source in
        unsafe Int32(
          truncatingIfNeeded: mnl_socket_sendto(pointer, source.baseAddress, source.count))
      }
    }
  }
}
