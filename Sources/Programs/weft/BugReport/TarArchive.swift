// SPDX-License-Identifier: Apache-2.0

/// Builds a POSIX ustar archive in memory, because a host or image may have no `tar`.
struct TarArchive {
  private static let blockLength: Int = 512
  private static let crcTable: [UInt32] = (0..<256).map { (byte: UInt32) in
    (0..<8).reduce(byte) { (sum: UInt32, _: Int) in (sum >> 1) ^ ((sum & 1) * 0xEDB8_8320) }
  }

  /// The modification time of all files, in seconds since the Unix epoch.
  private let modified: Int
  private var blocks: [UInt8] = []

  init(modified: Int) { self.modified = modified }

  /// Adds a file of mode 600. `path` has at most 100 bytes.
  mutating func add(_ path: String, _ contents: [UInt8]) {
    var header = [UInt8](repeating: 0, count: Self.blockLength)
    func put(_ text: String, at offset: Int) {
      header.replaceSubrange(offset..<offset + text.utf8.count, with: text.utf8)
    }
    put(path, at: 0)
    // Mode, owner, group, size and time; then a blank checksum and the type of a regular file.
    let fields: [(Int, Int)] = [(0o600, 7), (0, 7), (0, 7), (contents.count, 11), (modified, 11)]
    put(fields.map(Self.octal).joined() + "        0", at: 100)
    put("ustar\u{0}00", at: 257)
    put(Self.octal(header.reduce(0) { $0 + Int($1) }, digits: 6), at: 148)
    blocks += header + contents
    blocks += repeatElement(0, count: -contents.count & (Self.blockLength - 1))
  }

  /// The archive as gzip (RFC 1952) with stored blocks: issue trackers refuse a bare `.tar`.
  var gzipped: [UInt8] {
    let data: [UInt8] = blocks + repeatElement(0, count: 2 * Self.blockLength)
    var file: [UInt8] = [0x1F, 0x8B, 8, 0, 0, 0, 0, 0, 0, 3]
    func append(_ number: Int, bytes: Int) {
      for index in 0..<bytes { file.append(UInt8(truncatingIfNeeded: number >> (8 * index))) }
    }
    for start in stride(from: 0, to: data.count, by: 0xFFFF) {
      let block: ArraySlice<UInt8> = data[start...].prefix(0xFFFF)
      file.append(block.endIndex == data.count ? 1 : 0)
      append(block.count, bytes: 2)
      append(~block.count, bytes: 2)
      file += block
    }
    var crc: UInt32 = .max
    for byte in data { crc = Self.crcTable[Int(UInt8(crc & 0xFF) ^ byte)] ^ (crc >> 8) }
    append(Int(~crc), bytes: 4)
    append(data.count, bytes: 4)
    return file
  }

  private static func octal(_ number: Int, digits: Int) -> String {
    (String(repeating: "0", count: digits) + String(number, radix: 8)).suffix(digits) + "\0"
  }
}
