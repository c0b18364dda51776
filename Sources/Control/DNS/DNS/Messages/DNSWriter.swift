// SPDX-License-Identifier: Apache-2.0

/// Serialises a DNS message with case-sensitive name compression.
struct DNSWriter {
  private(set) var bytes: [UInt8] = []
  /// The offset of each name suffix already written, for compression.
  private var suffixOffsets: [ArraySlice<UInt8>: UInt16] = [:]

  /// The largest offset that a 14-bit compression pointer can hold.
  private static let placeMax = 0x3FFF

  mutating func append(_ number: UInt16) {
    bytes.append(UInt8(number >> 8))
    bytes.append(UInt8(truncatingIfNeeded: number))
  }

  mutating func append(_ data: some Sequence<UInt8>) { bytes.append(contentsOf: data) }

  mutating func append(_ name: DomainName) { append(name: name.wire[...]) }

  private mutating func append(name wire: ArraySlice<UInt8>) {
    var rest = wire
    while let length = rest.first, length > 0 {
      if let place = suffixOffsets[rest] { return append(0xC000 | place) }
      if bytes.count <= DNSWriter.placeMax { suffixOffsets[rest] = UInt16(bytes.count) }
      append(rest.prefix(Int(length) + 1))
      rest = rest.dropFirst(Int(length) + 1)
    }
    bytes.append(0)
  }

  mutating func append(_ question: DNSQuestion) {
    append(question.name)
    append(question.type.rawValue)
    append(question.recordClass)
  }

  /// Appends a record. Writes nothing and returns false if the message would exceed `limit` bytes.
  mutating func append(_ record: DNSRecord, limit: Int) -> Bool {
    let before = bytes.count
    append(record.name)
    append(record.type.rawValue)
    append(record.recordClass)
    append(UInt16(truncatingIfNeeded: record.timeToLive >> 16))
    append(UInt16(truncatingIfNeeded: record.timeToLive))
    let start = bytes.count
    append(0 as UInt16)
    appendData(of: record)
    let length = bytes.count - start - 2
    guard bytes.count <= limit, let length = UInt16(exactly: length) else {
      bytes.removeLast(bytes.count - before)
      suffixOffsets = suffixOffsets.filter { $0.value < before }
      return false
    }
    bytes[start] = UInt8(length >> 8)
    bytes[start + 1] = UInt8(truncatingIfNeeded: length)
    return true
  }

  private mutating func appendData(of record: DNSRecord) {
    var rest = record.data[...]
    if record.type.mayBeCompressed, let layout = record.type.layout {
      append(rest.prefix(layout.bytesBefore))
      rest = rest.dropFirst(layout.bytesBefore)
      for _ in 0..<layout.nameCount {
        guard let length = rest.nameLength else { break }
        append(name: rest.prefix(length))
        rest = rest.dropFirst(length)
      }
    }
    append(rest)
  }

  mutating func append(_ extensions: EDNSRecord, code: ResponseCode) {
    append([0])
    append(RecordType.opt.rawValue)
    append(extensions.udpSize)
    append([UInt8(truncatingIfNeeded: code.rawValue >> 4), extensions.version])
    append(extensions.isDNSSECOK ? 0x8000 : 0)
    append(UInt16(clamping: extensions.length - 11))
    for option in extensions.options {
      append(option.code)
      append(UInt16(clamping: option.data.count))
      append(option.data)
    }
  }

  mutating func replace(_ numbers: [UInt16], at offset: Int) {
    for (index, number) in numbers.enumerated() {
      bytes[offset + 2 * index] = UInt8(number >> 8)
      bytes[offset + 2 * index + 1] = UInt8(truncatingIfNeeded: number)
    }
  }
}

extension EDNSRecord {
  /// The encoded size in bytes.
  fileprivate var length: Int { 11 + options.reduce(0) { $0 + 4 + $1.data.count } }
}

extension ArraySlice<UInt8> {
  /// The length of the wire-format name at the start, or nil if it is unterminated.
  fileprivate var nameLength: Int? {
    var position = startIndex
    while position < endIndex {
      let length = Int(self[position])
      position += length + 1
      if length == 0 { return position - startIndex }
    }
    return nil
  }
}

extension DNSMessage {
  /// Serialises the message into at most `sizeMax` bytes.
  ///
  /// Trailing records that do not fit are omitted, and TC is set unless all of them are additional
  /// records (RFC 2181, section 9). Questions and the OPT record are always included.
  public func bytes(sizeMax: Int = 65_535) -> [UInt8] {
    var writer = DNSWriter()
    for number in [identifier, 0, 0, 0, 0, 0] { writer.append(number) }
    for question in questions { writer.append(question) }
    let limit = sizeMax - (extensions?.length ?? 0)
    var isCut = false
    var counts = [UInt16(clamping: questions.count)]
    for section in [answers, authorities, additionals] {
      var written = 0
      while !isCut, written < section.count, writer.append(section[written], limit: limit) {
        written += 1
      }
      isCut = isCut || written < section.count
      counts.append(UInt16(clamping: written))
    }
    let isIncomplete = Int(counts[1]) < answers.count || Int(counts[2]) < authorities.count
    let flags = isIncomplete ? flags.union(.truncated) : flags
    if let extensions {
      writer.append(extensions, code: code)
      counts[3] += 1
    }
    let word = flags.rawValue & DNSFlags.mask | UInt16(operation & 15) << 11 | code.rawValue & 15
    writer.replace([word] + counts, at: 2)
    return writer.bytes
  }
}
