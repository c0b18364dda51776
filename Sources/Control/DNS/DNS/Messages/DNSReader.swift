// SPDX-License-Identifier: Apache-2.0

/// A bounds-checked cursor over a DNS message.
struct DNSReader: ~Escapable {
  let bytes: Span<UInt8>
  var position: Int

  @_lifetime(copy bytes)
  init(_ bytes: Span<UInt8>, at position: Int = 0) {
    self.bytes = bytes
    self.position = position
  }

  var remaining: Int { bytes.count - position }

  func malformed(_ what: String) -> DNSError { DNSError(.malformed(what), offset: position) }

  func require(_ count: Int) throws(DNSError) {
    guard count <= remaining else { throw DNSError(.truncated, offset: position) }
  }

  mutating func uint8() throws(DNSError) -> UInt8 {
    try require(1)
    defer { position += 1 }
    return bytes[position]
  }

  mutating func uint16() throws(DNSError) -> UInt16 {
    try require(2)
    defer { position += 2 }
    return UInt16(bytes[position]) << 8 | UInt16(bytes[position + 1])
  }

  mutating func uint32() throws(DNSError) -> UInt32 {
    UInt32(try uint16()) << 16 | UInt32(try uint16())
  }

  @_lifetime(self: copy self)
  mutating func array(_ count: Int) throws(DNSError) -> [UInt8] {
    try require(count)
    defer { position += count }
    return (position..<position + count).map { bytes[$0] }
  }

  /// Parses a possibly compressed name (RFC 1035, section 4.1.4). Each pointer must point before
  /// all labels read so far, which rules out loops.
  mutating func name() throws(DNSError) -> DomainName {
    var wire: [UInt8] = []
    var next = position
    var segment = position
    // The offset after the first compression pointer.
    var end: Int?
    while true {
      guard next < bytes.count else { throw DNSError(.truncated, offset: next) }
      let length = Int(bytes[next])
      switch length >> 6 {
      case 0:
        guard next + length < bytes.count else { throw DNSError(.truncated, offset: next) }
        guard wire.count + length < DomainName.lengthMax - (length > 0 ? 1 : 0) else {
          throw DNSError(.malformed("a name of more than 255 bytes"), offset: next)
        }
        for index in next...next + length { wire.append(bytes[index]) }
        next += length + 1
        if length == 0 {
          position = end ?? next
          return DomainName(wire: wire)
        }
      case 3:
        guard next + 1 < bytes.count else { throw DNSError(.truncated, offset: next) }
        let target = (length & 0x3F) << 8 | Int(bytes[next + 1])
        guard 12..<segment ~= target else {
          throw DNSError(.malformed("a name that points to itself or onwards"), offset: next)
        }
        end = end ?? next + 2
        next = target
        segment = target
      default: throw DNSError(.malformed("a label of an unknown kind"), offset: next)
      }
    }
  }

  /// Parses the fixed fields that follow an OPT record's name and type (RFC 6891, 6.1.2).
  mutating func extensionsHead() throws(DNSError) -> EDNSRecord.FixedFields {
    EDNSRecord.FixedFields(
      udpSize: try uint16(), codeBits: try uint8(), version: try uint8(),
      isDNSSECOK: try uint16() & 0x8000 != 0)
  }

  /// Calls `body` with the code and byte range of each EDNS option.
  @_lifetime(self: copy self)
  private mutating func forEachOption(
    _ body: (UInt16, Range<Int>) -> Void
  ) throws(DNSError) {
    let length = Int(try uint16())
    try require(length)
    let end = position + length
    while position < end {
      guard end - position >= 4 else { throw malformed("an EDNS option without a length") }
      let code = try uint16()
      let length = Int(try uint16())
      guard length <= end - position else { throw malformed("an EDNS option beyond its record") }
      body(code, position..<position + length)
      position += length
    }
  }

  /// Validates and skips the EDNS options.
  mutating func skipOptions() throws(DNSError) { try forEachOption { _, _ in } }

  mutating func options() throws(DNSError) -> [EDNSRecord.Option] {
    var places: [(UInt16, Range<Int>)] = []
    try forEachOption { places.append(($0, $1)) }
    var options: [EDNSRecord.Option] = []
    for (code, range) in places {
      let data: [UInt8] = range.map { bytes[$0] }
      options.append(EDNSRecord.Option(code: code, data: data))
    }
    return options
  }
}
