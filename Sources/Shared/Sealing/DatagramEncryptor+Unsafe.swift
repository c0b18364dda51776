// SPDX-License-Identifier: Apache-2.0

/// Encrypts sleeve datagrams one by one, using a reserved range of sequence numbers.
///
/// Why this is sound: a value lives only within one worker iteration, during which its key cannot
/// be removed. It is noncopyable, so no sequence number is reused. Lengths are checked for each
/// datagram.
public struct DatagramEncryptor: ~Copyable {
  fileprivate let slot: KeySlot
  fileprivate let attributes: KeyAttributes
  fileprivate let sequence: PacketSequence
  /// The next sequence number to use.
  fileprivate var number: UInt64
  /// The exclusive end of the reserved range of sequence numbers.
  fileprivate let end: UInt64

  /// The number of datagrams that can still be encrypted.
  public var remainingCount: Int { Int(truncatingIfNeeded: end &- number) }

  /// Whether `seal` writes the plaintext into the datagram before it encrypts.
  public var copiesPlaintext: Bool { attributes.suite != .aes256gcm }

  /// Encrypts `text` into a datagram that already holds the sender's name.
  ///
  /// Returns false, writing nothing, if no sequence number is left or the datagram is not exactly
  /// `FrameKey.Layout.sleeveTextOffset` bytes longer than `text`.
  @_lifetime(datagram: copy datagram)
  public mutating func seal(_ text: Span<UInt8>, into datagram: inout MutableSpan<UInt8>) -> Bool {
    guard datagram.count == text.count &+ EncryptedPacketLayout.sleeveOverhead else { return false }
    return unsafe text.withUnsafeBytes { source in
      unsafe datagram.withUnsafeMutableBytes { unsafe seal(from: source.baseAddress, into: $0) }
    }
  }

  /// Encrypts a datagram in place. Returns false, writing nothing, if no sequence number is left or
  /// the datagram has no text.
  @_lifetime(datagram: copy datagram)
  public mutating func seal(_ datagram: inout MutableSpan<UInt8>) -> Bool {
    unsafe datagram.withUnsafeMutableBytes { unsafe seal(from: nil, into: $0) }
  }

  /// `source` is nil if the text is already in the datagram.
  @inline(__always)
  private mutating func seal(
    from source: UnsafeRawPointer?, into datagram: UnsafeMutableRawBufferPointer
  ) -> Bool {
    let (count, overhead): (Int, Int) = (datagram.count, EncryptedPacketLayout.sleeveOverhead)
    guard number < end, count > overhead, let start = datagram.baseAddress else { return false }
    let (slot, attributes, number): (KeySlot, KeyAttributes, UInt64) = (slot, attributes, number)
    let sequence: PacketSequence = sequence
    self.number &+= 1
    let text: UnsafeRawPointer = unsafe source ?? UnsafeRawPointer(start + overhead)
    unsafe CipherScratchMemory.withScratch(hasKeystream: attributes.isSecretbox) { scratch in
      unsafe PacketCipher(slot, attributes, sequence, scratch)
        .seal(from: text, into: start, count: count, number: number)
    }
    return true
  }
}

extension FrameKeys {
  /// Reserves sequence numbers for up to `count` DF datagrams. Returns nil unless `key` is a sleeve
  /// transmit key. `textLength` is the total length of their plaintexts.
  public func sealer(
    for count: Int, textLength: Int, key: UInt16, lane: UInt8
  ) -> DatagramEncryptor? {
    guard let slot = slot(at: key), count > 0 else { return nil }
    let attributes: KeyAttributes = slot.attributes
    guard attributes.seals, !attributes.isESP else { return nil }
    let sequence: PacketSequence = attributes.sequence(lane: lane, isFragmentable: false)
    let limit: UInt64 = attributes.numberLimit
    let first: UInt64 = min(slot.takeNumbers(count, of: sequence, limit: limit), limit)
    let end: UInt64 = min(first &+ UInt64(count), limit)
    let length: Int = textLength &+ count &* EncryptedPacketLayout.sleeveOverhead
    slot.recordEncrypted(
      short: 0, long: end &- first, bytes: UInt64(truncatingIfNeeded: length), of: sequence)
    return DatagramEncryptor(
      slot: slot, attributes: attributes, sequence: sequence, number: first, end: end)
  }
}
