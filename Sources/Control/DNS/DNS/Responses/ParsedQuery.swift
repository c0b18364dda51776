// SPDX-License-Identifier: Apache-2.0

/// The validated fields of a DNS query.
struct ParsedQuery {
  let flags: DNSFlags
  /// The number of labels in the query name, excluding the root.
  let labelCount: Int
  let type: RecordType
  let recordClass: UInt16
  /// The offset of the end of the question section.
  let questionEnd: Int
  let extensions: EDNSRecord.FixedFields?

  /// The limit on additional records; enough for OPT and a signature, which is not verified.
  private static let additionalCountMax: UInt16 = 4

  /// Parses a query with exactly one question (RFC 9619) and no answer or authority records. Stores
  /// the query name in `name`.
  init(_ bytes: Span<UInt8>, name: inout PackedDomainName) throws(DNSError) {
    guard bytes.count >= 12 else { throw DNSError(.short, offset: bytes.count) }
    var reader = DNSReader(bytes, at: 2)
    let word = try reader.uint16()
    flags = DNSFlags(rawValue: word & DNSFlags.mask)
    guard !flags.contains(.response) else { throw DNSError(.response, offset: 2) }
    let operation = UInt8(word >> 11 & 15)
    guard operation == 0 else { throw DNSError(.operation(operation), offset: 2) }
    guard !flags.contains(.truncated) else { throw reader.malformed("a truncated query") }
    guard try reader.uint16() == 1 else { throw reader.malformed("not exactly one question") }
    guard try reader.uint32() == 0 else { throw reader.malformed("a query with answers") }
    let additionalCount = try reader.uint16()
    guard additionalCount <= ParsedQuery.additionalCountMax else {
      throw reader.malformed("a query with \(additionalCount) additional records")
    }
    labelCount = try name.read(bytes, at: &reader.position)
    type = RecordType(rawValue: try reader.uint16())
    recordClass = try reader.uint16()
    questionEnd = reader.position
    extensions = try reader.queryExtensions(count: additionalCount)
    guard reader.remaining == 0 else {
      throw reader.malformed("\(reader.remaining) bytes after the last record")
    }
  }

  /// Returns the maximum response size for this client, in bytes.
  func sizeMax(_ transport: DNSTransport, udpSizeMax: Int) -> Int {
    switch transport {
    case .tcp: 65_535
    case .udp:
      min(
        max(Int(extensions?.udpSize ?? 0), EDNSRecord.udpSizeMin),
        max(udpSizeMax, EDNSRecord.udpSizeMin))
    }
  }
}

extension DNSReader {
  /// Skips the additional section and returns its OPT record, if any.
  @_lifetime(self: copy self)
  fileprivate mutating func queryExtensions(
    count: UInt16
  ) throws(DNSError) -> EDNSRecord.FixedFields? {
    var extensions: EDNSRecord.FixedFields?
    for _ in 0..<count {
      let isRoot = position < bytes.count && bytes[position] == 0
      if isRoot { position += 1 } else { _ = try name() }
      guard RecordType(rawValue: try uint16()) == .opt else {
        // Class and TTL.
        _ = try (uint16(), uint32())
        let length = Int(try uint16())
        try require(length)
        position += length
        continue
      }
      guard isRoot, extensions == nil else {
        throw malformed("a second OPT record, or a named one")
      }
      extensions = try extensionsHead()
      try skipOptions()
    }
    return extensions
  }
}
