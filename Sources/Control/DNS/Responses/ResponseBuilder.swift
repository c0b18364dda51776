// SPDX-License-Identifier: Apache-2.0

import Inet

/// An answer that is being written: question, records, extensions; its header comes last.
struct ResponseBuilder {
  /// Says more about a failure (RFC 8914, section 4).
  enum ExtendedError: UInt16 {
    case notReady = 14
  }

  /// Where the next record begins.
  private var length: Int
  /// Where records end; after that comes what the extensions need.
  private let limit: Int
  private let firstAnswer: Int
  private(set) var answerCount: UInt16 = 0
  private var authorityCount: UInt16 = 0
  private var flags: DNSFlags = .authoritative
  private var detail: ExtendedError?
  private var timeToLive: UInt32 = 0
  /// What comes before each address, if those of IPv6 are asked for.
  private var prefix: ClusterPrefix?
  var code = ResponseCode.noError

  /// Bytes of an address's record: a pointer to the question's name, type, class, time to live,
  /// length and address.
  private var addressLength: Int { prefix == nil ? 16 : 28 }
  /// Bytes of extensions with a detail.
  private static let extensionsLength = 17
  /// A pointer to the question's name.
  private static let questionPointer: UInt16 = 0xC00C

  /// Starts after the question's place.
  init(_ question: borrowing ParsedQuery, sizeMax: Int) {
    length = question.questionEnd
    firstAnswer = length
    limit = sizeMax - (question.extensions == nil ? 0 : ResponseBuilder.extensionsLength)
  }

  /// Gives nothing but a code.
  mutating func refuse(_ code: ResponseCode, detail: ExtendedError? = nil) {
    self.code = code
    self.detail = detail
    flags = []
  }

  // MARK: Records

  mutating func beginAddresses(_ timeToLive: UInt32, in prefix: ClusterPrefix?) {
    (self.timeToLive, self.prefix) = (timeToLive, prefix)
  }

  /// Where the last four bytes of the address of an answer are.
  func addressOffset(_ index: Int) -> Int { firstAnswer + (index + 1) * addressLength - 4 }

  /// Adds an address of the question's name, unless there is no room, which the answer then says.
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

  /// Writes the beginning of a record of the question's name.
  private mutating func begin(
    _ type: RecordType, dataLength: Int, _ timeToLive: UInt32, _ memory: inout MutableSpan<UInt8>
  ) {
    memory.store(ResponseBuilder.questionPointer, at: length)
    length += 2
    beginData(type, dataLength: dataLength, timeToLive, &memory)
  }

  /// Writes what follows a record's name, up to its data.
  private mutating func beginData(
    _ type: RecordType, dataLength: Int, _ timeToLive: UInt32, _ memory: inout MutableSpan<UInt8>
  ) {
    memory.store(type.rawValue, at: length)
    memory.store(1 as UInt16, at: length + 2)
    memory.store(timeToLive, at: length + 4)
    memory.store(UInt16(truncatingIfNeeded: dataLength), at: length + 8)
    length += 10
  }

  /// Adds the name that an address has.
  mutating func addPointer(
    _ record: PackedRecord, _ zone: DNSZone, _ memory: inout MutableSpan<UInt8>
  ) {
    let count = record.targetLength
    guard length + 12 + count <= limit else {
      flags.insert(.truncated)
      return
    }
    begin(.ptr, dataLength: count, zone.timeToLive, &memory)
    for index in 0..<count {
      let word = record.words[record.first + index >> 3]
      memory[length + index] = UInt8(truncatingIfNeeded: word >> UInt64(8 * (index & 7)))
    }
    length += count
    answerCount += 1
  }

  /// Adds the record that says for how long nothing may be remembered (RFC 2308, section 3); it is
  /// the answer if it is what was asked for.
  @_lifetime(memory: copy memory)
  mutating func addAuthority(
    _ query: Span<UInt8>, _ question: borrowing ParsedQuery, _ table: NameTable,
    _ memory: inout MutableSpan<UInt8>
  ) {
    let owner = table.zone.authorityOffset(question, query)
    // The names in it: the owner itself, and somebody there.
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
    // Nobody copies the zone: the times for that mean nothing.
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

  /// Writes a pointer to a part of the question, or the root.
  private mutating func addName(at offset: Int?, _ memory: inout MutableSpan<UInt8>) {
    guard let offset else {
      memory[length] = 0
      length += 1
      return
    }
    memory.store(0xC000 | UInt16(truncatingIfNeeded: offset), at: length)
    length += 2
  }

  // MARK: The rest

  /// Writes what is around the records.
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
      memory.store(extensions.isSecurityWanted ? 0x8000 : 0 as UInt16, at: length + 7)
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

  /// Answers what cannot be read: a header alone.
  @_lifetime(memory: copy memory)
  static func reject(
    _ query: Span<UInt8>, _ code: ResponseCode, into memory: inout MutableSpan<UInt8>
  ) -> QueryOutcome {
    writeHeader(query, [], code, &memory)
    for offset in 4..<12 { memory[offset] = 0 }
    return .answer(length: 12, type: RecordType(rawValue: 0), code: code)
  }

  /// Writes identifier and flags, of which some are the query's.
  @_lifetime(memory: copy memory)
  private static func writeHeader(
    _ query: Span<UInt8>, _ flags: DNSFlags, _ code: ResponseCode,
    _ memory: inout MutableSpan<UInt8>
  ) {
    memory[0] = query[0]
    memory[1] = query[1]
    // The operation, RD and CD come back as they were.
    let word = UInt16(query[2]) << 8 | UInt16(query[3])
    let own = flags.union([.response, .recursionAvailable]).rawValue
    memory.store(word & 0x7910 | own | code.rawValue & 15, at: 2)
  }
}
