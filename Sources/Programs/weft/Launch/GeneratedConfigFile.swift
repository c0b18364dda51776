// SPDX-License-Identifier: Apache-2.0

import APIClient
import MeshAPI
import TOML

/// The configuration file that `weft launch` writes. A checksum in the last line detects manual
/// edits.
struct GeneratedConfigFile: Equatable {
  /// One `key = value` line. The factory methods return nil for a nil value.
  struct Entry {
    let section: String
    let line: String

    static func plain(_ section: String, _ key: String, _ value: (some Any)?) -> Entry? {
      value.map { Entry(section: section, line: "\(key) = \($0)") }
    }

    static func text(_ section: String, _ key: String, _ value: String?) -> Entry? {
      plain(section, key, value.map(TOMLString.quoted))
    }

    static func list(_ section: String, _ key: String, _ values: [String]?) -> Entry? {
      plain(section, key, values.map { "[\($0.map(TOMLString.quoted).joined(separator: ", "))]" })
    }
  }

  static let directory: String = "/etc/weft"
  static let path: String = LaunchFiles.configuration
  static let heading: String = LaunchFiles.heading
  /// `packaging/install` writes the same line.
  private static let mark: String = "# Checksum, by which 'weft launch' knows an edited file: "

  let text: String
  var folder = FolderSettings()

  init(text: String, folder: FolderSettings = FolderSettings()) {
    self.text = text
    self.folder = folder
  }

  static func == (left: Self, right: Self) -> Bool { left.text == right.text }

  /// Generates a file with the entries, a `[mesh]` section and `on_stop = "keep"`.
  init(_ entries: [Entry]) {
    let entries = entries + [Entry(section: "attachments", line: "on_stop = \"keep\"")]
    var body = "\(Self.heading) You may edit it; 'man weft.toml' lists every key.\n\n"
    for section in Set(entries.map(\.section) + ["mesh"]).sorted() {
      if !section.isEmpty { body += "[\(section)]\n" }
      body += entries.filter { $0.section == section }.map { "\($0.line)\n" }.joined() + "\n"
    }
    text = Self.marked(body)
  }

  /// Returns nil if the file does not exist.
  static func read(_ path: String = path) throws -> GeneratedConfigFile? {
    guard let bytes: [UInt8] = try FileIO.read(path) else { return nil }
    let hasByteOrderMark: Bool = bytes.first ?? 0 >= 0xEF
    let decoded: String? = hasByteOrderMark ? try? TOMLFile.text(path) : nil
    return GeneratedConfigFile(
      text: decoded ?? String(decoding: bytes, as: UTF8.self), folder: FolderSettings(beside: path))
  }

  /// Whether the file was edited by hand.
  var isEdited: Bool {
    text.firstRange(of: Self.mark).map { Self.marked(String(text[..<$0.lowerBound])) } != text
  }

  /// Whether this is the unmodified file from the package, and the folder does not set up a mesh.
  var isPackageDefault: Bool {
    !isEdited && !text.hasPrefix(Self.heading) && !usesKeys
      && folder.values["mesh.password_file"] == nil
  }

  /// The path of weftd's API socket.
  var socketPath: String { texts(of: "api.socket").first ?? APIClient.defaultSocketPath }

  /// The value of `mesh.peers`.
  var peers: [PeerTarget] { texts(of: "mesh.peers").compactMap { PeerTarget($0) } }

  /// The keys of the file and of its folder.
  var values: [(key: String, value: String)] { ownValues + folder.values.sorted(by: <) }

  /// The dotted keys, like `mesh.port`, with their raw values. Supports only a TOML subset: one key
  /// per line, and multi-line arrays.
  var ownValues: [(key: String, value: String)] {
    var found: [(key: String, value: String)] = []
    var section = ""
    for whole in text.split(whereSeparator: \.isNewline) {
      let line = Self.bare(whole)
      if let open = found.last?.value, open.hasPrefix("["), !open.hasSuffix("]") {
        found[found.count - 1].value += line
      } else if line.hasPrefix("[") {
        section = line.filter { !"[]".contains($0) } + "."
      } else if let sign = line.firstIndex(of: "=") {
        found.append((section + line[..<sign], String(line[sign...].dropFirst())))
      }
    }
    return found
  }

  /// Returns a key's value or array elements, unquoted.
  func texts(of key: String) -> [String] {
    guard let value = values.first(where: { $0.key == key })?.value else { return [] }
    let items =
      value.hasPrefix("[") ? value.dropFirst().dropLast().split(separator: ",") : [value[...]]
    return items.map {
      String($0.first == "\"" || $0.first == "'" ? $0.dropFirst().dropLast() : $0)
    }
  }

  /// Strips the comment and unquoted whitespace from a line.
  static func bare(_ line: Substring) -> String {
    var bare = ""
    var quote: Character?
    for character in line {
      if quote == nil, character == "#" { break }
      if quote != nil || !character.isWhitespace { bare.append(character) }
      if character == quote {
        quote = nil
      } else if quote == nil, "\"'".contains(character) {
        quote = character
      }
    }
    return bare
  }

  /// Appends the checksum line. The algorithm is that of cksum(1), so that scripts can generate it.
  static func marked(_ body: String) -> String {
    let length = sequence(first: body.utf8.count) { $0 >> 8 }.prefix { $0 > 0 }
    var sum: UInt32 = 0
    for byte in Array(body.utf8) + length.map({ UInt8(truncatingIfNeeded: $0) }) {
      sum ^= UInt32(byte) << 24
      for _ in 0..<8 { sum = sum >> 31 == 1 ? sum << 1 ^ 0x04C1_1DB7 : sum << 1 }
    }
    return "\(body)\(mark)\(~sum)\n"
  }
}
