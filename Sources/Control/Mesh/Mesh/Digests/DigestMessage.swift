// SPDX-License-Identifier: Apache-2.0

import Inet

/// A message of the digest protocol, which replaces full-state gossip between neighbours that
/// support it (docs/internals/wire.md). Lists are strictly sorted by peer name.
enum DigestMessage: Sendable, Equatable {
  /// Full or incremental peer descriptions.
  case changes([PeerDescriptionDelta])
  /// Advertises the versions of the peer descriptions that the sender has.
  case versions([PeerDescriptionVersion])
  /// Requests peer descriptions; the response is `changes`.
  case wanted([PeerName])
  /// The sender's digest total. With `wantsAnswer`, a receiver whose total differs replies.
  case total(GossipChannel, UInt64, wantsAnswer: Bool)
  /// Requests the items of all buckets that differ from this digest. They are sent as gossip.
  case pull(GossipChannel, GossipDigest)
  /// Completes a pull, with the sender's current digest total.
  case pulled(GossipChannel, UInt64)
  /// Requests the peers with late heartbeats. The response is `silent`, omitted if empty.
  case silentWanted
  /// The sender's neighbours whose heartbeats are late.
  case silent([PeerName])

  private enum Kind: UInt8 {
    case changes, versions, wanted, total, question, pull, pulled, silentWanted, silent
  }

  // MARK: Writing

  /// The wire encoding, excluding the message tag.
  var bytes: [UInt8] {
    var bytes: [UInt8] = []
    switch self {
    case .changes(let changes):
      bytes.append(Kind.changes.rawValue)
      for change in changes { bytes.put(change) }
    case .versions(let versions):
      bytes.append(Kind.versions.rawValue)
      for version in versions { bytes.put(version) }
    case .wanted(let names):
      bytes.append(Kind.wanted.rawValue)
      for name in names { bytes.put(name.bits, length: 6) }
    case .total(let channel, let total, let wantsAnswer):
      bytes.append((wantsAnswer ? Kind.question : Kind.total).rawValue)
      bytes.put(text: channel.name)
      bytes.put(total, length: 8)
    case .pull(let channel, let digest):
      bytes.append(Kind.pull.rawValue)
      bytes.put(text: channel.name)
      for (bucket, sum) in zip(UInt8.min...UInt8.max, digest.sums) where sum != 0 {
        bytes.append(bucket)
        bytes.put(sum, length: 8)
      }
    case .pulled(let channel, let total):
      bytes.append(Kind.pulled.rawValue)
      bytes.put(text: channel.name)
      bytes.put(total, length: 8)
    case .silentWanted: bytes.append(Kind.silentWanted.rawValue)
    case .silent(let names):
      bytes.append(Kind.silent.rawValue)
      for name in names { bytes.put(name.bits, length: 6) }
    }
    return bytes
  }

  // MARK: Reading

  /// Decodes a message. Returns nil for an unknown kind, for forward compatibility.
  init?(_ bytes: [UInt8]) throws(GossipError) {
    var reader = DigestReader(bytes: bytes)
    guard let kind = Kind(rawValue: try reader.byte()) else { return nil }
    switch kind {
    case .changes:
      self = .changes(try reader.list(\.peer.name) { one throws(GossipError) in try one.change() })
    case .versions:
      self = .versions(try reader.list(\.name) { one throws(GossipError) in try one.version() })
    case .wanted:
      self = .wanted(try reader.list(\.self) { one throws(GossipError) in try one.name() })
    case .total, .question:
      self = .total(
        GossipChannel(try reader.text()), try reader.number(length: 8),
        wantsAnswer: kind == .question)
    case .pull:
      let channel = GossipChannel(try reader.text())
      var digest = GossipDigest()
      while !reader.isAtEnd {
        let bucket: UInt8 = try reader.byte()
        digest.insert(try reader.number(length: 8), into: bucket)
      }
      self = .pull(channel, digest)
    case .pulled: self = .pulled(GossipChannel(try reader.text()), try reader.number(length: 8))
    case .silentWanted: self = .silentWanted
    case .silent:
      self = .silent(try reader.list(\.self) { one throws(GossipError) in try one.name() })
    }
  }
}

/// The flag bits of an encoded connection.
private enum EncodedConnectionFlag {
  static let outbound: UInt8 = 1
  static let established: UInt8 = 2
}

extension [UInt8] {
  fileprivate mutating func put(_ number: UInt64, length: Int) {
    for place in (0..<length).reversed() {
      append(UInt8(truncatingIfNeeded: number >> UInt64(8 * place)))
    }
  }

  /// Appends an unsigned LEB128 varint.
  fileprivate mutating func put(short number: UInt64) {
    var rest: UInt64 = number
    while rest > 0x7F {
      append(UInt8(truncatingIfNeeded: rest) | 0x80)
      rest >>= 7
    }
    append(UInt8(rest))
  }

  fileprivate mutating func put(text: String) {
    put(short: UInt64(text.utf8.count))
    append(contentsOf: text.utf8)
  }

  fileprivate mutating func put(_ version: PeerDescriptionVersion) {
    put(version.name.bits, length: 6)
    put(version.uid, length: 8)
    put(short: version.version)
  }

  fileprivate mutating func put(_ change: PeerDescriptionDelta) {
    put(PeerDescriptionVersion(of: change.peer))
    put(short: change.base)
    put(change.peer.shortID.map { UInt64($0.number) } ?? 0xFFFF, length: 2)
    put(text: change.peer.nickname)
    put(short: UInt64(change.peer.connections.count))
    for one in change.peer.connections {
      put(one.peer.bits, length: 6)
      append(
        (one.isOutbound ? EncodedConnectionFlag.outbound : 0)
          | (one.isEstablished ? EncodedConnectionFlag.established : 0))
      put(text: one.address)
    }
    put(short: UInt64(change.removed.count))
    for name in change.removed { put(name.bits, length: 6) }
  }
}

/// Decodes the fields of a `DigestMessage`.
private struct DigestReader {
  let bytes: [UInt8]
  var offset: Int = 0

  var isAtEnd: Bool { offset == bytes.count }

  private func fault(_ problem: String) -> GossipError {
    GossipError(channel: nil, problem: "\(problem) at byte \(offset) of a digest's message")
  }

  mutating func byte() throws(GossipError) -> UInt8 {
    guard !isAtEnd else { throw fault("truncated data") }
    offset += 1
    return bytes[offset - 1]
  }

  mutating func number(length: Int) throws(GossipError) -> UInt64 {
    var number: UInt64 = 0
    for _ in 0..<length { number = number << 8 | UInt64(try byte()) }
    return number
  }

  mutating func short() throws(GossipError) -> UInt64 {
    var number: UInt64 = 0
    for place in 0..<10 {
      let next: UInt8 = try byte()
      number |= UInt64(next & 0x7F) << UInt64(7 * place)
      if next < 0x80 { return number }
    }
    throw fault("a number of more than 64 bits")
  }

  mutating func text() throws(GossipError) -> String {
    let length: UInt64 = try short()
    guard length <= bytes.count - offset else { throw fault("truncated data") }
    offset += Int(length)
    return String(decoding: bytes[offset - Int(length)..<offset], as: UTF8.self)
  }

  mutating func name() throws(GossipError) -> PeerName { PeerName(bits: try number(length: 6)) }

  mutating func version() throws(GossipError) -> PeerDescriptionVersion {
    PeerDescriptionVersion(name: try name(), uid: try number(length: 8), version: try short())
  }

  mutating func change() throws(GossipError) -> PeerDescriptionDelta {
    var peer: PeerDescription = try version().outline
    let base: UInt64 = try short()
    peer.shortID = ShortID(try number(length: 2))
    peer.nickname = try text()
    peer.connections = try list(\.peer, count: try short()) { one throws(GossipError) in
      let (name, bits): (PeerName, UInt8) = (try one.name(), try one.byte())
      return PeerDescription.Connection(
        peer: name, address: try one.text(), isOutbound: bits & EncodedConnectionFlag.outbound != 0,
        isEstablished: bits & EncodedConnectionFlag.established != 0)
    }
    let removed: [PeerName] = try list(\.self, count: try short()) { one throws(GossipError) in
      try one.name()
    }
    return PeerDescriptionDelta(peer: peer, base: base, removed: removed)
  }

  /// Reads `count` items, or all remaining ones, and checks that they are sorted by peer name.
  mutating func list<Item>(
    _ name: (Item) -> PeerName, count: UInt64? = nil,
    _ read: (inout DigestReader) throws(GossipError) -> Item
  ) throws(GossipError) -> [Item] {
    var items: [Item] = []
    var last: PeerName = .unknown
    while count.map({ items.count < $0 }) ?? !isAtEnd {
      guard items.count < TopologyUpdate.peerCountMax else { throw fault("too many peers") }
      let item: Item = try read(&self)
      guard last < name(item) else { throw fault("a name out of order") }
      last = name(item)
      items.append(item)
    }
    return items
  }
}
