// SPDX-License-Identifier: Apache-2.0

import Inet

/// A relay's report on its own path to a peer: the second leg of a relayed path.
struct RelayLeg: Sendable, Equatable {
  struct Flags: OptionSet, Sendable {
    let rawValue: UInt8

    /// The peer answers the relay's pings, or at least sends packets.
    static let isUp = Flags(rawValue: 1)
    /// The peer has answered just now.
    static let isFresh = Flags(rawValue: 2)
    /// The relay uses no other relay for the peer, and is not about to.
    static let isStraight = Flags(rawValue: 4)
    /// The relay will keep sending straight to the peer for `PathTable.promiseLifetime`.
    static let isPromised = Flags(rawValue: 8)
    /// The relay's latest pings went unanswered.
    static let hasFailed = Flags(rawValue: 16)
    /// The round trip and the loss include those of a full queue.
    static let isFull = Flags(rawValue: 32)
  }

  var flags: Flags = []
  var quality: PathQuality?
  /// In bytes, with the Ethernet header.
  var frameLengthMax: UInt16 = 0
  /// Repeats the query's time, on the clock of the host that asked.
  var queriedAt: MeshInstant
}

/// The overlay control messages between neighbours with the feature `measured`.
enum PathMessage: Sendable, Equatable {
  static let subTag: UInt8 = 138

  /// The sender's addresses that may answer without hole punching.
  case addresses(PathCandidates)
  /// The source of a ping that did not come on the session's route.
  case seenAt(UnderlaySocketAddress)
  /// Measures TCP.
  case ping(UInt32)
  case pong(UInt32)
  case legQuery(PeerName, at: MeshInstant, isInBurst: Bool, wantsPromise: Bool)
  case leg(PeerName, RelayLeg)

  var bytes: [UInt8] {
    switch self {
    case .addresses(let candidates): return [0] + PathOffer(candidates: candidates).bytes
    case .seenAt(let address): return [1] + address.wireBytes
    case .ping(let sequence): return [2] + sequence.bigEndianBytes
    case .pong(let sequence): return [3] + sequence.bigEndianBytes
    case .legQuery(let name, let time, let isInBurst, let wantsPromise):
      let flags: UInt8 = (isInBurst ? 1 : 0) | (wantsPromise ? 2 : 0)
      return [4, flags] + name.octets + time.nanoseconds.bigEndianBytes
    case .leg(let name, let leg):
      var bytes: [UInt8] = [5, leg.flags.rawValue] + name.octets
      bytes += leg.queriedAt.nanoseconds.bigEndianBytes + leg.frameLengthMax.bigEndianBytes
      guard let quality: PathQuality = leg.quality else { return bytes }
      bytes += UInt32(clamping: quality.roundTrip.nanoseconds / 1000).bigEndianBytes
      bytes += UInt16(clamping: Int(quality.loss * 65_535)).bigEndianBytes
      return bytes + UInt16(clamping: Int(quality.sampleCount)).bigEndianBytes
    }
  }

  /// Returns nil for an unknown kind or a short message. Ignores trailing bytes.
  init?(_ bytes: [UInt8]) {
    var name: PeerName { PeerName(bits: UInt64(bigEndianBytes: bytes[2..<8])) }
    var time: MeshInstant { MeshInstant(nanoseconds: UInt64(bigEndianBytes: bytes[8..<16])) }
    switch (bytes.first, bytes.count) {
    case (0, _):
      guard let offer = PathOffer(Array(bytes.dropFirst())) else { return nil }
      self = .addresses(offer.candidates)
    case (1, _):
      guard let address = UnderlaySocketAddress(wireBytes: bytes.dropFirst()) else { return nil }
      self = .seenAt(address)
    case (2, 5...): self = .ping(UInt32(bigEndianBytes: bytes[1..<5]))
    case (3, 5...): self = .pong(UInt32(bigEndianBytes: bytes[1..<5]))
    case (4, 16...):
      self = .legQuery(
        name, at: time, isInBurst: bytes[1] & 1 != 0, wantsPromise: bytes[1] & 2 != 0)
    case (5, 18...):
      var leg = RelayLeg(
        flags: RelayLeg.Flags(rawValue: bytes[1]),
        frameLengthMax: UInt16(bigEndianBytes: bytes[16..<18]), queriedAt: time)
      if bytes.count >= 26 {
        leg.quality = PathQuality(
          roundTrip: .microseconds(UInt32(bigEndianBytes: bytes[18..<22])),
          loss: Double(UInt16(bigEndianBytes: bytes[22..<24])) / 65_535,
          sampleCount: Double(UInt16(bigEndianBytes: bytes[24..<26])))
      }
      self = .leg(name, leg)
    default: return nil
    }
  }
}
