// SPDX-License-Identifier: Apache-2.0

public import Gob

/// The key-value strings that peers exchange in the handshake.
public struct HandshakeFeatureMap: Sendable, Equatable {
  public var entries: [String: String]

  public init(_ entries: [String: String]) { self.entries = entries }

  public static let countMax = 256

  /// Decodes the first message of a session. Throws if it has more than `countMax` entries.
  public init(gob: [UInt8]) throws(GobError) {
    var limits = GobLimits()
    limits.valueCount = 4 * HandshakeFeatureMap.countMax
    var decoder = GobDecoder(gob, limits: limits)
    let value = try decoder.required()
    let offset = decoder.valueOffset
    let pairs = try value.map(at: offset)
    guard pairs.count <= HandshakeFeatureMap.countMax else {
      throw GobError(.tooLarge("\(pairs.count) features"), offset: offset)
    }
    entries = [:]
    for pair in pairs {
      entries[try pair.key.string(at: offset)] = try pair.value.string(at: offset)
    }
  }

  /// The gob encoding, with sorted keys.
  public var gob: [UInt8] {
    let pairs = entries.sorted { $0.key < $1.key }
    var encoder = GobEncoder()
    encoder.encode(
      .map(pairs.map { GobMapEntry(.string($0.key), .string($0.value)) }),
      as: .map(key: .string, element: .string))
    return encoder.bytes
  }
}
