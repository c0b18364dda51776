// SPDX-License-Identifier: Apache-2.0

/// Reads gob primitives, bounded by the current message.
struct GobPrimitiveReader: Sendable {
  private let stream: [UInt8]
  private(set) var position = 0
  /// The end offset of the current section, or of the stream between messages.
  private var end: Int
  /// The end offsets of the enclosing sections.
  private var outerEnds: [Int] = []

  init(_ stream: [UInt8]) {
    self.stream = stream
    end = stream.count
  }

  var remaining: Int { end - position }

  /// Whether the current section is a top-level message.
  var isMessage: Bool { outerEnds.count == 1 }

  func malformed(_ what: String) -> GobError { GobError(.malformed(what), offset: position) }

  func tooLarge(_ what: String) -> GobError { GobError(.tooLarge(what), offset: position) }

  private var overrun: GobError {
    end == stream.count
      ? GobError(.truncated, offset: position) : malformed("a value longer than its message")
  }

  mutating func byte() throws(GobError) -> UInt8 {
    guard position < end else { throw overrun }
    defer { position += 1 }
    return stream[position]
  }

  /// Reads a gob uint: one byte up to 127, else the negated byte count and big-endian bytes.
  mutating func uint() throws(GobError) -> UInt64 {
    let first = try byte()
    guard first > 127 else { return UInt64(first) }
    let count = 256 - Int(first)
    guard count <= 8 else { throw malformed("a number of \(count) bytes") }
    guard count <= remaining else { throw overrun }
    let number = stream[position..<position + count].reduce(0) { $0 << 8 | UInt64($1) }
    position += count
    return number
  }

  /// Reads a gob int, in which bit 0 means that the other bits are complemented.
  mutating func int() throws(GobError) -> Int64 {
    let bits = try uint()
    let half = Int64(bits >> 1)
    return bits & 1 == 0 ? half : ~half
  }

  /// Reads a gob float, which is a byte-reversed IEEE 754 value sent as a uint.
  mutating func float() throws(GobError) -> Double {
    Double(bitPattern: try uint().byteSwapped)
  }

  /// Reads an element count and checks that as many elements of `size` bytes fit in the input.
  mutating func count(size: Int = 1) throws(GobError) -> Int {
    let count = try uint()
    guard count <= UInt64(remaining / size) else { throw overrun }
    return Int(count)
  }

  /// Reads a length-prefixed byte string.
  mutating func bytes(lengthMax: Int) throws(GobError) -> ArraySlice<UInt8> {
    let count = try count()
    guard count <= lengthMax else { throw tooLarge("text of \(count) bytes") }
    defer { position += count }
    return stream[position..<position + count]
  }

  /// Starts a section of `length` bytes, which the caller has checked are available.
  mutating func enter(_ length: Int) {
    outerEnds.append(end)
    end = position + length
  }

  /// Skips the rest of the current section.
  mutating func skip() { position = end }

  /// Ends the current section. Throws if it has unread bytes.
  mutating func leave() throws(GobError) {
    guard position == end else { throw malformed("\(remaining) bytes after a value") }
    end = outerEnds.popLast() ?? stream.count
  }
}
