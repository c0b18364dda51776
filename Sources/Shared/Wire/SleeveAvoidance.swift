// SPDX-License-Identifier: Apache-2.0

/// What the datagrams of a sleeve path avoid, because probes have found it broken.
public struct SleeveAvoidance: BitwiseCopyable, Sendable, Equatable {
  /// One bit for each lane whose source port is not used.
  public var lanePorts: UInt64
  /// Whether the datagrams that would leave from the mesh port take a lane's port.
  public var meshPort: Bool
  /// Whether each datagram is sent by itself, without UDP GSO.
  public var segmentation: Bool

  @inlinable
  public init(lanePorts: UInt64 = 0, meshPort: Bool = false, segmentation: Bool = false) {
    (self.lanePorts, self.meshPort, self.segmentation) = (lanePorts, meshPort, segmentation)
  }

  @inlinable public var hasPorts: Bool { lanePorts != 0 || meshPort }
}

// Sleeve does not read a template's total length, nor its bytes 40 to 45 and 49. The first two
// hold `lanePorts`, and the last holds flags, so that an endpoint's record need not grow.
extension VXLANTemplate {
  /// The result can write only the headers of sleeve.
  public init(_ other: VXLANTemplate, avoiding avoidance: SleeveAvoidance) {
    (word0, word1, word3, word4) = (other.word0, other.word1, other.word3, other.word4)
    (partialSum, classProbe) = (other.partialSum, other.classProbe)
    (copiedClass, extraLength) = (other.copiedClass, other.extraLength)
    word2 = other.word2 & ~0xFFFF | avoidance.lanePorts & 0xFFFF
    word5 = other.word5 & 0xFFFF_0000_0000_0000 | avoidance.lanePorts >> 16
    var flags: UInt16 = avoidance.hasPorts ? 0x100 : 0
    if avoidance.meshPort { flags |= 0x200 }
    if avoidance.segmentation { flags |= 0x400 }
    word6 = other.word6 & 0xFF | flags
  }

  @inlinable public var avoidsPorts: Bool { word6 & 0x100 != 0 }
  @inlinable public var avoidsMeshPort: Bool { word6 & 0x200 != 0 }
  @inlinable public var avoidsSegmentation: Bool { word6 & 0x400 != 0 }
  /// Valid only if `avoidsPorts`.
  @inlinable public var avoidedLanePorts: UInt64 { word5 << 16 | word2 & 0xFFFF }
}

/// The control frames that fill a test of UDP GSO. They are shorter than any MTU probe.
public enum SegmentationPadding {
  /// The length of the frames that leave in one GSO packet.
  @inlinable public static var batchedLength: Int { 400 }
  /// The length of the frames that leave one by one.
  @inlinable public static var singleLength: Int { 401 }
  /// Enough for a packet socket to use GSO.
  @inlinable public static var count: Int { 10 }
}
