// SPDX-License-Identifier: Apache-2.0

public import Inet

/// Offsets in a datagram of sleeve, Weave Net's UDP encapsulation.
///
/// The sender's name is followed by records, or by a sequence number and the encrypted records.
/// Each record has a source, a destination, a length and a frame.
@usableFromInline
enum SleeveLayout {
  @usableFromInline static let sender = 0
  @usableFromInline static let length = 6
  @usableFromInline static let sequence = 6
  @usableFromInline static let encryptedLength = 14
  // Within a record.
  @usableFromInline static let source = 0
  @usableFromInline static let destination = 6
  @usableFromInline static let frameLength = 12
  @usableFromInline static let recordLength = 14
}

/// A read-only view of the header common to all sleeve datagrams.
public struct SleeveHeader: ~Escapable {
  @usableFromInline let bytes: Span<UInt8>

  /// The offset of the records in an unencrypted datagram.
  public static let length = 6

  /// Returns nil if there are fewer than 6 bytes.
  @inlinable
  @inline(__always)
  @_lifetime(copy bytes)
  public init?(_ bytes: Span<UInt8>) {
    guard bytes.count >= SleeveLayout.length else { return nil }
    self.bytes = bytes
  }

  /// The peer that sent the datagram over this hop.
  @inlinable public var sender: PeerName {
    @inline(__always) get { PeerName(bits: bytes.loadUInt48(at: SleeveLayout.sender)) }
  }
}

/// A read-only view of a sleeve record: one frame with its source and destination peers.
public struct SleeveRecordHeader: ~Escapable {
  @usableFromInline let bytes: Span<UInt8>

  /// Bytes before the frame.
  public static let length = 14

  /// Returns nil if the record is truncated. Further records may follow it.
  @inlinable
  @inline(__always)
  @_lifetime(copy bytes)
  public init?(_ bytes: Span<UInt8>) {
    guard bytes.count >= SleeveLayout.recordLength else { return nil }
    let frameLength = Int(bytes.loadUInt16(at: SleeveLayout.frameLength))
    guard frameLength <= bytes.count &- SleeveLayout.recordLength else { return nil }
    self.bytes = bytes
  }

  /// The peer that originated the frame.
  @inlinable public var source: PeerName {
    @inline(__always) get { PeerName(bits: bytes.loadUInt48(at: SleeveLayout.source)) }
  }

  /// The destination peer or, for a flood, the receiving neighbour.
  @inlinable public var destination: PeerName {
    @inline(__always) get { PeerName(bits: bytes.loadUInt48(at: SleeveLayout.destination)) }
  }

  /// May be 0.
  @inlinable public var frameLength: Int {
    @inline(__always) get { Int(bytes.loadUInt16(at: SleeveLayout.frameLength)) }
  }
}

/// The header of a record as a value.
public struct SleeveRecordFields: Hashable, Sendable, BitwiseCopyable {
  /// The peer that originated the frame.
  public var source: PeerName
  /// The destination peer or, for a flood, the receiving neighbour.
  public var destination: PeerName
  public var frameLength: UInt16

  /// A reserved destination for frames to the neighbour itself that have a partial TCP or UDP
  /// checksum.
  ///
  /// Used only in encrypted datagrams to peers that advertise support.
  @inlinable public static var partialChecksumDestination: PeerName { .unknown }

  @inlinable
  public init(source: PeerName, destination: PeerName, frameLength: UInt16) {
    self.source = source
    self.destination = destination
    self.frameLength = frameLength
  }

  @inlinable
  public init(_ header: borrowing SleeveRecordHeader) {
    self.init(
      source: header.source, destination: header.destination,
      frameLength: UInt16(truncatingIfNeeded: header.frameLength))
  }

  /// Writes 14 bytes at `offset`.
  @inlinable
  @_lifetime(bytes: copy bytes)
  public func encode(into bytes: inout MutableSpan<UInt8>, at offset: Int = 0) {
    precondition(
      offset >= 0 && bytes.count &- offset >= SleeveLayout.recordLength,
      "the header of a sleeve record needs 14 bytes")
    bytes.storeUInt48(source.bits, at: offset &+ SleeveLayout.source)
    bytes.storeUInt48(destination.bits, at: offset &+ SleeveLayout.destination)
    bytes.store(frameLength, at: offset &+ SleeveLayout.frameLength)
  }
}

/// The header of a sleeve datagram as a value.
public struct SleeveFields: Hashable, Sendable, BitwiseCopyable {
  /// The peer that sends the datagram over this hop.
  public var sender: PeerName
  /// The sequence number of an encrypted datagram; nil for an unencrypted one.
  public var sequence: SleeveSequence?

  @inlinable
  public init(sender: PeerName, sequence: SleeveSequence? = nil) {
    self.sender = sender
    self.sequence = sequence
  }

  /// The encoded length in bytes.
  @inlinable public var length: Int {
    sequence == nil ? SleeveLayout.length : SleeveLayout.encryptedLength
  }

  /// Writes `length` bytes at `offset`.
  @inlinable
  @_lifetime(bytes: copy bytes)
  public func encode(into bytes: inout MutableSpan<UInt8>, at offset: Int = 0) {
    precondition(
      offset >= 0 && bytes.count &- offset >= length,
      "a sleeve header needs 6 bytes, a sealed one 14")
    bytes.storeUInt48(sender.bits, at: offset &+ SleeveLayout.sender)
    if let sequence { bytes.store(sequence.bits, at: offset &+ SleeveLayout.sequence) }
  }
}

extension SleeveRecordFields: CustomStringConvertible {
  public var description: String { "\(source) > \(destination), \(frameLength) bytes" }
}

extension SleeveFields: CustomStringConvertible {
  public var description: String {
    sequence.map { "sleeve from \(sender), \($0)" } ?? "sleeve from \(sender)"
  }
}
