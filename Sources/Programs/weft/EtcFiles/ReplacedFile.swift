// SPDX-License-Identifier: Apache-2.0

/// The format of a resolv.conf or hosts file that `weft attach` has replaced.
///
/// The original is kept in comments, so that it lasts exactly as long as the file. A backup beside
/// the file would not do: `ip netns exec` tries to mount everything in `/etc/netns/NAME`.
struct ReplacedFile {
  private typealias Line = ArraySlice<UInt8>

  private static let begin = Line("# BEGIN weft attach; 'weft detach' undoes this block".utf8)
  private static let end = Line("# END weft attach".utf8)
  private static let savedPrefix = Line("#was: ".utf8)
  private static let newline = UInt8(ascii: "\n")

  private let lines: [Line]
  private let block: ClosedRange<Int>

  /// Returns nil unless the file has a complete block.
  init?(_ bytes: [UInt8]) {
    let lines: [Line] = Self.split(bytes)
    guard let first: Int = lines.firstIndex(of: Self.begin),
      let last: Int = lines[first...].firstIndex(of: Self.end)
    else { return nil }
    self.lines = lines
    block = first...last
  }

  /// Returns a file in which only `text` has an effect. `old` is nil if there was no file.
  static func contents(_ text: String, replacing old: [UInt8]?) -> [UInt8] {
    var original: [UInt8]? = old
    if let old, let earlier = ReplacedFile(old) { original = earlier.original }
    var lines: [Line] = [begin]
    lines += Array(text.utf8).split(separator: newline)
    for line in original.map(split) ?? [] { lines.append(savedPrefix + line) }
    return join(lines + [end, Line()])
  }

  /// The earlier contents, with the lines added around the block since; nil if there was no file
  /// and nothing was added.
  var original: [UInt8]? {
    var saved: [Line] = lines[block].filter { $0.starts(with: Self.savedPrefix) }
      .map { $0.dropFirst(Self.savedPrefix.count) }
    let before = [Line](lines[..<block.lowerBound])
    let after = [Line](lines[(block.upperBound + 1)...])
    if after.allSatisfy(\.isEmpty) {
      guard saved.isEmpty else { return Self.join(before + saved) }
      if before.isEmpty { return nil }
    }
    if saved.last?.isEmpty == true { saved.removeLast() }
    return Self.join(before + saved + after)
  }

  /// Returns the file without the lines that begin with one of the prefixes.
  func contents(omitting prefixes: [String]) -> [UInt8] {
    Self.join(lines.filter { line in !prefixes.contains { line.starts(with: $0.utf8) } })
  }

  private static func split(_ bytes: [UInt8]) -> [Line] {
    bytes.split(separator: newline, omittingEmptySubsequences: false)
  }

  private static func join(_ lines: [Line]) -> [UInt8] {
    Array(lines.joined(separator: [newline]))
  }
}
