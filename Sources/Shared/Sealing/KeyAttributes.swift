// SPDX-License-Identifier: Apache-2.0

/// All that there is to know of a key but its secrets, in one word; zero is no key.
struct KeyAttributes: BitwiseCopyable, Equatable {
  let bits: UInt64

  /// No key.
  static let none = KeyAttributes(bits: 0)

  private static let useBit: UInt64 = 1
  private static let sealingBit: UInt64 = 1 << 1
  private static let espBit: UInt64 = 1 << 2
  private static let suiteShift: UInt64 = 4
  private static let identifierShift: UInt64 = 32

  @inline(__always)
  init(bits: UInt64) { self.bits = bits }

  init(_ key: FrameKey) {
    let mask = key.layout == .esp ? UInt64(UInt32.max) : PacketLayout.identifierMask
    bits =
      KeyAttributes.useBit
      | (key.isEncrypting ? KeyAttributes.sealingBit : 0)
      | (key.layout == .esp ? KeyAttributes.espBit : 0)
      | UInt64(key.suite.rawValue) << KeyAttributes.suiteShift
      | (UInt64(key.identifier) & mask) << KeyAttributes.identifierShift
  }

  @inline(__always)
  var isInUse: Bool { bits & KeyAttributes.useBit != 0 }

  /// Whether there is a key, for what we send.
  @inline(__always)
  var seals: Bool {
    let both = KeyAttributes.useBit | KeyAttributes.sealingBit
    return bits & both == both
  }

  /// Whether there is a key, for what the other end sends.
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

  /// ESP's SPI, or what bits 56 to 62 of the numbers of sleeve's datagrams are.
  @inline(__always)
  var identifier: UInt32 { UInt32(truncatingIfNeeded: bits >> KeyAttributes.identifierShift) }

  /// Bytes of a packet around its text.
  @inline(__always)
  var overhead: Int { isESP ? PacketLayout.espOverhead : PacketLayout.sleeveOverhead }

  /// The first number that is not given out.
  @inline(__always)
  var numberLimit: UInt64 {
    isESP || isSecretbox ? SharedReplayWindow.numberLimit : PacketLayout.countLimit
  }
}

/// Where the parts of sealed packets are.
enum PacketLayout {
  /// Bytes of the name that a datagram of sleeve begins with.
  static let nameLength = 6
  /// Where its number is.
  static let numberOffset = 6
  /// Where its tag is.
  static let tagOffset = 14
  /// Bytes before its text.
  static let sleeveOverhead = 30
  /// Set in its number if the underlay must not fragment it.
  static let unfragmentableBit: UInt64 = 1 << 63
  /// Where the identifier begins in its number; not with secretbox.
  static let identifierShift: UInt64 = 56
  /// Bits of the identifier.
  static let identifierMask: UInt64 = 0x7F
  /// Bits of the count in its number; not with secretbox.
  static let countMask: UInt64 = 1 << 56 - 1
  /// The first count that is not given out, so far from the end that threads that ask for more
  /// never get there.
  static let countLimit: UInt64 = 1 << 56 - 1 << 32

  /// Where the low half of ESP's number is.
  static let lowHalfOffset = 4
  /// Where ESP's IV is.
  static let vectorOffset = 8
  /// Where ESP's text is.
  static let espTextOffset = 16
  /// Bytes before ESP's text and, the tag, behind it.
  static let espOverhead = 32

  /// Bytes of a tag.
  static let tagLength = 16
}

/// The 64 bits of a number of ESP of which the packet has the lower half.
enum ExtendedSequenceNumber {
  /// How far behind the newest number one may be and still be taken for late, not for one that
  /// comes 2^32 later.
  ///
  /// It is the W of RFC 4303, and much more than what the window remembers, so that what is too old
  /// is told from what was changed. Ahead of the newest there are still three times as many.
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
    // What is late goes back over the border, but there is nothing before the first half.
    let isBefore = low >= bottom && newestHigh > 0
    return (isBefore ? newestHigh &- 1 : newestHigh) << 32 | UInt64(low)
  }
}

/// What was done with a key.
public struct KeyCounts: Sendable, Equatable {
  /// Packets that were sealed.
  public var sealed: UInt64 = 0
  /// Packets that were opened.
  public var opened: UInt64 = 0
  /// Packets that were changed on the way, or sealed with another key.
  public var notAuthentic: UInt64 = 0
  /// Packets that were opened before, or were too old to tell.
  public var replayed: UInt64 = 0
  /// The highest number that was given out, or accepted, so far.
  public var newestNumber: UInt64 = 0

  /// Nothing was done.
  public init() {}

  /// Adds what was done with another key.
  public mutating func add(_ other: KeyCounts) {
    sealed &+= other.sealed
    opened &+= other.opened
    notAuthentic &+= other.notAuthentic
    replayed &+= other.replayed
    newestNumber = max(newestNumber, other.newestNumber)
  }
}
