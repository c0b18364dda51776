// SPDX-License-Identifier: Apache-2.0

/// A question of a message.
public struct DNSQuestion: Hashable, Sendable, CustomStringConvertible {
  /// The name that is asked about.
  public var name: DomainName
  /// The type of records that are asked for.
  public var type: RecordType
  /// The class; 1 is the Internet.
  public var recordClass: UInt16

  /// Describes a question.
  public init(_ name: DomainName, _ type: RecordType, recordClass: UInt16 = 1) {
    self.name = name
    self.type = type
    self.recordClass = recordClass
  }

  /// The name and the type.
  public var description: String { "\(name) \(type)" }
}

/// A record of a message.
public struct DNSRecord: Hashable, Sendable {
  /// Whose record it is.
  public var name: DomainName
  /// Its type.
  public var type: RecordType
  /// The class; 1 is the Internet.
  public var recordClass: UInt16
  /// Seconds for which it may be kept.
  public var timeToLive: UInt32
  /// What it says; names in it are written out.
  public var data: [UInt8]

  /// Describes a record.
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

/// A whole message (RFC 1035, section 4).
public struct DNSMessage: Hashable, Sendable {
  /// What an answer has in common with its query.
  public var identifier: UInt16
  /// What the header says, without operation and response code.
  public var flags: DNSFlags
  /// The operation; 0 is a query.
  public var operation: UInt8
  /// How it went.
  public var code: ResponseCode
  /// What is asked.
  public var questions: [DNSQuestion]
  /// The records that answer it.
  public var answers: [DNSRecord]
  /// The records about who decides.
  public var authorities: [DNSRecord]
  /// The records that may help; without the extensions.
  public var additionals: [DNSRecord]
  /// The extensions; nil if the sender does not know them.
  public var extensions: EDNSRecord?

  /// Describes a message.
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

  /// Reads a message of any kind; nothing may follow it.
  public init(_ bytes: [UInt8]) throws(DNSError) {
    let length: Int
    (self, length) = try DNSMessage.read(bytes.span)
    guard length == bytes.count else {
      throw DNSError(
        .malformed("\(bytes.count - length) bytes after the last record"), offset: length)
    }
  }

  /// Reads a message of any kind, and tells where it ends.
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

  /// Reads the header and the questions, whatever follows them; those may be missing, too.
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
    // A question has 5 bytes at least, a record 11.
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
      extensions = EDNSRecord(head, options: try reader.options())
    }
    return records
  }
}

extension DNSReader {
  /// The rest of a record, whose name and type were read.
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
  /// Where names are in the record's data, which others may have shortened; nil without names.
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

  /// Whether we may shorten the names in it ourselves (RFC 3597, section 4).
  var mayBeCompressed: Bool { [2, 5, 6, 12, 15].contains(rawValue) }
}
