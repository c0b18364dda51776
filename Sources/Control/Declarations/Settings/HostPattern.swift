// SPDX-License-Identifier: Apache-2.0

/// A host's nickname in lower case, in which `*` stands for any text.
struct HostPattern: Hashable, Sendable, CustomStringConvertible {
  static let all = HostPattern("*")

  /// The texts around the stars; never empty.
  private let parts: [Substring]

  init(_ text: String) {
    parts = text.lowercased().split(separator: "*" as Character, omittingEmptySubsequences: false)
  }

  /// The text before the first star, or all of it.
  var start: Substring { parts[0] }
  /// The text after the last star, or all of it.
  var end: Substring { parts[parts.count - 1] }
  var hasStar: Bool { parts.count > 1 }
  var description: String { parts.joined(separator: "*") }

  func matches(_ name: String) -> Bool {
    guard hasStar else { return name == start }
    guard name.hasPrefix(start) else { return false }
    var rest: Substring = name.dropFirst(start.count)
    for part in parts.dropFirst().dropLast() where !part.isEmpty {
      guard let found = rest.firstRange(of: part) else { return false }
      rest = rest[found.upperBound...]
    }
    return rest.hasSuffix(end)
  }

  /// Whether some nickname matches both patterns.
  func overlaps(_ other: HostPattern) -> Bool {
    if !hasStar { return other.matches(String(start)) }
    if !other.hasStar { return matches(String(other.start)) }
    return (start.hasPrefix(other.start) || other.start.hasPrefix(start))
      && (end.hasSuffix(other.end) || other.end.hasSuffix(end))
  }
}

/// The two forms by which `hosts` can name a host, in lower case.
struct MatchedName {
  let whole: String
  /// The part before the first dot, as `hostname -s` prints it.
  let short: String

  init(_ nickname: String) {
    whole = nickname.lowercased()
    short = String(whole.prefix { $0 != "." })
  }
}
