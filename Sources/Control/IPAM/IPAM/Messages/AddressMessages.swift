// SPDX-License-Identifier: Apache-2.0

internal import Gob
internal import Inet

/// How an IPAM gossip message was delivered.
public enum GossipDeliveryMode: Sendable, Hashable {
  /// From neighbour to neighbour.
  case gossip
  case broadcast
  case unicast
}

/// The first byte of an IPAM unicast. Weave Net routers tolerate no other values.
enum IPAMUnicastKind: UInt8 {
  /// A request for address space within a range.
  case request = 0
  /// The sender's full IPAM state.
  case state = 1
  /// The sender has no free space in the requested range.
  case refusal = 2
}

/// A peer's full IPAM state, as gossiped.
struct IPAMGossipState: Equatable {
  /// The sender's clock in Unix seconds; ignored on receipt.
  var time = 0
  /// The nicknames of all peers that run IPAM.
  var nicknames: [PeerName: String] = [:]
  /// The Paxos votes; nil from observers and once a ring exists.
  var votes: [PaxosNodeID: PaxosVote]?
  /// The division of the allocation range among peers; nil before the initial consensus.
  var ring: AddressRing?
}

extension AddressRange {
  private static let type = GobType.structure(
    name: "Range", fields: [GobField("Start", .uint), GobField("End", .uint)])

  /// The gob encoding, as sent after a `IPAMUnicastKind` byte.
  var gob: [UInt8] {
    var encoder = GobEncoder()
    encoder.encode(
      .structure(["Start": .uint(UInt64(start)), "End": .uint(UInt64(end))]), as: Self.type)
    return encoder.bytes
  }

  init(gob: [UInt8]) throws(AddressError) {
    let structure = try GobReader.structure(gob)
    let (start, end) = try GobReader.reading { () throws(GobError) in
      (try structure.uint("Start"), try structure.uint("End"))
    }
    guard let start = UInt32(exactly: start), let end = UInt32(exactly: end), start < end else {
      throw .malformed("a range from \(start) to \(end)")
    }
    self.init(start, end)
  }
}

/// Gob decoding helpers that convert `GobError` to `AddressError`.
enum GobReader {
  /// Decodes the first value of a stream as a struct.
  static func structure(_ gob: [UInt8]) throws(AddressError) -> GobStructure {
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
