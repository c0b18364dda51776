// SPDX-License-Identifier: Apache-2.0

public import Inet
public import Mesh

/// An example gossip channel owner: one replicated counter per peer, where the higher value wins.
/// It also broadcasts, unicasts and records text messages ("words").
///
/// A message is the byte `c` followed by counters (6-byte peer name, 8-byte value), or `w` followed
/// by text. Other types are ignored for forward compatibility.
public struct Tally: Sendable {
  public static let channel = GossipChannel("tally")

  /// The local peer's name.
  public let own: PeerName
  /// The counters of known peers. A missing entry means 0.
  public private(set) var counts: [PeerName: UInt64] = [:]
  /// The known remote peers.
  public private(set) var others: Set<PeerName> = []
  /// The text messages received, in order.
  public private(set) var words: [GossipMessage] = []
  /// The peers removed from the topology, in order.
  public private(set) var forgotten: [PeerName] = []

  public init(own: PeerName) { self.own = own }

  public var sum: UInt64 { counts.values.reduce(0, &+) }

  public mutating func count() -> MeshInput {
    let count = counts[own, default: 0]
    counts[own] = count == .max ? count : count + 1
    return .sendGossip(Self.channel, Self.payload(counts.filter { $0.key == own }), to: .neighbours)
  }

  /// Returns the input that sends a text message.
  public func say(_ word: String, to audience: GossipRecipients) -> MeshInput {
    .sendGossip(Self.channel, Array("w\(word)".utf8), to: audience)
  }

  /// Handles a mesh effect and returns the response, if any.
  public mutating func take(_ effect: MeshEffect) -> MeshInput? {
    switch effect {
    case .gossipDelivered(let message) where message.channel == Self.channel: return handle(message)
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

  /// Merges received counters and returns those that increased.
  private mutating func merge(_ entries: ArraySlice<UInt8>) -> [PeerName: UInt64] {
    var news: [PeerName: UInt64] = [:]
    for start in stride(from: entries.startIndex, to: entries.endIndex, by: 14) {
      let name = PeerName(octets: entries[start..<start + 6]) ?? .unknown
      let count = entries[start + 6..<start + 14].reduce(0) { $0 << 8 | UInt64($1) }
      // Ignore unknown peers, so that forged names cannot exhaust memory.
      guard name == own || others.contains(name), count > counts[name, default: 0] else { continue }
      counts[name] = count
      news[name] = count
    }
    return news
  }

  /// Encodes a counter message.
  public static func payload(_ counts: [PeerName: UInt64]) -> [UInt8] {
    var bytes = [UInt8(ascii: "c")]
    for (name, count) in counts.sorted(by: { $0.key < $1.key }) {
      bytes += name.octets + (0..<8).map { UInt8(truncatingIfNeeded: count >> (56 - 8 * $0)) }
    }
    return bytes
  }
}
