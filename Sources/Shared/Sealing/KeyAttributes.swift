// SPDX-License-Identifier: Apache-2.0

/// A key's non-secret properties, packed into one word. Zero means no key.
struct KeyAttributes: BitwiseCopyable, Equatable {
  /// Bit 0: in use; 1: transmit key; 2: ESP; 4 and 5: cipher suite; 32 and up: key ID.
  let bits: UInt64

  static let none = KeyAttributes(bits: 0)

  private static let useBit: UInt64 = 1
  private static let sealingBit: UInt64 = 1 << 1
  private static let espBit: UInt64 = 1 << 2
  private static let suiteShift: UInt64 = 4
  private static let identifierShift: UInt64 = 32

  @inline(__always)
  init(bits: UInt64) { self.bits = bits }

  init(_ key: FrameKey) {
    let mask = key.layout == .esp ? UInt64(UInt32.max) : EncryptedPacketLayout.identifierMask
    bits =
      KeyAttributes.useBit
      | (key.isEncrypting ? KeyAttributes.sealingBit : 0)
      | (key.layout == .esp ? KeyAttributes.espBit : 0)
      | UInt64(key.suite.rawValue) << KeyAttributes.suiteShift
      | (UInt64(key.identifier) & mask) << KeyAttributes.identifierShift
  }

  @inline(__always)
  var isInUse: Bool { bits & KeyAttributes.useBit != 0 }

  /// Whether this is an installed transmit key.
  @inline(__always)
  var seals: Bool {
    let both = KeyAttributes.useBit | KeyAttributes.sealingBit
    return bits & both == both
  }

  /// Whether this is an installed receive key.
  @inline(__always)
  var opens: Bool { isInUse && bits & KeyAttributes.sealingBit == 0 }

  @inline(__always)
  var isESP: Bool { bits & KeyAttributes.espBit != 0 }

  @inline(__always)
  var suite: CipherSuite {
    switch bits >> KeyAttributes.suiteShift & 3 {
    case 0: .secretbox
    case 1: .aes256gcm
    default: .chacha20poly1305
    }
  }

  @inline(__always)
  var isSecretbox: Bool { bits >> KeyAttributes.suiteShift & 3 == 0 }

  /// The ESP SPI, or bits 56 to 62 of the sleeve sequence field.
  @inline(__always)
  var identifier: UInt32 { UInt32(truncatingIfNeeded: bits >> KeyAttributes.identifierShift) }

  /// The combined length of header and tag.
  @inline(__always)
  var overhead: Int {
    isESP ? EncryptedPacketLayout.espOverhead : EncryptedPacketLayout.sleeveOverhead
  }

  /// Returns the sequence that numbers a packet. Only DF sleeve datagrams with a key identifier
  /// have lanes.
  @inline(__always)
  func sequence(lane: UInt8, isFragmentable: Bool) -> PacketSequence {
    guard !isESP else { return PacketSequence(lane: 0) }
    return isFragmentable ? .fragmentable : PacketSequence(lane: isSecretbox ? 0 : lane)
  }

  /// The exclusive upper bound on sequence numbers.
  @inline(__always)
  var numberLimit: UInt64 {
    isESP || isSecretbox ? SharedReplayWindow.numberLimit : EncryptedPacketLayout.countLimit
  }
}

/// Identifies one of a key's sequences of packet numbers, each with a counter and a replay window.
struct PacketSequence: BitwiseCopyable, Equatable {
  /// The lane of DF packets, or `EncryptedPacketLayout.laneCount` for fragmentable datagrams.
  let index: UInt8

  static var count: Int { EncryptedPacketLayout.laneCount + 1 }
  static var all: [PacketSequence] { (0..<count).map { PacketSequence(index: UInt8($0)) } }
  static var fragmentable: PacketSequence { PacketSequence(index: .max) }

  @inline(__always)
  init(index: UInt8) { self.index = min(index, UInt8(EncryptedPacketLayout.laneCount)) }

  @inline(__always)
  init(lane: UInt8) { index = lane & UInt8(EncryptedPacketLayout.laneCount - 1) }

  /// The bits of the sleeve sequence field that make the nonces of different sequences distinct.
  @inline(__always)
  var fieldBits: UInt64 {
    self == .fragmentable
      ? 0
      : EncryptedPacketLayout.unfragmentableBit | UInt64(index) << EncryptedPacketLayout.laneShift
  }
}

/// Field offsets and sizes of encrypted packets.
enum EncryptedPacketLayout {
  /// The length of the sender name that starts a sleeve datagram.
  static let nameLength = 6
  /// The offset of the sleeve sequence field.
  static let numberOffset = 6
  /// The offset of the sleeve authentication tag.
  static let tagOffset = 14
  /// The offset of the sleeve ciphertext.
  static let sleeveOverhead = 30
  /// Set in the sleeve sequence field of DF datagrams.
  static let unfragmentableBit: UInt64 = 1 << 63
  /// The position of the key identifier in the sleeve sequence field. Unused by secretbox.
  static let identifierShift: UInt64 = 56
  static let identifierMask: UInt64 = 0x7F
  /// The position of the lane in the sleeve sequence field. Unused by secretbox.
  static let laneShift: UInt64 = 50
  static let laneCount: Int = 64
  /// The counter bits of the sleeve sequence field. Unused by secretbox.
  static let countMask: UInt64 = 1 << 50 - 1
  /// The counter's exclusive limit, with enough margin that concurrent reservations cannot
  /// overflow.
  static let countLimit: UInt64 = 1 << 50 - 1 << 32

  /// The offset of the low 32 bits of the ESP sequence number.
  static let lowHalfOffset = 4
  /// The offset of the ESP IV.
  static let vectorOffset = 8
  /// The offset of the ESP ciphertext.
  static let espTextOffset = 16
  /// The combined length of the ESP header, IV and tag.
  static let espOverhead = 32

  static let tagLength = 16
}

/// Reconstructs a 64-bit ESP sequence number from the low 32 bits on the wire.
enum ExtendedSequenceNumber {
  /// RFC 4303's W: how far behind the newest a number is still read as late rather than as wrapped.
  ///
  /// Much larger than the replay window, so that old packets count as replayed instead of failing
  /// authentication. Three times as many numbers remain ahead.
  private static let reach: UInt32 = 1 << 30

  /// Derives the higher half from the newest number that was accepted (RFC 4303, appendix A2.2).
  @inline(__always)
  static func full(low: UInt32, newest: UInt64) -> UInt64 {
    let newestLow = UInt32(truncatingIfNeeded: newest)
    let newestHigh = newest >> 32
    let bottom = newestLow &- (reach - 1)
    if newestLow >= reach - 1 {
      return (low >= bottom ? newestHigh : newestHigh &+ 1) << 32 | UInt64(low)
    }
    // A late packet may precede the last wrap, unless there has been none.
    let isBefore = low >= bottom && newestHigh > 0
    return (isBefore ? newestHigh &- 1 : newestHigh) << 32 | UInt64(low)
  }
}

/// The usage counters of a key.
public struct KeyUsageCounters: Sendable, Equatable {
  /// The length from which an encrypted packet is long. Shorter ones fit any path's MTU.
  @inlinable public static var longLength: Int { 512 }

  /// Packets encrypted.
  public var sealed: UInt64 = 0
  /// Those of `sealed` that were long, or segments of a GSO packet.
  public var sealedLong: UInt64 = 0
  /// The total length of the `sealed` packets, with their headers and tags.
  public var sealedBytes: UInt64 = 0
  /// The broadcast and multicast frames among those that were encrypted.
  public var flooded: UInt64 = 0
  /// Packets decrypted successfully.
  public var opened: UInt64 = 0
  /// The total length of the `opened` packets, with their headers and tags.
  public var openedBytes: UInt64 = 0
  /// Packets that failed authentication.
  public var notAuthentic: UInt64 = 0
  /// Packets that were duplicates or older than the replay window.
  public var replayed: UInt64 = 0
  /// The highest sequence number issued or accepted, summed over the lanes.
  public var newestNumber: UInt64 = 0

  public init() {}

  public mutating func add(_ other: KeyUsageCounters) {
    sealed &+= other.sealed
    sealedLong &+= other.sealedLong
    sealedBytes &+= other.sealedBytes
    openedBytes &+= other.openedBytes
    flooded &+= other.flooded
    opened &+= other.opened
    notAuthentic &+= other.notAuthentic
    replayed &+= other.replayed
    newestNumber = max(newestNumber, other.newestNumber)
  }
}
