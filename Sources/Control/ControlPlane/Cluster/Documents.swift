// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Inet
internal import Policy
internal import Reports

/// One thing that all hosts know; the names of its fields are stored.
///
/// On the wire it is a line, `kind name version writer body`, so that only news cost decoding.
struct Document: Codable, Equatable {
  /// What its body is.
  enum Kind: String, Codable {
    /// A `NetworkPolicy`, by its namespace and name.
    case policy
    /// A `BalancedService`, by its name.
    case service
    /// A `Roster`, by the name of its host.
    case host
  }

  let kind: Kind
  let name: String
  /// Milliseconds since 1970 by its writer's clock, and more than the version before.
  let version: Int
  let writer: PeerName
  /// JSON on one line; empty if it was removed.
  let body: String

  /// What no other one has.
  var key: String { "\(kind.rawValue) \(name)" }
  /// About how many bytes it takes.
  var size: Int { 64 + name.utf8.count + body.utf8.count }

  /// Of two with one key every host keeps the same.
  func replaces(_ other: Document) -> Bool {
    (version, writer, body) > (other.version, other.writer, other.body)
  }

  /// Nil if it was removed, or cannot be read.
  func value<Value: Decodable>(_ type: Value.Type) -> Value? {
    try? JSONForm.decode(type, from: Data(body.utf8))
  }

  /// The body for a value.
  static func body(_ value: some Encodable) -> String {
    String(decoding: (try? JSONForm.compact(value)) ?? Data(), as: UTF8.self)
  }

  /// One message.
  static func payload(_ documents: [Document]) -> [UInt8] {
    Array(documents.map { "\($0.key) \($0.version) \($0.writer) \($0.body)\n" }.joined().utf8)
  }

  /// Those of a message, without kinds of later versions; nil if it is none.
  static func read(_ payload: [UInt8]) -> [Document]? {
    var (documents, rest): ([Document], ArraySlice<UInt8>) = ([], payload[...])
    while let end = rest.firstIndex(of: UInt8(ascii: "\n")) {
      let words = rest[..<end]
        .split(separator: UInt8(ascii: " "), maxSplits: 4, omittingEmptySubsequences: false)
        .map { String(decoding: $0, as: UTF8.self) }
      rest = rest[(end + 1)...]
      guard words.count == 5, 1...512 ~= words[1].utf8.count,
        words[1].utf8.allSatisfy({ 0x21...0x7E ~= $0 }), let version = Int(words[2]), version >= 0,
        let writer = PeerName(words[3])
      else { return nil }
      guard let kind = Kind(rawValue: words[0]) else { continue }
      guard kind != .host || words[1] == "\(writer)" else { return nil }
      documents.append(
        Document(kind: kind, name: words[1], version: version, writer: writer, body: words[4]))
    }
    return rest.isEmpty ? documents : nil
  }
}

/// The newest of each document, and what they say.
struct Documents {
  /// Bytes of all policies and services.
  static let ruleSizeMax: Int = 4 << 20
  /// Bytes of all rosters; both together fit into what may wait for a neighbour.
  static let rosterSizeMax: Int = 8 << 20

  /// By key.
  private(set) var all: [String: Document] = [:]
  private(set) var policies: [String: NetworkPolicy] = [:]
  private(set) var services: [String: BalancedService] = [:]
  private(set) var rosters: [PeerName: Roster] = [:]
  /// The keys of those that are kept and passed on, and mean nothing here.
  private(set) var unreadable: Set<String> = []
  /// Bytes that are left for rosters (true) and for the others.
  private var room: [Bool: Int] = [true: rosterSizeMax, false: ruleSizeMax]

  /// Whether it is newer than what is known.
  func isNews(_ document: Document) -> Bool { all[document.key].map(document.replaces) ?? true }

  /// The next version of a document.
  func draft(
    _ kind: Document.Kind, _ name: String, _ body: String, by writer: PeerName, wallClock: Int
  ) -> Document {
    let last = min(all["\(kind.rawValue) \(name)"]?.version ?? 0, .max - 1)
    return Document(
      kind: kind, name: name, version: max(last + 1, wallClock * 1000), writer: writer, body: body)
  }

  /// Keeps a document; false if there is no room, which changes nothing.
  mutating func put(_ document: Document) -> Bool {
    let (key, isRoster) = (document.key, document.kind == .host)
    guard document.size <= room[isRoster, default: 0] + (all[key]?.size ?? 0) else { return false }
    drop(key)
    all[key] = document
    room[isRoster, default: 0] -= document.size
    if !document.body.isEmpty, !understand(document) { unreadable.insert(key) }
    return true
  }

  /// Forgets a document without a trace.
  mutating func drop(_ key: String) {
    guard let document = all.removeValue(forKey: key) else { return }
    room[document.kind == .host, default: 0] += document.size
    unreadable.remove(key)
    switch document.kind {
    case .policy: policies[document.name] = nil
    case .service: services[document.name] = nil
    case .host: rosters[document.writer] = nil
    }
  }

  private mutating func understand(_ document: Document) -> Bool {
    switch document.kind {
    case .policy:
      guard let policy = document.value(NetworkPolicy.self), policy.fullName == document.name
      else { return false }
      policies[document.name] = policy
    case .service:
      guard let service = document.value(BalancedService.self), service.name == document.name,
        service.prefix != nil, (try? service.validate()) != nil
      else { return false }
      services[document.name] = service
    case .host:
      guard let roster = document.value(Roster.self) else { return false }
      rosters[document.writer] = roster
    }
    return true
  }
}
