// SPDX-License-Identifier: Apache-2.0

internal import CCiphers

/// Encrypts or decrypts the packets of one key and sequence in place.
///
/// For AES-256-GCM and ChaCha20-Poly1305, the nonce is the key's salt plus the sleeve sequence
/// field or the ESP IV. The associated data is the sender's name, or the SPI and sequence number.
///
/// Why this is sound: the caller provides the scratch and `count` bytes per packet, at least the
/// layout's overhead. All offsets lie within that overhead, and all lengths derive from `count`.
/// The slot's key has the length that its suite requires.
@unsafe
struct PacketCipher {
  private let slot: KeySlot
  private let attributes: KeyAttributes
  private let sequence: PacketSequence
  private let scratch: CipherScratchMemory

  @inline(__always)
  init(
    _ slot: KeySlot, _ attributes: KeyAttributes, _ sequence: PacketSequence,
    _ scratch: CipherScratchMemory
  ) {
    unsafe self.slot = slot
    unsafe self.attributes = attributes
    unsafe self.sequence = sequence
    unsafe self.scratch = scratch
    unsafe scratch.nonce.storeBytes(of: slot.salt, as: UInt32.self)
  }

  // MARK: Encryption

  /// Writes the header fields, encrypts the payload and writes the tag.
  @inline(__always)
  func seal(_ packet: UnsafeMutableRawPointer, count: Int, number: UInt64) {
    if unsafe attributes.isESP {
      unsafe sealESP(packet, count: count, number: number)
    } else {
      unsafe sealSleeve(packet, count: count, number: number)
    }
  }

  /// Encrypts from `source` into a sleeve datagram. Requires a sleeve key.
  @inline(__always)
  func seal(
    from source: UnsafeRawPointer, into packet: UnsafeMutableRawPointer, count: Int, number: UInt64
  ) {
    guard unsafe attributes.suite == .aes256gcm else {
      unsafe (packet + EncryptedPacketLayout.sleeveOverhead)
        .copyMemory(from: source, byteCount: count &- EncryptedPacketLayout.sleeveOverhead)
      return unsafe sealSleeve(packet, count: count, number: number)
    }
    let bits: UInt64 = unsafe write(number, into: packet)
    let parts: AEADInputs = unsafe sleeveParts(packet, count: count, bits)
    unsafe cciphers_aes256gcm_seal(
      slot.key, parts.nonce, parts.associated, parts.associatedLength,
      source.assumingMemoryBound(to: UInt8.self), parts.text, parts.length, parts.tag)
  }

  /// Writes and returns the sleeve sequence field: counter, lane, key identifier and DF bit.
  @inline(__always)
  private func write(
    _ number: UInt64, into packet: UnsafeMutableRawPointer
  ) -> UInt64 {
    // The identifier of secretbox is 0.
    let identifier = unsafe UInt64(attributes.identifier)
    let bits =
      unsafe number | identifier << EncryptedPacketLayout.identifierShift | sequence.fieldBits
    unsafe packet.storeBytes(
      of: bits.bigEndian, toByteOffset: EncryptedPacketLayout.numberOffset, as: UInt64.self)
    return bits
  }

  @inline(__always)
  private func sealSleeve(
    _ packet: UnsafeMutableRawPointer, count: Int, number: UInt64
  ) {
    let bits = unsafe write(number, into: packet)
    if unsafe attributes.isSecretbox {
      unsafe SecretBoxPacket(packet, count: count, key: slot.key, scratch).seal()
    } else {
      unsafe seal(sleeveParts(packet, count: count, bits))
    }
  }

  @inline(__always)
  private func sealESP(_ packet: UnsafeMutableRawPointer, count: Int, number: UInt64) {
    unsafe writeESPHeader(packet, number: number)
    unsafe seal(espParts(packet, count: count, number))
  }

  /// Whether `sealShort` can be used with this key and CPU.
  @inline(__always)
  var sealsShort: Bool {
    unsafe attributes.isESP && attributes.suite == .aes256gcm && cciphers_seals_short()
  }

  /// Writes the header fields of a short packet, and returns its payload for `sealShort`. Returns
  /// nil, and changes nothing, if the packet is too long.
  @inline(__always)
  func prepareShort(
    _ packet: UnsafeMutableRawPointer, count: Int, number: UInt64
  ) -> cciphers_esp_payload? {
    let length: Int = count &- EncryptedPacketLayout.espOverhead
    guard length <= Int(CCIPHERS_SHORT_LENGTH_MAX) else { return nil }
    unsafe writeESPHeader(packet, number: number)
    return unsafe cciphers_esp_payload(
      text: packet.assumingMemoryBound(to: UInt8.self) + EncryptedPacketLayout.espTextOffset,
      length: UInt64(truncatingIfNeeded: length), number: number)
  }

  /// Encrypts prepared payloads and writes their tags.
  @inline(__always)
  func sealShort(_ payloads: UnsafePointer<cciphers_esp_payload>, count: Int) {
    unsafe cciphers_aes256gcm_seal_short(
      slot.key, slot.salt, attributes.identifier.bigEndian, payloads, count)
  }

  @inline(__always)
  private func writeESPHeader(_ packet: UnsafeMutableRawPointer, number: UInt64) {
    let identifier = unsafe attributes.identifier
    unsafe packet.storeBytes(of: identifier.bigEndian, as: UInt32.self)
    unsafe packet.storeBytes(
      of: UInt32(truncatingIfNeeded: number).bigEndian,
      toByteOffset: EncryptedPacketLayout.lowHalfOffset, as: UInt32.self)
    unsafe packet.storeBytes(
      of: number.bigEndian, toByteOffset: EncryptedPacketLayout.vectorOffset, as: UInt64.self)
  }

  @inline(__always)
  private func seal(_ parts: AEADInputs) {
    if unsafe attributes.suite == .aes256gcm {
      unsafe cciphers_aes256gcm_seal(
        slot.key, parts.nonce, parts.associated, parts.associatedLength, parts.text, parts.text,
        parts.length, parts.tag)
    } else {
      unsafe cciphers_chacha20poly1305_seal(
        slot.key, parts.nonce, parts.associated, parts.associatedLength, parts.text, parts.length,
        parts.tag)
    }
  }

  // MARK: Decryption

  /// Authenticates, replay-checks and decrypts a packet. Updates `newest`, the highest accepted
  /// sequence number.
  @inline(__always)
  func open(
    _ packet: UnsafeMutableRawPointer, count: Int, newest: inout UInt64
  ) -> CryptoBatch.Outcome {
    if unsafe attributes.isESP {
      return unsafe parseESP(packet, count: count, newest: &newest)
    }
    let bits = unsafe UInt64(
      bigEndian: packet.loadUnaligned(
        fromByteOffset: EncryptedPacketLayout.numberOffset, as: UInt64.self))
    if unsafe attributes.isSecretbox {
      let box = unsafe SecretBoxPacket(packet, count: count, key: slot.key, scratch)
      let number = bits & ~EncryptedPacketLayout.unfragmentableBit
      guard unsafe box.isAuthentic() else { return .notAuthentic }
      guard unsafe accept(number, &newest) else { return .replayed }
      unsafe box.decrypt()
      return .done
    }
    guard unsafe open(sleeveParts(packet, count: count, bits)) else { return .notAuthentic }
    let number = bits & EncryptedPacketLayout.countMask
    return unsafe accept(number, &newest) ? .done : .replayed
  }

  @inline(__always)
  private func parseESP(
    _ packet: UnsafeMutableRawPointer, count: Int, newest: inout UInt64
  ) -> CryptoBatch.Outcome {
    let low = unsafe UInt32(
      bigEndian: packet.loadUnaligned(
        fromByteOffset: EncryptedPacketLayout.lowHalfOffset, as: UInt32.self))
    let number = ExtendedSequenceNumber.full(low: low, newest: newest)
    guard unsafe open(espParts(packet, count: count, number)) else { return .notAuthentic }
    // Sequence numbers start at 1 (RFC 4303, 2.2).
    return unsafe number > 0 && accept(number, &newest) ? .done : .replayed
  }

  @inline(__always)
  private func open(_ parts: AEADInputs) -> Bool {
    if unsafe attributes.suite == .aes256gcm {
      return unsafe cciphers_aes256gcm_open(
        slot.key, parts.nonce, parts.associated, parts.associatedLength, parts.text, parts.length,
        parts.tag)
    }
    return unsafe cciphers_chacha20poly1305_open(
      slot.key, parts.nonce, parts.associated, parts.associatedLength, parts.text, parts.length,
      parts.tag)
  }

  @inline(__always)
  private func accept(_ number: UInt64, _ newest: inout UInt64) -> Bool {
    guard unsafe slot.accept(number, of: sequence) else { return false }
    newest = max(newest, number)
    return true
  }

  // MARK: AEAD inputs

  private typealias Bytes = UnsafeMutablePointer<UInt8>

  @unsafe
  private struct AEADInputs {
    let nonce: Bytes
    let associated: Bytes
    let associatedLength: UInt64
    let text: Bytes
    let length: UInt64
    let tag: Bytes
  }

  @inline(__always)
  private func sleeveParts(
    _ packet: UnsafeMutableRawPointer, count: Int, _ bits: UInt64
  ) -> AEADInputs {
    let bytes = unsafe packet.assumingMemoryBound(to: UInt8.self)
    return unsafe AEADInputs(
      nonce: nonce(bits.bigEndian), associated: bytes,
      associatedLength: UInt64(EncryptedPacketLayout.nameLength),
      text: bytes + EncryptedPacketLayout.sleeveOverhead,
      length: UInt64(count - EncryptedPacketLayout.sleeveOverhead),
      tag: bytes + EncryptedPacketLayout.tagOffset)
  }

  @inline(__always)
  private func espParts(
    _ packet: UnsafeMutableRawPointer, count: Int, _ number: UInt64
  ) -> AEADInputs {
    let bytes = unsafe packet.assumingMemoryBound(to: UInt8.self)
    let vector = unsafe packet.loadUnaligned(
      fromByteOffset: EncryptedPacketLayout.vectorOffset, as: UInt64.self)
    // The associated data is the SPI and the full 64-bit sequence number (RFC 4106, 5).
    let associated = unsafe scratch.associated
    unsafe associated.storeBytes(of: attributes.identifier.bigEndian, as: UInt32.self)
    unsafe associated.storeBytes(of: number.bigEndian, toByteOffset: 4, as: UInt64.self)
    return unsafe AEADInputs(
      nonce: nonce(vector), associated: associated.assumingMemoryBound(to: UInt8.self),
      associatedLength: 12, text: bytes + EncryptedPacketLayout.espTextOffset,
      length: UInt64(count - EncryptedPacketLayout.espOverhead),
      tag: bytes + (count - EncryptedPacketLayout.tagLength))
  }

  /// Appends eight bytes in wire order to the salt already in the scratch.
  @inline(__always)
  private func nonce(_ vector: UInt64) -> Bytes {
    unsafe scratch.nonce.storeBytes(of: vector, toByteOffset: 4, as: UInt64.self)
    return unsafe scratch.nonce.assumingMemoryBound(to: UInt8.self)
  }
}
