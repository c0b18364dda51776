// SPDX-License-Identifier: Apache-2.0

/// A lower-case wire-format domain name packed into 64-bit words for fast comparison. The storage
/// is reused, so lookups do not allocate.
struct PackedDomainName: Sendable {
  /// The name's bytes, little-endian and zero-padded.
  private(set) var words = [UInt64](repeating: 0, count: 32)
  private(set) var byteCount = 0

  var wordCount: Int { (byteCount + 7) >> 3 }

  init() {}

  init(_ name: DomainName) { append(name) }

  /// Parses the question name, advances `position` and returns the label count. The first name in a
  /// message cannot be compressed.
  mutating func read(
    _ bytes: Span<UInt8>, at position: inout Int
  ) throws(DNSError) -> Int {
    var labelCount = 0
    var word: UInt64 = 0
    var shift: UInt64 = 0
    var index = 0
    var next = position
    while true {
      guard next < bytes.count else { throw DNSError(.truncated, offset: next) }
      let length = Int(bytes[next])
      guard length <= DomainName.labelLengthMax else {
        throw DNSError(.malformed("a pointer or an unknown label in a question"), offset: next)
      }
      let end = next + length + 1
      guard end <= bytes.count else { throw DNSError(.truncated, offset: next) }
      guard end - position <= DomainName.lengthMax else {
        throw DNSError(.malformed("a name of more than 255 bytes"), offset: next)
      }
      while next < end {
        word |= UInt64(bytes[next]) &<< shift
        shift &+= 8
        next &+= 1
        if shift == 64 {
          words[index] = PackedDomainName.lowerCased(word)
          index &+= 1
          word = 0
          shift = 0
        }
      }
      if length == 0 { break }
      labelCount += 1
    }
    if shift > 0 { words[index] = PackedDomainName.lowerCased(word) }
    byteCount = next - position
    position = next
    return labelCount
  }

  /// Appends a domain suffix. Returns false if the name would be too long.
  @discardableResult
  mutating func append(_ name: DomainName) -> Bool {
    let start = max(0, byteCount - 1)
    guard start + name.wire.count <= DomainName.lengthMax else { return false }
    byteCount = start
    for byte in name.wire {
      // The unused bytes of a partial word are zero, as was the root label.
      let before = byteCount & 7 == 0 ? 0 : words[byteCount >> 3]
      words[byteCount >> 3] = before | UInt64(DNS.lowerCased(byte)) &<< UInt64(8 * (byteCount & 7))
      byteCount += 1
    }
    return true
  }

  /// Strips a lower-case domain suffix. Returns false if the name is not below `domain`.
  mutating func remove(_ domain: DomainName) -> Bool {
    let start: Int = byteCount - domain.wire.count
    var position: Int = 0
    while position < start { position += Int(byte(at: position)) + 1 }
    guard start > 0, position == start else { return false }
    for index in 0..<domain.wire.count where byte(at: start + index) != domain.wire[index] {
      return false
    }
    truncate(to: start + 1)
    return true
  }

  /// Removes trailing labels. `count` includes the root label.
  mutating func truncate(to count: Int) {
    words[(count - 1) >> 3] &= (1 &<< UInt64(8 * ((count - 1) & 7))) &- 1
    byteCount = count
  }

  var isSingleLabel: Bool { Int(byte(at: 0)) + 2 == byteCount }

  /// Strips `MemberNames.listPrefix`. Returns false if the name does not begin with that label.
  mutating func removeListPrefix() -> Bool {
    // The length 5 and "tasks", little-endian.
    guard words[0] & 0xFFFF_FFFF_FFFF == 0x736B_7361_7405 else { return false }
    for index in 0..<wordCount {
      words[index] = words[index] >> 48 | (index + 1 < wordCount ? words[index + 1] << 16 : 0)
    }
    byteCount -= 6
    return true
  }

  mutating func replace(with name: DomainName) {
    byteCount = 0
    append(name)
  }

  /// `name` must be in lower case.
  func isEqual(to name: DomainName) -> Bool {
    byteCount == name.wire.count && (0..<byteCount).allSatisfy { byte(at: $0) == name.wire[$0] }
  }

  private func byte(at index: Int) -> UInt8 {
    UInt8(truncatingIfNeeded: words[index >> 3] &>> UInt64(8 * (index & 7)))
  }

  /// Hashes the name with a secret seed, to resist hash flooding.
  func hash(seed: UInt64) -> UInt64 {
    var hash = seed
    for index in 0..<wordCount {
      let product = (hash ^ words[index]).multipliedFullWidth(by: 0x9E37_79B9_7F4A_7C15)
      hash = product.high ^ product.low
    }
    let product = (hash ^ UInt64(byteCount)).multipliedFullWidth(by: 0xD6E8_FEB8_6659_FD93)
    return product.high ^ product.low
  }

  /// Lower-cases eight ASCII bytes in parallel.
  private static func lowerCased(_ word: UInt64) -> UInt64 {
    let each: UInt64 = 0x0101_0101_0101_0101
    let sevenBits = word & (each &* 0x7F)
    // The top bit of each byte: whether it is at least A, and whether it is above Z.
    let isFromA = sevenBits &+ each &* (0x80 - 65)
    let isAboveZ = sevenBits &+ each &* (0x80 - 91)
    let isUpperCase = (isFromA ^ isAboveZ) & ~word & (each &* 0x80)
    return word | isUpperCase >> 2
  }
}
