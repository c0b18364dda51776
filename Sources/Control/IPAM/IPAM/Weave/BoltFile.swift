// SPDX-License-Identifier: Apache-2.0

/// A read-only parser for little-endian BoltDB files, format version 2. The newer valid one of the
/// two meta pages locates the root.
package struct BoltFile {
  private typealias Bytes = ArraySlice<UInt8>

  /// The size in bytes of a page header, a page element and a bucket header alike.
  private static let headerLength: Int = 16
  /// Bounds the traversal of a cyclic page tree. podman has an element for each container.
  private static let elementCountMax: Int = 16_384

  private let bytes: Bytes
  private let pageLength: Int
  private let rootPage: Int

  package init(_ file: [UInt8]) throws(WeaveDatabaseError) {
    bytes = file[...]
    var best: (transaction: Int, pageLength: Int, rootPage: Int)?
    for offset in [0, 4096, 8192, 16_384, 65_536] {
      guard let meta = try? bytes.part(offset + Self.headerLength, 64), Self.isSound(meta) else {
        continue
      }
      let (transaction, length) = (try meta.number(48, 8), try meta.number(8, 4))
      guard length >= 512, offset == 0 || offset == length, transaction > best?.transaction ?? -1
      else { continue }
      best = (transaction, length, try meta.number(16, 8))
    }
    guard let best else { throw WeaveDatabaseError("not a BoltDB database") }
    (pageLength, rootPage) = (best.pageLength, best.rootPage)
  }

  /// Returns the key-value pairs of a top-level bucket.
  package func values(in name: String) throws(WeaveDatabaseError) -> [String: ArraySlice<UInt8>] {
    guard let bucket = try leaves(below: try page(rootPage))[name] else {
      throw WeaveDatabaseError("it is the database of another program")
    }
    return try values(of: bucket)
  }

  /// Returns the key-value pairs of a nested bucket.
  package func values(
    of bucket: ArraySlice<UInt8>
  ) throws(WeaveDatabaseError) -> [String: ArraySlice<UInt8>] {
    // A small bucket stores its page inline.
    let number: Int = try bucket.number(0, 8)
    return try leaves(below: number == 0 ? bucket.dropFirst(Self.headerLength) : page(number))
  }

  /// Checks a meta page's magic number, version and FNV-1a checksum.
  private static func isSound(_ meta: Bytes) -> Bool {
    var sum: UInt64 = 0xCBF2_9CE4_8422_2325
    for byte in meta.prefix(56) { sum = (sum ^ UInt64(byte)) &* 0x100_0000_01B3 }
    return meta.starts(with: [0xED, 0xDA, 0x0C, 0xED, 2, 0, 0, 0]) && meta.suffix(8).whole == sum
  }

  /// Returns the bytes from a page to the end of the file, as pages may overflow.
  private func page(_ number: Int) throws(WeaveDatabaseError) -> Bytes {
    guard number < bytes.count / pageLength else { throw .cutShort }
    return bytes.dropFirst(number * pageLength)
  }

  private func leaves(below top: Bytes) throws(WeaveDatabaseError) -> [String: Bytes] {
    var found: [String: Bytes] = [:]
    var pages: [Bytes] = [top]
    var room: Int = Self.elementCountMax
    while let next = pages.popLast() {
      let (kind, count) = (try next.number(8, 2), try next.number(10, 2))
      let (isBranch, isLeaf) = (kind == 1, kind == 2)
      room -= count
      guard room >= 0, isBranch || isLeaf else {
        throw WeaveDatabaseError("its page tree is corrupt")
      }
      for index in 0..<count {
        let element: Bytes = next.dropFirst(Self.headerLength * (1 + index))
        if isBranch {
          pages.append(try page(element.number(8, 8)))
        } else {
          let (start, length) = (try element.number(4, 4), try element.number(8, 4))
          let key = String(
            decoding: try element.part(start, length).prefix(64), as: UTF8.self)
          found[key] = try element.part(start + length, element.number(12, 4))
        }
      }
    }
    return found
  }
}

extension ArraySlice<UInt8> {
  fileprivate var whole: UInt64 { reversed().reduce(0) { $0 << 8 | UInt64($1) } }

  fileprivate func part(
    _ offset: Int, _ length: Int
  ) throws(WeaveDatabaseError) -> ArraySlice<UInt8> {
    guard length <= count - offset else { throw .cutShort }
    return dropFirst(offset).prefix(length)
  }

  fileprivate func number(_ offset: Int, _ length: Int) throws(WeaveDatabaseError) -> Int {
    Int(clamping: try part(offset, length).whole)
  }
}
