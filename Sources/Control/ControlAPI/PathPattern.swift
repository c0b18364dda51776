// SPDX-License-Identifier: Apache-2.0

/// A path with places for parts, as in `/ip/{id}/{ip}`.
struct PathPattern: Sendable, Equatable, CustomStringConvertible {
  /// The path of a request, taken apart once for all patterns.
  struct Path {
    fileprivate let parts: [Substring]
    fileprivate let hasEmptyPart: Bool

    init(_ text: String) {
      let all: [Substring] = text.split(separator: "/", omittingEmptySubsequences: false)
      parts = all.filter { !$0.isEmpty }
      hasEmptyPart = all.dropFirst().dropLast().contains { $0.isEmpty }
    }
  }

  /// As it is listed.
  let description: String
  /// What stands between its slashes; nil for a place.
  private let pieces: [Substring?]

  init(_ description: String) {
    self.description = description
    pieces = description.split(separator: "/").map { $0.hasPrefix("{") ? nil : $0 }
  }

  /// What stands in the places, in order and still encoded; nil if `path` is another one.
  ///
  /// A slash at the end means nothing. A path with places has no others to spare, or a part that
  /// somebody left empty would become the next one.
  func parts(of path: Path) -> [Substring]? {
    guard pieces.count == path.parts.count else { return nil }
    var parts: [Substring] = []
    for (piece, part) in zip(pieces, path.parts) {
      if piece == nil {
        parts.append(part)
      } else if piece != part {
        return nil
      }
    }
    return parts.isEmpty || !path.hasEmptyPart ? parts : nil
  }
}
