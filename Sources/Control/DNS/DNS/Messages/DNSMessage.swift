// SPDX-License-Identifier: Apache-2.0

public struct DNSQuestion: Hashable, Sendable, CustomStringConvertible {
  public var name: DomainName
  public var type: RecordType
  /// The DNS class; 1 is IN.
  public var recordClass: UInt16

  public init(_ name: DomainName, _ type: RecordType, recordClass: UInt16 = 1) {
    self.name = name
    self.type = type
    self.recordClass = recordClass
  }

  public var description: String { "\(name) \(type)" }
}

/// A DNS resource record.
public struct DNSRecord: Hashable, Sendable {
  public var name: DomainName
  public var type: RecordType
  /// The DNS class; 1 is IN.
  public var recordClass: UInt16
  /// The TTL in seconds.
  public var timeToLive: UInt32
  /// The RDATA, with names decompressed.
  public var data: [UInt8]

  public init(
    _ name: DomainName, _ type: RecordType, timeToLive: UInt32, data: [UInt8],
    recordClass: UInt16 = 1
  ) {
    self.name = name
    self.type = type
    self.recordClass = recordClass
    self.timeToLive = timeToLive
    self.data = data
  }
}

/// A DNS message (RFC 1035, section 4).
public struct DNSMessage: Hashable, Sendable {
  /// The transaction ID.
  public var identifier: UInt16
  public var flags: DNSFlags
  /// The opcode; 0 is QUERY.
  public var operation: UInt8
  public var code: ResponseCode
  public var questions: [DNSQuestion]
  public var answers: [DNSRecord]
  public var authorities: [DNSRecord]
  /// The additional section, excluding the OPT record.
  public var additionals: [DNSRecord]
  /// The OPT record, or nil if the sender does not use EDNS.
  public var extensions: EDNSRecord?

  public init(
    identifier: UInt16, flags: DNSFlags = [], code: ResponseCode = .noError,
    questions: [DNSQuestion] = [], answers: [DNSRecord] = [], authorities: [DNSRecord] = [],
    additionals: [DNSRecord] = [], extensions: EDNSRecord? = nil
  ) {
    self.identifier = identifier
    self.flags = flags
    operation = 0
    self.code = code
    self.questions = questions
    self.answers = answers
    self.authorities = authorities
    self.additionals = additionals
    self.extensions = extensions
  }

  /// Parses a query or response. Throws on trailing bytes.
  public init(_ bytes: [UInt8]) throws(DNSError) {
    let length: Int
    (self, length) = try DNSMessage.read(bytes.span)
    guard length == bytes.count else {
      throw DNSError(
        .malformed("\(bytes.count - length) bytes after the last record"), offset: length)
    }
  }

  /// Parses a query or response and returns it with its length in bytes.
  static func read(_ bytes: Span<UInt8>) throws(DNSError) -> (DNSMessage, length: Int) {
    var reader = DNSReader(bytes)
    var (message, counts) = try head(&reader, isWhole: true)
    let code = message.code.rawValue
    message.code = .noError
    message.answers = try message.records(counts[1], &reader)
    message.authorities = try message.records(counts[2], &reader)
    message.additionals = try message.records(counts[3], &reader, areAdditional: true)
    message.code = ResponseCode(rawValue: message.code.rawValue | code)
    return (message, reader.position)
  }

  /// Parses only the header and, if present, the question section.
  static func readHead(_ bytes: Span<UInt8>) throws(DNSError) -> DNSMessage {
    var reader = DNSReader(bytes)
    return try head(&reader, isWhole: false).0
  }

  private static func head(
    _ reader: inout DNSReader, isWhole: Bool
  ) throws(DNSError) -> (DNSMessage, counts: [Int]) {
    guard reader.remaining >= 12 else { throw DNSError(.short, offset: reader.remaining) }
    var message = DNSMessage(identifier: try reader.uint16())
    let word = try reader.uint16()
    message.flags = DNSFlags(rawValue: word & DNSFlags.mask)
    message.operation = UInt8(word >> 11 & 15)
    message.code = ResponseCode(rawValue: word & 15)
    let counts = [
      Int(try reader.uint16()), Int(try reader.uint16()), Int(try reader.uint16()),
      Int(try reader.uint16()),
    ]
    // A question takes at least 5 bytes, a record 11.
    if isWhole { try reader.require(counts[0] * 5 + counts[1...].reduce(0, +) * 11) }
    for _ in 0..<(isWhole || reader.remaining > 0 ? counts[0] : 0) {
      let name = try reader.name()
      let type = RecordType(rawValue: try reader.uint16())
      message.questions.append(DNSQuestion(name, type, recordClass: try reader.uint16()))
    }
    return (message, counts)
  }

  private mutating func records(
    _ count: Int, _ reader: inout DNSReader, areAdditional: Bool = false
  ) throws(DNSError) -> [DNSRecord] {
    var records: [DNSRecord] = []
    for _ in 0..<count {
      let name = try reader.name()
      let type = RecordType(rawValue: try reader.uint16())
      guard type == .opt else {
        records.append(try reader.record(name, type))
        continue
      }
      guard areAdditional, extensions == nil, name == .root else {
        throw reader.malformed("an OPT record that is not the only one, or in the wrong place")
      }
      let head = try reader.extensionsHead()
      code = ResponseCode(rawValue: UInt16(head.codeBits) << 4)
      extensions = EDNSRecord(
        udpSize: head.udpSize, version: head.version, isDNSSECOK: head.isDNSSECOK,
        options: try reader.options())
    }
    return records
  }
}

extension DNSReader {
  /// Parses the fields of a record that follow its name and type.
  @_lifetime(self: copy self)
  fileprivate mutating func record(
    _ name: DomainName, _ type: RecordType
  ) throws(DNSError) -> DNSRecord {
    let recordClass = try uint16()
    let timeToLive = try uint32()
    let length = Int(try uint16())
    try require(length)
    let end = position + length
    var data: [UInt8] = []
    if let layout = type.layout {
      data = try array(min(layout.bytesBefore, length))
      for _ in 0..<layout.nameCount where position < end { data += try self.name().wire }
      guard position <= end else { throw malformed("a name beyond its record") }
    }
    data += try array(end - position)
    return DNSRecord(name, type, timeToLive: timeToLive, data: data, recordClass: recordClass)
  }
}

extension RecordType {
  /// The position of possibly compressed names in the RDATA, or nil if it has none.
  var layout: (bytesBefore: Int, nameCount: Int)? {
    switch rawValue {
    // NS, CNAME, PTR, DNAME.
    case 2, 5, 12, 39: (0, 1)
    // SOA, RP.
    case 6, 17: (0, 2)
    // MX, AFSDB.
    case 15, 18: (2, 1)
    // SRV.
    case 33: (6, 1)
    default: nil
    }
  }

  /// Whether names in the RDATA may be compressed when sending (RFC 3597, section 4).
  var mayBeCompressed: Bool { [2, 5, 6, 12, 15].contains(rawValue) }
}
