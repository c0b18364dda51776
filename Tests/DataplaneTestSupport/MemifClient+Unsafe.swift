// SPDX-License-Identifier: Apache-2.0

import CLinux
import Glibc
import Tables

/// A memif client, independent of the driver's code, that can violate the protocol.
///
/// Its single region holds the TX rings, the RX rings, then one buffer per descriptor.
///
/// Safe to use: offsets are checked against the memory, which is mapped while this object lives.
package final class MemifClient: @unchecked Sendable {
  /// A message of the handshake.
  package typealias Message = (bytes: [UInt8], descriptor: CInt?)

  /// The number of client TX and RX rings.
  package let queueCounts: (sending: Int, receiving: Int)
  package let ringSize: Int
  package let bufferLength: Int
  /// One eventfd per ring.
  package let events: [CInt]
  private let memory: MappedMemory
  /// The next descriptor to read or write, per ring.
  private var cursors: [UInt16]
  private var connection: CInt = -1

  /// Allocates the region. RX rings have no buffers until the first `receive`.
  package init(
    sending: Int = 1, receiving: Int = 1, order: Int = 8, bufferLength: Int = 2048
  ) throws {
    let count = sending + receiving
    queueCounts = (sending, receiving)
    ringSize = 1 << order
    self.bufferLength = bufferLength
    memory = try MappedMemory(
      length: count * (128 + ringSize * (16 + bufferLength)), name: "client")
    events = (0..<count).map { _ in clinux_event() }
    cursors = Array(repeating: 0, count: count)
    for ring in 0..<count { write(Self.number(0x3E3_1F20, 4), at: offset(ofRing: ring)) }
  }

  deinit {
    leave()
    for event in events { close(event) }
  }

  // MARK: Memory

  package var length: Int { memory.length }

  /// Encodes `value` as `count` little-endian bytes.
  package static func number(_ value: Int, _ count: Int) -> [UInt8] {
    (0..<count).map { UInt8(truncatingIfNeeded: value >> (8 * $0)) }
  }

  /// Overwrites bytes in the shared region.
  package func write(_ bytes: [UInt8], at offset: Int) {
    precondition(offset + bytes.count <= memory.length, "bytes of the region")
    unsafe (memory.base + offset).copyMemory(from: bytes, byteCount: bytes.count)
  }

  private func read(_ count: Int, at offset: Int) -> Int {
    memory.copy(from: offset, count: count).reversed().reduce(0) { $0 << 8 | Int($1) }
  }

  /// Truncates the region's file; the client must not access the region afterwards.
  package func shrink() { _ = ftruncate(memory.fileDescriptor, 0) }

  package func offset(ofRing ring: Int) -> Int { ring * (128 + 16 * ringSize) }

  package func offset(ofDescriptor cursor: UInt16, ring: Int) -> Int {
    offset(ofRing: ring) + 128 + 16 * (Int(cursor) % ringSize)
  }

  private func offset(ofBuffer cursor: UInt16, ring: Int) -> Int {
    offset(ofRing: events.count) + (ring * ringSize + Int(cursor) % ringSize) * bufferLength
  }

  package func setHead(_ head: UInt16, ring: Int) {
    unsafe cmemif_store_16(memory.base + offset(ofRing: ring) + 6, head)
  }

  private func word(_ place: Int, ring: Int) -> UInt16 {
    unsafe cmemif_load_16(memory.base + offset(ofRing: ring) + place)
  }

  // MARK: Frames

  /// Enqueues a raw descriptor without validation.
  package func send(region: Int = 0, length: Int, offset: Int, flags: Int = 0, ring: Int = 0) {
    describe(cursors[ring], ring, [flags, region, length, offset])
    cursors[ring] &+= 1
    setHead(cursors[ring], ring: ring)
  }

  private func describe(_ cursor: UInt16, _ ring: Int, _ fields: [Int]) {
    write(
      zip(fields, [2, 2, 4, 4]).flatMap(Self.number), at: offset(ofDescriptor: cursor, ring: ring))
  }

  /// Sends a frame, with an interrupt if the server asks for one; false if the ring is too full.
  @discardableResult
  package func send(_ frame: [UInt8], ring: Int = 0) -> Bool {
    let starts = Array(stride(from: 0, to: max(frame.count, 1), by: bufferLength))
    guard Int(cursors[ring] &- word(64, ring: ring)) + starts.count <= ringSize else {
      return false
    }
    for start in starts {
      let piece = Array(frame.dropFirst(start).prefix(bufferLength))
      let buffer = offset(ofBuffer: cursors[ring], ring: ring)
      write(piece, at: buffer)
      describe(cursors[ring], ring, [start == starts.last ? 0 : 1, 0, piece.count, buffer])
      cursors[ring] &+= 1
    }
    setHead(cursors[ring], ring: ring)
    if isAskedForInterrupts(ring: ring) { clinux_event_signal(events[ring]) }
    return true
  }

  /// Whether the server has enabled interrupts on a ring.
  package func isAskedForInterrupts(ring: Int = 0) -> Bool { word(4, ring: ring) & 1 == 0 }

  /// Returns the frames on an RX ring and refills the ring.
  @discardableResult
  package func receive(queue: Int = 0) -> [[UInt8]] {
    let ring = queueCounts.sending + queue
    var (frames, frame): ([[UInt8]], [UInt8]) = ([], [])
    let tail = word(64, ring: ring)
    while cursors[ring] != tail {
      let place = offset(ofDescriptor: cursors[ring], ring: ring)
      frame += memory.copy(from: read(4, at: place + 8), count: read(4, at: place + 4))
      if read(2, at: place) & 1 == 0 { (frames, frame) = (frames + [frame], []) }
      cursors[ring] &+= 1
    }
    var head = word(6, ring: ring)
    while Int(head &- tail) < ringSize {
      describe(head, ring, [0, 0, bufferLength, offset(ofBuffer: head, ring: ring)])
      head &+= 1
    }
    setHead(head, ring: ring)
    return frames
  }

  // MARK: The socket

  /// The messages of a valid handshake.
  package var handshake: [Message] {
    func message(_ fields: [UInt8], _ descriptor: CInt? = nil) -> Message {
      (fields + repeatElement(0, count: 128 - fields.count), descriptor)
    }
    let rings = events.indices.map { ring in
      let isOwn = ring < queueCounts.sending
      let fields = [5, isOwn ? 1 : 0, isOwn ? ring : ring - queueCounts.sending, 0]
      let place = Self.number(offset(ofRing: ring), 4) + [UInt8(ringSize.trailingZeroBitCount)]
      return message(fields.flatMap { Self.number($0, 2) } + place, events[ring])
    }
    let first = [3, 0, 0, 2] + [UInt8](repeating: 0, count: 29) + Array("test\u{1B}".utf8)
    return [message(first), message([4, 0, 0, 0] + Self.number(length, 8), memory.fileDescriptor)]
      + rings + [message([6, 0])]
  }

  /// A listening socket with an abstract name that the kernel chooses.
  package static func listen() -> CInt {
    let listener = socket(AF_UNIX, CInt(SOCK_SEQPACKET.rawValue | SOCK_CLOEXEC.rawValue), 0)
    var family = sockaddr()
    family.sa_family = sa_family_t(AF_UNIX)
    precondition(unsafe bind(listener, &family, 2) == 0 && Glibc.listen(listener, 4) == 0)
    return listener
  }

  /// Connects and sends `messages` (default: `handshake`); returns the rejection reason, if any.
  package func connect(to listener: CInt, saying messages: [Message]? = nil) -> String? {
    var (name, length) = (sockaddr(), socklen_t(MemoryLayout<sockaddr>.size))
    connection = socket(AF_UNIX, CInt(SOCK_SEQPACKET.rawValue | SOCK_CLOEXEC.rawValue), 0)
    precondition(unsafe getsockname(listener, &name, &length) == 0)
    precondition(unsafe Glibc.connect(connection, &name, length) == 0)
    if let refusal = handle() { return refusal }
    return say(messages ?? handshake)
  }

  /// Sends messages over the open connection; returns the rejection reason, if any.
  package func say(_ messages: [Message]) -> String? {
    for (bytes, descriptor) in messages {
      _ = unsafe cmemif_send(connection, bytes, bytes.count, descriptor ?? -1)
      if let refusal = handle() { return refusal }
    }
    return nil
  }

  /// Waits for a message; returns the reason if it is a DISCONNECT.
  package func handle() -> String? {
    var bytes = [UInt8](repeating: 0, count: 128)
    var waiting = pollfd(fd: connection, events: Int16(POLLIN), revents: 0)
    guard unsafe poll(&waiting, 1, 60_000) == 1, unsafe recv(connection, &bytes, 128, 0) == 128
    else { return "no message" }
    return bytes[0] == 8 ? String(decoding: bytes[6...].prefix { $0 != 0 }, as: UTF8.self) : nil
  }

  /// Closes the connection without a DISCONNECT, like a killed client.
  package func leave() {
    if connection >= 0 { close(connection) }
    connection = -1
  }

  /// Whether a descriptor can be read without waiting.
  package static func isSignalled(_ descriptor: CInt) -> Bool {
    var waiting = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
    return unsafe poll(&waiting, 1, 0) == 1
  }
}
