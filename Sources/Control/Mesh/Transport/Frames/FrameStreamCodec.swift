// SPDX-License-Identifier: Apache-2.0

internal import NIOCore

/// One datagram, or several that UDP GSO has joined. Without bytes, a keepalive.
struct FrameStreamRecord: Equatable {
  var bytes = ByteBuffer()
  /// The length of each datagram but the last; 0 for a single datagram.
  var segmentLength: UInt16 = 0
}

/// Splits the bytes of a frame stream into records. Buffers at most one record and one read.
struct FrameStreamDecoder {
  /// The limit on bytes before the hello, where the accepting end has sent a session header.
  private static let skippedLengthMax: Int = 256

  /// The bytes that precede the first record; empty once received.
  private var hello: [UInt8]
  private var lengthBeforeHello: Int = 0
  private var input = ByteBuffer()

  /// Records begin after `hello`.
  init(after hello: [UInt8]) { self.hello = hello }

  var hasBegun: Bool { hello.isEmpty }

  /// Returns false if the hello is overdue.
  mutating func append(_ bytes: ByteBuffer) -> Bool {
    input.discardReadBytes()
    input.writeImmutableBuffer(bytes)
    while !hasBegun, let next = input.getBytes(at: input.readerIndex, length: hello.count) {
      guard lengthBeforeHello <= Self.skippedLengthMax else { return false }
      input.moveReaderIndex(forwardBy: next == hello ? hello.count : 1)
      lengthBeforeHello += 1
      if next == hello { hello = [] }
    }
    return true
  }

  mutating func next() -> FrameStreamRecord? {
    guard hasBegun, let header: UInt32 = input.getInteger(at: input.readerIndex),
      let bytes: ByteBuffer = input.getSlice(at: input.readerIndex + 4, length: Int(header >> 16))
    else { return nil }
    input.moveReaderIndex(forwardBy: 4 + bytes.readableBytes)
    return FrameStreamRecord(bytes: bytes, segmentLength: UInt16(truncatingIfNeeded: header))
  }
}

/// The records that wait for the TCP socket. The wait is short, so that the containers' own
/// congestion control sees loss instead of a growing delay.
struct FrameStreamQueue {
  /// A retransmission delays ACKs, and containers then send a burst that must fit the queue.
  static let lengthMax: Int = 1 << 20
  static let delayMax: TimeAmount = .milliseconds(100)

  private var output = ByteBuffer()
  private var oldestQueuedAt: NIODeadline = .distantPast

  var length: Int { output.readableBytes }

  /// Returns false if the record is dropped.
  mutating func append(_ record: FrameStreamRecord, now: NIODeadline) -> Bool {
    if length == 0 { oldestQueuedAt = now }
    guard output.readableBytes < Self.lengthMax, now - oldestQueuedAt <= Self.delayMax,
      let length = UInt16(exactly: record.bytes.readableBytes)
    else { return false }
    output.writeInteger(UInt32(length) << 16 | UInt32(record.segmentLength))
    output.writeImmutableBuffer(record.bytes)
    return true
  }

  mutating func takeAll() -> ByteBuffer? {
    guard length > 0 else { return nil }
    defer { output = ByteBuffer() }
    return output
  }
}
