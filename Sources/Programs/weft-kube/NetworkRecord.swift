// SPDX-License-Identifier: Apache-2.0

import Inet

/// The cluster's network, as the ConfigMap `weft-network` records it. The keys are persisted.
struct NetworkRecord: Equatable {
  /// Whether the cluster uses the keys of its Nodes.
  enum Encryption: String {
    case off
    /// Hosts without a key are still accepted.
    case starting
    case on
  }

  static let name: String = "weft-network"
  private static let formerRangeCountMax: Int = 8

  private(set) var range: IPv4Prefix
  /// False only if no node can have a ring of `range`.
  var isDivided: Bool
  var encryption: Encryption = .off
  /// Whether hosts without a key need Weave Net's password while the encryption is `starting`.
  var hasWeavePassword: Bool = false
  /// The ranges before changes of `WEFT_RANGE`, oldest first.
  private(set) var formerRanges: [IPv4Prefix] = []
  /// Raised by each write. Two writes that changed nothing would both succeed.
  var generation: UInt32 = 0

  init(range: IPv4Prefix, isDivided: Bool) {
    self.range = range
    self.isDivided = isDivided
  }

  /// Returns nil for the empty ConfigMap that the chart creates.
  init?(data: [String: String]) throws(KubeError) {
    guard let text: String = data["range"] else { return nil }
    guard let range = Settings.network(text).flatMap(IPv4Prefix.init) else {
      throw KubeError(
        "the range '\(text.prefix(64))' in the ConfigMap \(Self.name) is not a network: delete "
          + "that key, and use WEFT_RANGE to choose a range")
    }
    self.init(range: range, isDivided: data["divided"] != "false")
    let former: [Substring] = data["former-ranges"]?.split(separator: ",") ?? []
    formerRanges = former.compactMap { IPv4Prefix(String($0)) }
    encryption = data["encryption"].map { Encryption(rawValue: $0) ?? .on } ?? .off
    hasWeavePassword = data["weave-password"] == "true"
    generation = data["generation"].flatMap { UInt32($0) } ?? 0
  }

  var data: [String: String] {
    [
      "range": "\(range)", "divided": "\(isDivided)", "generation": "\(generation)",
      "former-ranges": formerRanges.map(\.description).joined(separator: ","),
      "encryption": encryption.rawValue, "weave-password": "\(hasWeavePassword)",
    ]
  }

  mutating func move(to new: IPv4Prefix) {
    formerRanges = (formerRanges + [range]).filter { $0 != new }.suffix(Self.formerRangeCountMax)
    range = new
  }
}

/// The record as one request has read it.
struct VersionedRecord {
  /// Nil while the ConfigMap is empty.
  var record: NetworkRecord?
  /// The ConfigMap's resource version.
  var version: String
}

/// The annotation that a node puts on its Node before its weftd can learn a ring. The text is
/// persisted.
struct NetworkMark: Equatable, CustomStringConvertible {
  static let key: String = "weft.network"

  var range: IPv4Prefix
  /// False may be outdated, because weftd also learns the ring while the API server is down.
  var hasRing: Bool

  var description: String { "\(range) \(hasRing ? "joined" : "waiting")" }
}

extension NetworkMark {
  /// Ignores further words, which later versions may add.
  init?(_ text: String) {
    let words: [Substring] = text.split(separator: " ")
    guard let first = words.first, let valid: String = Settings.network(String(first)),
      let range = IPv4Prefix(valid)
    else { return nil }
    self.init(range: range, hasRing: words.dropFirst().first != "waiting")
  }
}
