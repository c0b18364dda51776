// SPDX-License-Identifier: Apache-2.0

public import Inet
public import Wire

/// A parsed sleeve record. Offsets are relative to the datagram's first record.
public struct SleeveRecord: Hashable, Sendable, BitwiseCopyable {
  /// The peer that originated the frame.
  public let source: PeerName
  /// The destination peer or, for a flood, the receiving neighbour.
  public let destination: PeerName
  public let frameOffset: Int
  /// The inner frame's length in bytes, which may be less than an Ethernet header.
  public let frameLength: Int

  @inlinable public var frame: Range<Int> {
    @inline(__always) get { frameOffset..<frameOffset &+ frameLength }
  }

  @inlinable
  @inline(__always)
  init(_ header: borrowing SleeveRecordHeader, at offset: Int) {
    source = header.source
    destination = header.destination
    frameOffset = offset &+ SleeveRecordHeader.length
    frameLength = header.frameLength
  }
}

/// Iterates over the records of a sleeve datagram.
///
/// Every returned record is in bounds. Check `isMalformed` afterwards to detect truncation.
public struct SleeveRecords: ~Escapable {
  @usableFromInline let bytes: Span<UInt8>
  @usableFromInline var offset = 0

  /// Whether a partial record remains. Valid once `next` has returned nil.
  @inlinable public var isMalformed: Bool {
    @inline(__always) get { offset != bytes.count }
  }

  /// `bytes` is the plaintext after the datagram's header.
  @inlinable
  @inline(__always)
  @_lifetime(copy bytes)
  public init(_ bytes: Span<UInt8>) {
    self.bytes = bytes
  }

  /// Returns nil at the end or at a truncated record.
  @inlinable
  @inline(__always)
  @_lifetime(self: copy self)
  public mutating func next() -> SleeveRecord? {
    guard let header = SleeveRecordHeader(bytes.extracting(droppingFirst: offset)) else {
      return nil
    }
    let record = SleeveRecord(header, at: offset)
    offset = record.frameOffset &+ record.frameLength
    return record
  }
}
