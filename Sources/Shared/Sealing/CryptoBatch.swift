// SPDX-License-Identifier: Apache-2.0

/// Packets to encrypt or decrypt in one call.
public struct CryptoBatch: ~Copyable {
  public static var capacity: Int { 64 }

  /// The result of encrypting or decrypting a packet.
  public enum Outcome: UInt8, BitwiseCopyable, Sendable {
    case pending
    /// Encrypted in place, or decrypted in place and not a replay.
    case done
    /// Authentication failed. The payload must not be used.
    case notAuthentic
    /// A duplicate, or older than the replay window.
    case replayed
    /// Too short for the header and tag, or out of bounds.
    case malformed
    /// No matching key is installed.
    case keyMissing
    /// The key's sequence numbers are used up.
    case exhausted
  }

  public struct Packet: BitwiseCopyable, Sendable {
    /// The byte offset in the memory passed with the batch.
    public var offset: UInt32
    /// The length including header and tag.
    public var length: UInt32
    /// The key's index in `FrameKeys`.
    public var key: UInt16
    /// For decryption: the previous key's index, or `FrameKeys.none`.
    public var formerKey: UInt16 = FrameKeys.none
    /// For sleeve encryption: whether the underlay may fragment the packet.
    public var isFragmentable = false
    /// For sleeve encryption: the lane, which must be 0 unless the receiver supports lanes.
    public var lane: UInt8 = 0

    @inlinable
    public init(offset: UInt32, length: UInt32, key: UInt16) {
      self.offset = offset
      self.length = length
      self.key = key
    }
  }

  @inlinable public var count: Int { usedCount }
  @usableFromInline var usedCount: Int = 0
  /// The first `usedCount` are the batch. Loops access them directly, as an accessor would copy.
  @usableFromInline var packets = [64 of Packet](repeating: Packet(offset: 0, length: 0, key: .max))
  @usableFromInline var outcomes = [64 of Outcome](repeating: .pending)

  /// For each packet, the address to which it will be copied after encryption. That memory is
  /// only prefetched, so that the cipher hides the cache misses.
  public var destinations = [64 of UInt](repeating: 0)
  /// The number of valid `destinations`.
  public var destinationCount: Int = 0

  public init() {}

  /// The batch must not be full.
  @inlinable
  @inline(__always)
  public mutating func append(_ packet: Packet) {
    packets[count] = packet
    outcomes[count] = .pending
    usedCount &+= 1
  }

  @inlinable
  @inline(__always)
  public subscript(row: Int) -> Packet { packets[row] }

  @inlinable
  @inline(__always)
  public func outcome(of row: Int) -> Outcome { outcomes[row] }

  @inline(__always)
  mutating func record(_ outcome: Outcome, of row: Int) { outcomes[row] = outcome }

  @inline(__always)
  public mutating func removeAll() { (usedCount, destinationCount) = (0, 0) }
}

/// Single-packet variants, for packets in separate buffers.
extension FrameKeys {
  /// Encrypts one packet in place.
  @_lifetime(packet: copy packet)
  public func seal(
    _ packet: inout MutableSpan<UInt8>, key: UInt16, isFragmentable: Bool = false, lane: UInt8 = 0
  ) -> CryptoBatch.Outcome {
    var description = CryptoBatch.Packet(
      offset: 0, length: UInt32(truncatingIfNeeded: packet.count), key: key)
    (description.isFragmentable, description.lane) = (isFragmentable, lane)
    var batch = CryptoBatch()
    batch.append(description)
    seal(&batch, in: &packet)
    return batch.outcome(of: 0)
  }

  /// Authenticates and decrypts one packet in place.
  @_lifetime(packet: copy packet)
  public func open(
    _ packet: inout MutableSpan<UInt8>, key: UInt16, formerKey: UInt16 = FrameKeys.none
  ) -> CryptoBatch.Outcome {
    var description = CryptoBatch.Packet(
      offset: 0, length: UInt32(truncatingIfNeeded: packet.count), key: key)
    description.formerKey = formerKey
    var batch = CryptoBatch()
    batch.append(description)
    open(&batch, in: &packet)
    return batch.outcome(of: 0)
  }
}
