// SPDX-License-Identifier: Apache-2.0

public import Gob
public import Inet

/// The wire format of a gossip message: channel, addressing and payload.
public struct GossipEnvelope: Sendable, Equatable {
  public var channel: String
  /// The originating peer; for hop-by-hop gossip, the sending neighbour.
  public var source: PeerName
  /// The recipient of a unicast; nil for other gossip.
  public var destination: PeerName?
  public var payload: [UInt8]

  public init(channel: String, source: PeerName, destination: PeerName?, payload: [UInt8]) {
    self.channel = channel
    self.source = source
    self.destination = destination
    self.payload = payload
  }

  /// The maximum length of a channel name in bytes.
  public static let channelLengthMax = 256

  /// The gob value limit: four fields, plus slack for unused type definitions.
  private static let valueCountMax = 64

  /// Decodes an envelope. Throws if the channel name exceeds `channelLengthMax`.
  public init(gob: [UInt8], isUnicast: Bool) throws(GobError) {
    var limits = GobLimits()
    limits.valueCount = GossipEnvelope.valueCountMax
    var decoder = GobDecoder(gob, limits: limits)
    channel = try decoder.required().string(at: decoder.valueOffset)
    guard channel.utf8.count <= GossipEnvelope.channelLengthMax else {
      let length = channel.utf8.count
      throw GobError(.tooLarge("a channel's name of \(length) bytes"), offset: decoder.offset)
    }
    source = try decoder.peerName()
    destination = isUnicast ? try decoder.peerName() : nil
    payload = try decoder.required().bytes(at: decoder.valueOffset)
  }

  public var gob: [UInt8] {
    var encoder = GobEncoder()
    encoder.encode(.string(channel), as: .string)
    encoder.encode(.uint(source.bits), as: .uint)
    if let destination { encoder.encode(.uint(destination.bits), as: .uint) }
    encoder.encode(.bytes(payload), as: .bytes)
    return encoder.bytes
  }
}

extension GobDecoder {
  /// Decodes the next value, throwing at the end of the stream.
  mutating func required() throws(GobError) -> GobValue {
    guard let value = try next() else { throw GobError(.truncated, offset: offset) }
    return value
  }

  fileprivate mutating func peerName() throws(GobError) -> PeerName {
    let number = try required().uint(at: valueOffset)
    guard number >> 48 == 0 else {
      throw GobError(.malformed("the peer name \(number)"), offset: valueOffset)
    }
    return PeerName(bits: number)
  }
}
