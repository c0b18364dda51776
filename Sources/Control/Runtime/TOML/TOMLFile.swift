// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials

/// Reads TOML files, reporting I/O, encoding and syntax errors as `ConfigurationErrors`. Parsing
/// stops at the first syntax error.
package enum TOMLFile {
  /// The maximum file size in bytes.
  package static let lengthMax = 1 << 20

  /// Parses a file and returns its root table.
  package static func members(path: String) throws(ConfigurationErrors) -> [String: TOMLNode] {
    try members(of: try text(path), file: path)
  }

  /// Parses a file's text; `file` is its name for messages. The values count from `firstLine`.
  package static func members(
    of text: String, file: String, firstLine: Int = 1
  ) throws(ConfigurationErrors) -> [String: TOMLNode] {
    do {
      var parser = TOMLParser(text)
      let root: [String: TOMLNode] = try parser.parse()
      return firstLine == 1 ? root : root.mapValues { $0.shifted(by: firstLine - 1) }
    } catch {
      throw ConfigurationErrors(
        file: file, line: error.line, column: error.column, message: error.message, accepted: "")
    }
  }

  /// Reads a regular file of at most `lengthMax` bytes, in UTF-8 or in UTF-16 with a byte order
  /// mark. The result has no such mark, and LF for CRLF.
  package static func text(_ path: String) throws(ConfigurationErrors) -> String {
    func refusal(_ message: String, _ accepted: String) -> ConfigurationErrors {
      ConfigurationErrors(file: path, message: message, accepted: accepted)
    }
    let tooLarge = "at most \(lengthMax) bytes"
    let contents: Data
    do {
      // `attributesOfItem` does not follow symlinks, and mounted files are often symlinks.
      let target = URL(filePath: path).resolvingSymlinksInPath().path
      let attributes = try FileManager.default.attributesOfItem(atPath: target)
      switch attributes[.type] as? FileAttributeType {
      case .typeRegular?: break
      case .typeDirectory?: throw refusal("is a directory", "the path of a file")
      default: throw refusal("is not a regular file", "the path of a regular file")
      }
      if let length = attributes.number(.size), length > lengthMax {
        throw refusal("is \(length) bytes long", tooLarge)
      }
      contents = try Data(contentsOf: URL(filePath: target))
    } catch let errors as ConfigurationErrors {
      throw errors
    } catch let error as CocoaError where error.code == .fileReadNoSuchFile {
      throw refusal("does not exist", "the path of a file")
    } catch let error as CocoaError where error.code == .fileReadNoPermission {
      throw refusal("may not be read by this user", "a file that it may read")
    } catch {
      throw refusal("cannot be read: \(error)", "a readable file")
    }
    guard contents.count <= lengthMax else {
      throw refusal("is \(contents.count) bytes long", tooLarge)
    }
    if let text: String = markedUTF16(contents) { return normalised(text) }
    if isWide(contents) {
      throw refusal(
        "is encoded as UTF-16",
        "UTF-8; convert it with `iconv -f UTF-16 -t UTF-8`")
    }
    guard let text = String(validating: contents, as: UTF8.self) else {
      let valid = Array(contents.prefix(validLength(contents)))
      let lines = valid.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
      // Do not count UTF-8 continuation bytes.
      let column = lines.last.map { line in line.count { $0 & 0xC0 != 0x80 } + 1 }
      throw ConfigurationErrors(
        file: path, line: lines.count, column: column, message: "is not valid UTF-8",
        accepted: "UTF-8")
    }
    return normalised(text)
  }

  private static func normalised(_ text: String) -> String {
    var bytes: [UInt8] = []
    var previous: UInt8 = 0
    for byte in text.utf8.dropFirst(text.unicodeScalars.first == "\u{FEFF}" ? 3 : 0) {
      if byte == UInt8(ascii: "\n"), previous == UInt8(ascii: "\r") { bytes.removeLast() }
      bytes.append(byte)
      previous = byte
    }
    return String(decoding: bytes, as: UTF8.self)
  }

  /// Decodes what Windows PowerShell writes.
  private static func markedUTF16(_ contents: Data) -> String? {
    let isBigEndian: Bool = contents.starts(with: [0xFE, 0xFF])
    guard isBigEndian || contents.starts(with: [0xFF, 0xFE]), contents.count % 2 == 0 else {
      return nil
    }
    let units: [UInt16] = stride(from: 0, to: contents.count, by: 2).map { (index: Int) in
      let unit: UInt16 = UInt16(contents[index]) | UInt16(contents[index + 1]) << 8
      return isBigEndian ? unit.byteSwapped : unit
    }
    return units.contains(0) ? nil : String(validating: units, as: UTF16.self)
  }

  /// Detects UTF-16 or UTF-32 by a byte order mark or a high proportion of NUL bytes.
  private static func isWide(_ contents: Data) -> Bool {
    let beginning = Array(contents.prefix(64))
    if [[0xFE, 0xFF], [0xFF, 0xFE]].contains(Array(beginning.prefix(2))) { return true }
    return beginning.count >= 4 && beginning.count { $0 == 0 } >= beginning.count / 4
  }
}

/// Returns the length of the valid UTF-8 prefix.
private func validLength(_ bytes: Data) -> Int {
  var decoder = UTF8()
  var iterator = bytes.makeIterator()
  var length = 0
  while case .scalarValue(let scalar) = decoder.decode(&iterator) {
    length += UTF8.width(scalar)
  }
  return length
}

extension ConfigurationErrors {
  /// A single issue that concerns no key.
  fileprivate init(
    file: String, line: Int? = nil, column: Int? = nil, message: String, accepted: String
  ) {
    self.init(issues: [
      ConfigurationIssue(
        file: file, line: line, column: column, key: "", message: message, accepted: accepted)
    ])
  }
}

extension [FileAttributeKey: Any] {
  /// Returns a numeric attribute. `as? Int` works only with full Foundation, which tests link but
  /// weftd does not.
  package func number(_ key: FileAttributeKey) -> Int? { self[key].flatMap { Int("\($0)") } }
}
