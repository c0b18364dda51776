// SPDX-License-Identifier: Apache-2.0

internal import NIOCore

/// One datagram, or several that UDP GSO has joined. Without bytes, a keepalive.
struct FrameStreamRecord: Equatable {
  var bytes = ByteBuffer()
  /// The length of each datagram but the last; 0 for a single datagram.
  var segmentLength: UInt16 = 0

  /// Splits off the first datagrams: at least one, and enough to reach `length` bytes.
  mutating func takeDatagrams(length: Int) -> FrameStreamRecord {
    let step: Int = segmentLength == 0 ? max(bytes.readableBytes, 1) : Int(segmentLength)
    let taken: Int = min((max(length, 1) + step - 1) / step * step, bytes.readableBytes)
    return FrameStreamRecord(
      bytes: bytes.readSlice(length: taken) ?? ByteBuffer(),
      segmentLength: taken > step ? segmentLength : 0)
  }

  /// The record must be shorter than 64 KiB.
  func encode(into output: inout ByteBuffer) {
    output.writeInteger(UInt32(bytes.readableBytes) << 16 | UInt32(segmentLength))
    output.writeImmutableBuffer(bytes)
  }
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
