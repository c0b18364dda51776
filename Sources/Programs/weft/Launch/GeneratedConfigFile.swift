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
  let outline: TOMLOutline
  var folder: FolderSettings

  init(text: String, folder: FolderSettings = FolderSettings()) {
    self.text = text
    outline = TOMLOutline(text)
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
    self.init(text: Self.marked(body))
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

  /// The dotted keys of the file and of its folder, like `mesh.port`.
  var settings: [(key: String, value: TOMLNode)] {
    outline.leaves + folder.values.sorted { $0.key < $1.key }
  }

  /// The `settings`, with their values in TOML's syntax.
  var values: [(key: String, value: String)] { settings.map { ($0, $1.inline) } }

  /// The `values` without those of the folder.
  var ownValues: [(key: String, value: String)] { outline.leaves.map { ($0, $1.inline) } }

  /// Returns a key's value or array elements, unquoted.
  func texts(of key: String) -> [String] { settings.first { $0.key == key }?.value.texts ?? [] }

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

extension TOMLNode {
  /// The value or the elements of a list, unquoted.
  var texts: [String] {
    switch content {
    case .text(let text): [text]
    case .array(let elements): elements.flatMap(\.texts)
    default: [inline]
    }
  }
}
