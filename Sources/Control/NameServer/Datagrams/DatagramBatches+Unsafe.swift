// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
internal import Inet

// What one call receives, and what one call sends.
//
// Proof of safety: each value owns its memory until it goes; indexes are below the counts that the
// memory was made for, and lengths at most those of its parts. Spans are bound to the value that
// has the memory.

/// Messages that came together.
@safe
struct ReceivedDatagrams: ~Copyable {
  /// Messages of one call, at most.
  static var countMax: Int { Int(CLINUX_RECEIVED_MAX) }
  /// Bytes of a message, at most: nobody was told that we take more than 1232.
  private static var lengthMax: Int { 1536 }

  private let memory: UnsafeMutableRawPointer
  private let heads: UnsafeMutablePointer<clinux_received_datagrams>
  private(set) var count = 0

  init() {
    unsafe memory = .allocate(
      byteCount: ReceivedDatagrams.countMax * ReceivedDatagrams.lengthMax, alignment: 64)
    unsafe memory.initializeMemory(
      as: UInt8.self, repeating: 0,
      count: ReceivedDatagrams.countMax * ReceivedDatagrams.lengthMax)
    unsafe heads = .allocate(capacity: ReceivedDatagrams.countMax)
    unsafe heads.initialize(
      repeating: clinux_received_datagrams(), count: ReceivedDatagrams.countMax)
  }

  deinit {
    unsafe memory.deallocate()
    unsafe heads.deallocate()
  }

  /// Takes what has come, in the place of what was there before.
  mutating func receive(from socket: DatagramSocket) {
    let result = unsafe clinux_receive_datagrams(
      socket.descriptor, memory, ReceivedDatagrams.lengthMax, heads,
      UInt32(ReceivedDatagrams.countMax))
    count = min(max(0, Int(result)), ReceivedDatagrams.countMax)
  }

  private func head(_ index: Int) -> clinux_received_datagrams {
    precondition(0..<count ~= index, "a message that came")
    return unsafe heads[index]
  }

  /// Who sent a message.
  func source(_ index: Int) -> SocketAddress {
    let head = head(index)
    return SocketAddress(IPv4Address(head.source), port: head.source_port)
  }

  /// The address that it was sent to.
  func local(_ index: Int) -> IPv4Address { IPv4Address(head(index).local) }

  /// Whether only its beginning is here.
  func isCut(_ index: Int) -> Bool { head(index).is_cut }

  /// The bytes of a message.
  @_lifetime(borrow self)
  func bytes(_ index: Int) -> Span<UInt8> {
    let length = min(Int(head(index).length), ReceivedDatagrams.lengthMax)
    let start = unsafe (memory + index * ReceivedDatagrams.lengthMax)
      .assumingMemoryBound(to: UInt8.self)
    let span = unsafe Span<UInt8>(_unsafeStart: start, count: length)
    return unsafe _overrideLifetime(span, borrowing: self)
  }
}

/// Messages that go out together.
@safe
struct OutgoingDatagrams: ~Copyable {
  private static var countMax: Int { ReceivedDatagrams.countMax }
  /// Bytes of a message, at most.
  private static var lengthMax: Int { 1280 }

  private let memory: UnsafeMutableRawPointer
  private let heads: UnsafeMutablePointer<clinux_sent_datagrams>
  private let pieces: UnsafeMutablePointer<iovec>
  private var count = 0

  init() {
    unsafe memory = .allocate(
      byteCount: OutgoingDatagrams.countMax * OutgoingDatagrams.lengthMax, alignment: 64)
    unsafe memory.initializeMemory(
      as: UInt8.self, repeating: 0,
      count: OutgoingDatagrams.countMax * OutgoingDatagrams.lengthMax)
    unsafe heads = .allocate(capacity: OutgoingDatagrams.countMax)
    unsafe heads.initialize(repeating: clinux_sent_datagrams(), count: OutgoingDatagrams.countMax)
    unsafe pieces = .allocate(capacity: OutgoingDatagrams.countMax)
    unsafe pieces.initialize(repeating: iovec(), count: OutgoingDatagrams.countMax)
  }

  deinit {
    unsafe memory.deallocate()
    unsafe heads.deallocate()
    unsafe pieces.deallocate()
  }

  private var next: UnsafeMutableRawPointer {
    precondition(count < OutgoingDatagrams.countMax, "as many answers as there were queries")
    return unsafe memory + count * OutgoingDatagrams.lengthMax
  }

  /// Where the next message is to be written.
  @_lifetime(&self)
  mutating func space() -> MutableSpan<UInt8> {
    let start = unsafe next.assumingMemoryBound(to: UInt8.self)
    let span = unsafe MutableSpan<UInt8>(
      _unsafeStart: start, count: OutgoingDatagrams.lengthMax)
    return unsafe _overrideLifetime(span, mutating: &self)
  }

  /// Adds the message that was written there.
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

  /// Sends all and starts anew; gives the number of those that could not be sent.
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
  /// From what a socket of IPv4 reports.
  fileprivate init(_ address: clinux_address) {
    self.init(bits: UInt32(truncatingIfNeeded: address.low))
  }
}
