// SPDX-License-Identifier: Apache-2.0

/// A host's nickname in lower case, in which `*` stands for any text.
struct HostPattern: Hashable, Sendable {
  static let all = HostPattern("*")

  /// The texts around the stars; never empty.
  private let parts: [Substring]

  init(_ text: String) {
    parts = text.lowercased().split(separator: "*" as Character, omittingEmptySubsequences: false)
  }

  private var start: Substring { parts[0] }
  private var end: Substring { parts[parts.count - 1] }

  func matches(_ name: String) -> Bool {
    guard parts.count > 1 else { return name == start }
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
    if parts.count == 1 { return other.matches(String(start)) }
    if other.parts.count == 1 { return matches(String(other.start)) }
    return (start.hasPrefix(other.start) || other.start.hasPrefix(start))
      && (end.hasSuffix(other.end) || other.end.hasSuffix(end))
  }
}
