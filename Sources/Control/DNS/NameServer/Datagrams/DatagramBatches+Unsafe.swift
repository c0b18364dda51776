// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
internal import Inet

// Buffers for batched UDP receive and send.
//
// Proof of safety: each value owns its memory until deinit. Indexes stay below the allocated
// counts, and lengths within the slot size. The lifetime of each span is tied to the owning value.

/// A batch of UDP datagrams received by one system call.
@safe
struct ReceivedDatagrams: ~Copyable {
  /// The maximum batch size.
  static var countMax: Int { Int(CLINUX_RECEIVED_MAX) }
  /// The buffer size per datagram, above our advertised EDNS size of 1232 bytes.
  private static var lengthMax: Int { 1536 }

  private let payloads: UnsafeMutableRawPointer
  private let heads: UnsafeMutablePointer<clinux_received_datagrams>
  private(set) var count = 0

  init() {
    unsafe payloads = .allocate(
      byteCount: ReceivedDatagrams.countMax * ReceivedDatagrams.lengthMax, alignment: 64)
    unsafe payloads.initializeMemory(
      as: UInt8.self, repeating: 0,
      count: ReceivedDatagrams.countMax * ReceivedDatagrams.lengthMax)
    unsafe heads = .allocate(capacity: ReceivedDatagrams.countMax)
    unsafe heads.initialize(
      repeating: clinux_received_datagrams(), count: ReceivedDatagrams.countMax)
  }

  deinit {
    unsafe payloads.deallocate()
    unsafe heads.deallocate()
  }

  /// Receives the next batch, replacing the previous one.
  mutating func receive(from socket: DatagramSocket) {
    let result = unsafe clinux_receive_datagrams(
      socket.descriptor, payloads, ReceivedDatagrams.lengthMax, heads,
      UInt32(ReceivedDatagrams.countMax))
    count = min(max(0, Int(result)), ReceivedDatagrams.countMax)
  }

  private func head(_ index: Int) -> clinux_received_datagrams {
    precondition(0..<count ~= index, "a message that came")
    return unsafe heads[index]
  }

  func source(_ index: Int) -> SocketAddress {
    let head = head(index)
    return SocketAddress(IPv4Address(head.source), port: head.source_port)
  }

  /// Returns a datagram's destination address.
  func local(_ index: Int) -> IPv4Address { IPv4Address(head(index).local) }

  /// Whether a datagram was truncated to fit the buffer.
  func isCut(_ index: Int) -> Bool { head(index).is_cut }

  @_lifetime(borrow self)
  func bytes(_ index: Int) -> Span<UInt8> {
    let length = min(Int(head(index).length), ReceivedDatagrams.lengthMax)
    let start = unsafe (payloads + index * ReceivedDatagrams.lengthMax)
      .assumingMemoryBound(to: UInt8.self)
    let span = unsafe Span<UInt8>(_unsafeStart: start, count: length)
    return unsafe _overrideLifetime(span, borrowing: self)
  }
}

/// A batch of UDP datagrams to send with one system call.
@safe
struct OutgoingDatagrams: ~Copyable {
  private static var countMax: Int { ReceivedDatagrams.countMax }
  /// The buffer size per datagram, in bytes.
  private static var lengthMax: Int { 1280 }

  private let payloads: UnsafeMutableRawPointer
  private let heads: UnsafeMutablePointer<clinux_sent_datagrams>
  private let pieces: UnsafeMutablePointer<iovec>
  private var count = 0

  init() {
    unsafe payloads = .allocate(
      byteCount: OutgoingDatagrams.countMax * OutgoingDatagrams.lengthMax, alignment: 64)
    unsafe payloads.initializeMemory(
      as: UInt8.self, repeating: 0,
      count: OutgoingDatagrams.countMax * OutgoingDatagrams.lengthMax)
    unsafe heads = .allocate(capacity: OutgoingDatagrams.countMax)
    unsafe heads.initialize(repeating: clinux_sent_datagrams(), count: OutgoingDatagrams.countMax)
    unsafe pieces = .allocate(capacity: OutgoingDatagrams.countMax)
    unsafe pieces.initialize(repeating: iovec(), count: OutgoingDatagrams.countMax)
  }

  deinit {
    unsafe payloads.deallocate()
    unsafe heads.deallocate()
    unsafe pieces.deallocate()
  }

  private var next: UnsafeMutableRawPointer {
    precondition(count < OutgoingDatagrams.countMax, "as many answers as there were queries")
    return unsafe payloads + count * OutgoingDatagrams.lengthMax
  }

  /// Returns the buffer for the next datagram.
  @_lifetime(&self)
  mutating func space() -> MutableSpan<UInt8> {
    let start = unsafe next.assumingMemoryBound(to: UInt8.self)
    let span = unsafe MutableSpan<UInt8>(
      _unsafeStart: start, count: OutgoingDatagrams.lengthMax)
    return unsafe _overrideLifetime(span, mutating: &self)
  }

  /// Commits the datagram written to `space()`.
  mutating func add(length: Int, to remote: SocketAddress, from local: IPv4Address) {
    unsafe pieces[count] = iovec(
      iov_base: next, iov_len: min(max(0, length), OutgoingDatagrams.lengthMax))
    var head = clinux_sent_datagrams()
    head.destination = clinux_address(remote.address)
    head.destination_port = remote.port
    head.source = clinux_address(local)
    head.first_piece = UInt32(count)
    head.piece_count = 1
    unsafe heads[count] = head
    count += 1
  }

  /// Sends and clears the batch. Returns the number of datagrams that failed.
  mutating func send(through socket: DatagramSocket) -> Int {
    defer { count = 0 }
    return count == 0 ? 0 : unsafe socket.send(heads, count: count, pieces: pieces)
  }
}

extension clinux_address {
  fileprivate static let mappedIPv4: UInt64 = 0xffff << 32

  init(_ address: IPv4Address) { self.init(high: 0, low: Self.mappedIPv4 | UInt64(address.bits)) }
}

extension IPv4Address {
  fileprivate init(_ address: clinux_address) {
    self.init(bits: UInt32(truncatingIfNeeded: address.low))
  }
}
