// SPDX-License-Identifier: Apache-2.0

/// A URL path template with placeholders, like `/ip/{id}/{ip}`.
struct PathPattern: Sendable, Equatable, CustomStringConvertible {
  /// A request path, split once for matching against all patterns.
  struct Path {
    fileprivate let parts: [Substring]
    fileprivate let hasEmptyPart: Bool

    var first: Substring? { parts.first }

    init(_ text: String) {
      let all: [Substring] = text.split(separator: "/", omittingEmptySubsequences: false)
      parts = all.filter { !$0.isEmpty }
      hasEmptyPart = all.dropFirst().dropLast().contains { $0.isEmpty }
    }
  }

  let description: String
  /// The path segments; nil marks a placeholder.
  private let segments: [Substring?]

  init(_ description: String) {
    self.description = description
    segments = description.split(separator: "/").map { $0.hasPrefix("{") ? nil : $0 }
  }

  /// Returns the placeholder values, still percent-encoded, or nil if `path` does not match.
  ///
  /// A trailing slash is ignored. Patterns with placeholders reject empty segments, which would
  /// shift the later values.
  func parts(of path: Path) -> [Substring]? {
    guard segments.count == path.parts.count else { return nil }
    var parts: [Substring] = []
    for (piece, part) in zip(segments, path.parts) {
      if piece == nil {
        parts.append(part)
      } else if piece != part {
        return nil
      }
    }
    return parts.isEmpty || !path.hasEmptyPart ? parts : nil
  }
}
