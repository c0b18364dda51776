// SPDX-License-Identifier: Apache-2.0

internal import Gob
internal import Inet

/// How a message travels.
public enum GossipDeliveryMode: Sendable, Hashable {
  /// From neighbour to neighbour.
  case gossip
  /// From one peer to all others.
  case broadcast
  /// From one peer to us alone.
  case unicast
}

/// The first byte of what is said to one peer; a router of Weave Net endures no others.
enum UnicastKind: UInt8 {
  /// A peer wants space of a range.
  case request = 0
  /// The state of a peer.
  case state = 1
  /// A peer has no space of a range to give.
  case refusal = 2
}

/// What a peer knows.
struct IPAMGossipState: Equatable {
  /// Seconds since 1970; nobody looks at it.
  var time = 0
  /// Every peer that takes part, with what people call it.
  var nicknames: [PeerName: String] = [:]
  /// Before there is a ring, the votes; nil from those who have none.
  var votes: [PaxosNodeID: PaxosVote]?
  var ring: AddressRing?
}

extension AddressRange {
  private static let type = GobType.structure(
    name: "Range", fields: [GobField("Start", .uint), GobField("End", .uint)])

  /// As it travels behind a unicast's kind.
  var gob: [UInt8] {
    var encoder = GobEncoder()
    encoder.encode(
      .structure(["Start": .uint(UInt64(start)), "End": .uint(UInt64(end))]), as: Self.type)
    return encoder.bytes
  }

  init(gob: [UInt8]) throws(AddressError) {
    let structure = try GobReader.structure(gob, "a range")
    let (start, end) = try GobReader.reading { () throws(GobError) in
      (try structure.uint("Start"), try structure.uint("End"))
    }
    guard let start = UInt32(exactly: start), let end = UInt32(exactly: end), start < end else {
      throw .malformed("a range from \(start) to \(end)")
    }
    self.init(start, end)
  }
}

/// Turns what is wrong with a stream into an error of this module.
enum GobReader {
  /// The one structure of a stream.
  static func structure(_ gob: [UInt8], _ what: String) throws(AddressError) -> GobStructure {
    try reading { () throws(GobError) in
      var decoder = GobDecoder(gob)
      guard let value = try decoder.next() else { throw GobError(.truncated, offset: 0) }
      return try value.structure(at: decoder.valueOffset)
    }
  }

  static func reading<Value>(_ read: () throws(GobError) -> Value) throws(AddressError) -> Value {
    do { return try read() } catch { throw .malformed(error.description) }
  }
}

extension GobValue {
  static func structure(_ fields: KeyValuePairs<String, GobValue>) -> GobValue {
    .structure(GobStructure(fields))
  }
}
