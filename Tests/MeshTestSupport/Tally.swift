// SPDX-License-Identifier: Apache-2.0

public import Inet
public import Mesh

/// The owner of a made-up channel, as one is written: each peer has a counter, everybody knows all
/// of them, and of two values of a counter the higher one is the newer one.
///
/// Besides counters there are words, which are said to everybody or to one peer and remembered.
///
/// On the wire a message is one byte, `c` or `w`, and then counters, each as the peer's name (6
/// bytes) and its value (8), or a word. Messages of another kind are for newer peers than this one.
public struct Tally: Sendable {
  /// The channel.
  public static let channel = GossipChannel("tally")

  /// Whose counter is ours.
  public let own: PeerName
  /// The counters of all peers that are there; those without one are at 0.
  public private(set) var counts: [PeerName: UInt64] = [:]
  /// The peers that are there, without us.
  public private(set) var others: Set<PeerName> = []
  /// What was heard of words, in order.
  public private(set) var words: [GossipMessage] = []
  /// Whoever was forgotten, in order.
  public private(set) var forgotten: [PeerName] = []

  /// Begins at 0, alone.
  public init(own: PeerName) { self.own = own }

  /// What all counted together.
  public var sum: UInt64 { counts.values.reduce(0, &+) }

  /// Counts one more.
  public mutating func count() -> MeshInput {
    let count = counts[own, default: 0]
    counts[own] = count == .max ? count : count + 1
    return .sendGossip(Self.channel, Self.payload(counts.filter { $0.key == own }), to: .neighbours)
  }

  /// Says a word.
  public func say(_ word: String, to audience: GossipRecipients) -> MeshInput {
    .sendGossip(Self.channel, Array("w\(word)".utf8), to: audience)
  }

  /// Takes what the mesh wants, and answers.
  public mutating func take(_ effect: MeshEffect) -> MeshInput? {
    switch effect {
    case .heard(let message) where message.channel == Self.channel: return handle(message)
    case .stateWanted(Self.channel, let audience):
      let lacked = counts.filter { audience.lacks(Self.hash($0.key).bucket) }
      return lacked.isEmpty ? nil : .sendGossip(Self.channel, Self.payload(lacked), to: audience)
    case .digestWanted(Self.channel):
      var digest = GossipDigest()
      for (name, count) in counts {
        digest.insert(Self.hash(name, count).value, into: Self.hash(name).bucket)
      }
      return .digest(Self.channel, digest)
    case .peersFound(let names): others.formUnion(names)
    case .peersForgotten(let names):
      forgotten += names
      for name in names {
        others.remove(name)
        counts[name] = nil
      }
    default: break
    }
    return nil
  }

  private static func hash(_ name: PeerName, _ count: UInt64 = 0) -> GossipHash {
    var hash = GossipHash()
    hash.add(name.bits)
    hash.add(count)
    return hash
  }

  private mutating func handle(_ message: GossipMessage) -> MeshInput? {
    let body = message.payload.dropFirst()
    switch message.payload.first {
    case UInt8(ascii: "c"):
      guard body.count % 14 == 0 else { return .refuse(message, problem: "half a counter") }
      let news = merge(body)
      return news.isEmpty ? nil : .sendGossip(Self.channel, Self.payload(news), to: message.onward)
    case UInt8(ascii: "w"):
      words.append(message)
      return .sendGossip(Self.channel, message.payload, to: message.onward)
    case nil: return .refuse(message, problem: "nothing")
    default: return nil
    }
  }

  /// Takes what is higher than known; gives back that alone.
  private mutating func merge(_ entries: ArraySlice<UInt8>) -> [PeerName: UInt64] {
    var news: [PeerName: UInt64] = [:]
    for start in stride(from: entries.startIndex, to: entries.endIndex, by: 14) {
      let name = PeerName(octets: entries[start..<start + 6]) ?? .unknown
      let count = entries[start + 6..<start + 14].reduce(0) { $0 << 8 | UInt64($1) }
      // As many peers as anybody makes up would fill the memory.
      guard name == own || others.contains(name), count > counts[name, default: 0] else { continue }
      counts[name] = count
      news[name] = count
    }
    return news
  }

  /// Counters on the wire.
  public static func payload(_ counts: [PeerName: UInt64]) -> [UInt8] {
    var bytes = [UInt8(ascii: "c")]
    for (name, count) in counts.sorted(by: { $0.key < $1.key }) {
      bytes += name.octets + (0..<8).map { UInt8(truncatingIfNeeded: count >> (56 - 8 * $0)) }
    }
    return bytes
  }
}
