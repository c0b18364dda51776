// SPDX-License-Identifier: Apache-2.0

import Inet

/// Builds a DNS response in the caller's buffer. The header is written last.
struct ResponseBuilder {
  /// Extended DNS Error codes (RFC 8914, section 4).
  enum ExtendedError: UInt16 {
    case notReady = 14
  }

  /// The offset of the next record.
  private var length: Int
  /// The size limit for records, leaving space for the OPT record.
  private let limit: Int
  private let firstAnswerOffset: Int
  private(set) var answerCount: UInt16 = 0
  private var authorityCount: UInt16 = 0
  private var flags: DNSFlags = .authoritative
  private var detail: ExtendedError?
  private var timeToLive: UInt32 = 0
  /// The IPv6 prefix prepended to each address in an AAAA response.
  private var prefix: ContainerIPv6Prefix?
  var code = ResponseCode.noError

  /// The size of an A or AAAA record with a compressed name, in bytes.
  private var addressLength: Int { prefix == nil ? 16 : 28 }
  /// The size of an OPT record with an Extended DNS Error, in bytes.
  private static let extensionsLength = 17
  /// A compression pointer to the query name.
  private static let questionPointer: UInt16 = 0xC00C

  init(_ question: borrowing ParsedQuery, sizeMax: Int) {
    length = question.questionEnd
    firstAnswerOffset = length
    limit = sizeMax - (question.extensions == nil ? 0 : ResponseBuilder.extensionsLength)
  }

  /// Makes this a non-authoritative error response.
  mutating func refuse(_ code: ResponseCode, detail: ExtendedError? = nil) {
    self.code = code
    self.detail = detail
    flags = []
  }

  // MARK: Records

  mutating func beginAddresses(_ timeToLive: UInt32, in prefix: ContainerIPv6Prefix?) {
    (self.timeToLive, self.prefix) = (timeToLive, prefix)
  }

  /// Returns the offset of the last four address bytes of the answer at `index`.
  func addressOffset(_ index: Int) -> Int { firstAnswerOffset + (index + 1) * addressLength - 4 }

  /// Appends an A or AAAA record, or sets TC if it does not fit.
  mutating func addAddress(_ address: UInt32, _ memory: inout MutableSpan<UInt8>) {
    guard length + addressLength <= limit else {
      flags.insert(.truncated)
      return
    }
    begin(prefix == nil ? .a : .aaaa, dataLength: addressLength - 12, timeToLive, &memory)
    if let base: IPv6Address = prefix?.base {
      memory.store(UInt32(base.high >> 32), at: length)
      memory.store(UInt32(truncatingIfNeeded: base.high), at: length + 4)
      memory.store(UInt32(base.low >> 32), at: length + 8)
      length += 12
    }
    memory.store(address, at: length)
    length += 4
    answerCount += 1
  }

  /// Writes a record header with the query name as owner.
  private mutating func begin(
    _ type: RecordType, dataLength: Int, _ timeToLive: UInt32, _ memory: inout MutableSpan<UInt8>
  ) {
    memory.store(ResponseBuilder.questionPointer, at: length)
    length += 2
    beginData(type, dataLength: dataLength, timeToLive, &memory)
  }

  /// Writes TYPE, CLASS, TTL and RDLENGTH.
  private mutating func beginData(
    _ type: RecordType, dataLength: Int, _ timeToLive: UInt32, _ memory: inout MutableSpan<UInt8>
  ) {
    memory.store(type.rawValue, at: length)
    memory.store(1 as UInt16, at: length + 2)
    memory.store(timeToLive, at: length + 4)
    memory.store(UInt16(truncatingIfNeeded: dataLength), at: length + 8)
    length += 10
  }

  /// Appends a PTR record, or sets TC if it does not fit.
  mutating func addPointer(
    length count: Int, _ zone: DNSZone, _ memory: inout MutableSpan<UInt8>, byte: (Int) -> UInt8
  ) {
    guard length + 12 + count <= limit else {
      flags.insert(.truncated)
      return
    }
    begin(.ptr, dataLength: count, zone.timeToLive, &memory)
    for index in 0..<count { memory[length + index] = byte(index) }
    length += count
    answerCount += 1
  }

  /// Appends the SOA record for negative caching (RFC 2308, section 3), or as the answer to an SOA
  /// query for the apex.
  @_lifetime(memory: copy memory)
  mutating func addAuthority(
    _ query: Span<UInt8>, _ question: borrowing ParsedQuery, _ table: NameTable,
    _ memory: inout MutableSpan<UInt8>
  ) {
    let owner = table.zone.authorityOffset(question, query)
    // MNAME is the owner; RNAME is "hostmaster" under the owner.
    let mailbox: [10 of UInt8] = [104, 111, 115, 116, 109, 97, 115, 116, 101, 114]
    let ownerLength = owner == nil ? 1 : 2
    addName(at: owner, &memory)
    beginData(
      .soa, dataLength: 2 * ownerLength + 11 + 20, table.zone.negativeTimeToLive, &memory)
    addName(at: owner, &memory)
    memory[length] = UInt8(mailbox.count)
    for index in 0..<mailbox.count { memory[length + 1 + index] = mailbox[index] }
    length += 1 + mailbox.count
    addName(at: owner, &memory)
    memory.store(table.serial, at: length)
    // Refresh, retry and expire are arbitrary, as there are no zone transfers.
    memory.store(3600 as UInt32, at: length + 4)
    memory.store(600 as UInt32, at: length + 8)
    memory.store(86_400 as UInt32, at: length + 12)
    memory.store(table.zone.negativeTimeToLive, at: length + 16)
    length += 20
    if question.type == .soa, owner == 12, code == .noError {
      answerCount += 1
    } else {
      authorityCount += 1
    }
  }

  /// Writes a compression pointer to `offset`, or the root name if nil.
  private mutating func addName(at offset: Int?, _ memory: inout MutableSpan<UInt8>) {
    guard let offset else {
      memory[length] = 0
      length += 1
      return
    }
    memory.store(0xC000 | UInt16(truncatingIfNeeded: offset), at: length)
    length += 2
  }

  // MARK: Header and EDNS

  /// Writes the question, OPT record and header.
  @_lifetime(memory: copy memory)
  mutating func finish(
    _ query: Span<UInt8>, _ question: borrowing ParsedQuery, udpSizeMax: UInt16,
    _ memory: inout MutableSpan<UInt8>
  ) -> QueryOutcome {
    for index in 12..<question.questionEnd { memory[index] = query[index] }
    if let extensions = question.extensions {
      let hasDetail = detail != nil
      memory[length] = 0
      memory.store(RecordType.opt.rawValue, at: length + 1)
      memory.store(udpSizeMax, at: length + 3)
      memory.store(UInt16(code.rawValue >> 4) << 8, at: length + 5)
      memory.store(extensions.isDNSSECOK ? 0x8000 : 0 as UInt16, at: length + 7)
      memory.store(hasDetail ? 6 : 0 as UInt16, at: length + 9)
      length += 11
      if let detail {
        memory.store(15 as UInt16, at: length)
        memory.store(2 as UInt16, at: length + 2)
        memory.store(detail.rawValue, at: length + 4)
        length += 6
      }
    }
    ResponseBuilder.writeHeader(query, flags, code, &memory)
    memory.store(1 as UInt16, at: 4)
    memory.store(answerCount, at: 6)
    memory.store(authorityCount, at: 8)
    memory.store(question.extensions == nil ? 0 : 1 as UInt16, at: 10)
    return .answer(length: length, type: question.type, code: code)
  }

  /// Writes a header-only error response to an unparsable query.
  @_lifetime(memory: copy memory)
  static func reject(
    _ query: Span<UInt8>, _ code: ResponseCode, into memory: inout MutableSpan<UInt8>
  ) -> QueryOutcome {
    writeHeader(query, [], code, &memory)
    for offset in 4..<12 { memory[offset] = 0 }
    return .answer(length: 12, type: RecordType(rawValue: 0), code: code)
  }

  /// Writes the transaction ID, flags and RCODE.
  @_lifetime(memory: copy memory)
  private static func writeHeader(
    _ query: Span<UInt8>, _ flags: DNSFlags, _ code: ResponseCode,
    _ memory: inout MutableSpan<UInt8>
  ) {
    memory[0] = query[0]
    memory[1] = query[1]
    // Echo the opcode, RD and CD.
    let word = UInt16(query[2]) << 8 | UInt16(query[3])
    let own = flags.union([.response, .recursionAvailable]).rawValue
    memory.store(word & 0x7910 | own | code.rawValue & 15, at: 2)
  }
}
