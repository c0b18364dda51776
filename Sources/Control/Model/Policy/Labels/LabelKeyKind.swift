// SPDX-License-Identifier: Apache-2.0

import TOML

/// What Weft makes of the key of a container's label (docs/reference/labels.md, "Invalid labels").
///
/// Keep the classification stable: weftd reads the labels of running containers again at each
/// start, so a change would block or unblock their traffic in an upgrade.
enum LabelKeyKind: Equatable {
  case known(NetworkLabels.Key)
  /// A misspelling of a known key, or a key that seems to restrict. The container is blocked.
  case invalid(meant: NetworkLabels.Key?)
  /// Any other key that begins with `weft.`. It has no effect, and is reported.
  case unknown
  /// A key that is unrelated to Weft.
  case ordinary

  /// The keys that Weft sets or reads for other purposes.
  private static let otherKeys: Set<String> = ["weft.names", "weft.own", "weft.proxy"]
  private static let words: KeyValuePairs<String, NetworkLabels.Key> = [
    "allow": .allow, "ingress": .allow, "egress": .egress, "service": .service, "publish": .publish,
  ]
  private static let restrictingStems: [String] = [
    "deny", "block", "restrict", "isolat", "polic", "firewall", "internal", "private", "bound",
  ]

  init(_ text: String) {
    self = NetworkLabels.Key(rawValue: text).map(Self.known) ?? Self.classify(text)
  }

  private static func classify(_ text: String) -> LabelKeyKind {
    let given: String = text.drop(while: \.isWhitespace).prefix(128).lowercased()
    guard given.prefix(4).sorted() == "weft".sorted(), !otherKeys.contains(text) else {
      return .ordinary
    }
    let rest: Substring = given.dropFirst(4).drop { !$0.isLetter }
      .prefix { $0 != ":" && !$0.isWhitespace }
    let editCountMax: Int = rest.utf8.count < 6 ? 1 : 2
    for (word, key) in words
    where editDistance(Array(rest.utf8), Array(word.utf8)) <= editCountMax {
      return .invalid(meant: key)
    }
    // `weftlab.policy` belongs to another program.
    guard given.hasPrefix("weft"), given.dropFirst(4).first?.isLetter == false else {
      return .ordinary
    }
    // In `egress.allow`, the direction decides.
    for (word, key) in words.reversed()
    where [.allow, .egress].contains(key) && rest.contains(word) {
      return .invalid(meant: key)
    }
    if restrictingStems.contains(where: { rest.contains($0) }) { return .invalid(meant: nil) }
    return given.hasPrefix("weft.") ? .unknown : .ordinary
  }

  /// Whether the label is part of the container's `NetworkLabels`.
  var isDeclaring: Bool { self != .unknown && self != .ordinary }
}
