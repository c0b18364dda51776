// SPDX-License-Identifier: Apache-2.0

/// A streaming reader for classic pcap files of Ethernet frames.
///
/// Supports both byte orders and timestamp resolutions, and validates all lengths.
public struct PcapReader: ~Copyable {
  public let format: PcapFormat
  private let file: SequentialFile
  /// `buffer[start...]` holds the bytes read but not yet consumed.
  private var buffer: [UInt8]
  private var start = 0
  /// The file offset of `buffer[start]`.
  private var offset: UInt64 = 0

  /// The read size in bytes.
  private static var pieceLength: Int { 65_536 }

  /// Opens a file and validates its header.
  public init(path: String) throws(PcapError) {
    let file = try SequentialFile(reading: path)
    let header = try file.read(PcapFormat.headerLength, at: 0)
    guard header.count >= 4 else {
      throw PcapError(path, at: 0, .truncated(missing: PcapFormat.headerLength - header.count))
    }
    guard let format = PcapFormat(magic: header[0..<4]) else {
      let magic = PcapFormat.ByteOrder.big.word(header[0..<4])
      throw PcapError(path, at: 0, magic == 0x0A0D_0D0A ? .pcapng : .notPcap(magic: magic))
    }
    guard header.count == PcapFormat.headerLength else {
      let missing = PcapFormat.headerLength - header.count
      throw PcapError(path, at: UInt64(header.count), .truncated(missing: missing))
    }
    // Two 16-bit fields; the major version comes first.
    let versions = format.order.word(header[4..<8])
    let major = format.order == .little ? versions & 0xFFFF : versions >> 16
    guard major == PcapFormat.version else {
      throw PcapError(path, at: 4, .version(UInt16(major)))
    }
    let linkType = format.order.word(header[20..<24])
    guard linkType == PcapFormat.ethernet else {
      throw PcapError(path, at: 20, .linkType(linkType))
    }
    self.format = format
    self.file = file
    buffer = []
    offset = UInt64(PcapFormat.headerLength)
  }

  /// The next record, or nil at the end of the file.
  public mutating func next() throws(PcapError) -> PcapRecord? {
    guard try has(1) else { return nil }
    try require(PcapFormat.recordHeaderLength)
    let length = word(8)
    guard length <= PcapFormat.recordLengthMax else {
      throw PcapError(file.path, at: offset + 8, .recordTooLong(length))
    }
    try require(PcapFormat.recordHeaderLength + Int(length))
    let nanoseconds =
      UInt64(word(0)) * 1_000_000_000 + UInt64(word(4)) * format.resolution.nanoseconds
    let originalLength = word(12)
    skip(PcapFormat.recordHeaderLength)
    let bytes = Array(buffer[start..<(start + Int(length))])
    skip(Int(length))
    return PcapRecord(
      nanoseconds: nanoseconds, bytes: bytes, originalLength: max(originalLength, length))
  }

  private func word(_ place: Int) -> UInt32 { format.order.word(buffer[(start + place)...]) }

  private mutating func skip(_ count: Int) {
    start += count
    offset += UInt64(count)
  }

  /// Buffers at least `count` bytes, or throws if the file is truncated.
  private mutating func require(_ count: Int) throws(PcapError) {
    guard try !has(count) else { return }
    let there = buffer.count - start
    throw PcapError(
      file.path, at: offset + UInt64(there), .truncated(missing: count - there))
  }

  /// Tries to buffer at least `count` bytes and returns whether it succeeded.
  private mutating func has(_ count: Int) throws(PcapError) -> Bool {
    let there = buffer.count - start
    guard there < count else { return true }
    let wanted = max(count - there, PcapReader.pieceLength)
    let piece = try file.read(wanted, at: offset + UInt64(there))
    buffer.removeSubrange(..<start)
    start = 0
    buffer += piece
    return buffer.count >= count
  }
}

/// A buffered writer for pcap files.
public struct PcapWriter: ~Copyable {
  public let format: PcapFormat
  private let file: SequentialFile
  private var buffer: [UInt8]
  private var writtenByteCount: UInt64 = 0

  /// The buffer size in bytes that triggers a flush.
  private static var pieceLength: Int { 65_536 }

  /// Creates or truncates the file and buffers the pcap header.
  public init(path: String, format: PcapFormat = PcapFormat()) throws(PcapError) {
    self.format = format
    file = try SequentialFile(writing: path)
    let order = format.order
    buffer = order.bytes(format.resolution.magic)
    buffer += order.bytes(UInt32(PcapFormat.version), count: 2) + order.bytes(4, count: 2)
    // Time zone and accuracy, both unused.
    buffer += order.bytes(0) + order.bytes(0)
    buffer += order.bytes(PcapFormat.recordLengthMax) + order.bytes(PcapFormat.ethernet)
  }

  /// Appends a record of at most 262,144 bytes.
  public mutating func append(_ record: PcapRecord) throws(PcapError) {
    precondition(
      record.bytes.count <= Int(PcapFormat.recordLengthMax), "a frame that a file may hold")
    let order = format.order
    let fraction = record.nanoseconds % 1_000_000_000 / format.resolution.nanoseconds
    buffer += order.bytes(UInt32(truncatingIfNeeded: record.nanoseconds / 1_000_000_000))
    buffer += order.bytes(UInt32(fraction))
    buffer += order.bytes(UInt32(record.bytes.count)) + order.bytes(record.originalLength)
    buffer += record.bytes
    if buffer.count >= PcapWriter.pieceLength { try flush() }
  }

  /// Writes the buffered records. Must be called after the last `append`.
  public mutating func flush() throws(PcapError) {
    try file.write(buffer, at: writtenByteCount)
    writtenByteCount += UInt64(buffer.count)
    buffer.removeAll(keepingCapacity: true)
  }
}
