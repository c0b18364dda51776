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

  /// Parses a file's text; `file` is its name for messages.
  package static func members(
    of text: String, file: String
  ) throws(ConfigurationErrors) -> [String: TOMLNode] {
    do {
      var parser = TOMLParser(text)
      return try parser.parse()
    } catch {
      throw ConfigurationErrors(
        file: file, line: error.line, column: error.column, message: error.message, accepted: "")
    }
  }

  /// Reads a regular UTF-8 file of at most `lengthMax` bytes.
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
    return text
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
