// SPDX-License-Identifier: Apache-2.0

internal import CCiphers
import CIntrinsics

/// Encrypts or decrypts one batch, grouping its packets by key and sequence.
///
/// Why this is sound: the caller keeps the memory and scratch valid during the call. `PacketCipher`
/// receives only packets that are in bounds and long enough for their key's layout.
@unsafe
struct CryptoPass {
  private let table: KeyTable
  private let memory: UnsafeMutableRawBufferPointer
  private let scratch: CipherScratchMemory

  @inline(__always)
  init(_ table: KeyTable, _ memory: UnsafeMutableRawBufferPointer, _ scratch: CipherScratchMemory) {
    unsafe self.table = table
    unsafe self.memory = memory
    unsafe self.scratch = scratch
  }

  @inline(__always)
  private func isWithin(_ packet: CryptoBatch.Packet) -> Bool {
    unsafe Int(packet.offset) + Int(packet.length) <= memory.count
  }

  /// The packet must be non-empty and in bounds.
  @inline(__always)
  private func address(of packet: CryptoBatch.Packet) -> UnsafeMutableRawPointer {
    unsafe memory.baseAddress.unsafelyUnwrapped + Int(packet.offset)
  }

  // MARK: Encryption

  /// Encrypts all pending packets.
  ///
  /// Inlined, because the compiler would otherwise merge this with `open` and add an indirect call.
  @inline(__always)
  func seal(_ batch: inout CryptoBatch) {
    var rows = PacketGrouper()
    for row in 0..<batch.count where batch.outcomes[row] == .pending {
      let packet = batch.packets[row]
      let attributes = unsafe table.attributes(at: packet.key)
      if !attributes.seals {
        batch.record(.keyMissing, of: row)
      } else if unsafe !isWithin(packet) || Int(packet.length) < attributes.overhead {
        batch.record(.malformed, of: row)
      } else {
        let sequence: PacketSequence = attributes.sequence(
          lane: packet.lane, isFragmentable: packet.isFragmentable)
        rows.append(row, mark: UInt32(packet.key) << 8 | UInt32(sequence.index))
      }
    }
    while let group = rows.takeGroup() { unsafe seal(group, &batch) }
  }

  private func seal(_ group: PacketGrouper.Group, _ batch: inout CryptoBatch) {
    var group = group
    let slot = unsafe table.slot(at: UInt16(truncatingIfNeeded: group.mark >> 8))
    let attributes = slot.attributes
    let sequence = PacketSequence(index: UInt8(truncatingIfNeeded: group.mark))
    let cipher = unsafe PacketCipher(slot, attributes, sequence, scratch)
    // Treat a key that was removed in the meantime as exhausted.
    let limit = attributes.seals ? attributes.numberLimit : 0
    var number = slot.takeNumbers(group.count, of: sequence, limit: limit)
    var encryptedCount: UInt64 = 0
    var longCount: UInt64 = 0
    var bytes: UInt64 = 0
    let collectsShort: Bool = unsafe group.count > 3 && cipher.sealsShort
    var shortCount: Int = 0
    while let row = group.next() {
      guard number < limit else {
        batch.record(.exhausted, of: row)
        continue
      }
      let packet = batch.packets[row]
      if row < batch.destinationCount {
        // More cache lines would wait for a fill buffer. The hardware prefetcher continues.
        cintrinsics_prefetch_for_writing(batch.destinations[row], min(packet.length, 640))
      } else if packet.length > 640, row &+ 1 < batch.count {
        // With AF_XDP, another core has written the packets.
        let next: CryptoBatch.Packet = batch.packets[row &+ 1]
        let base = unsafe UInt(bitPattern: memory.baseAddress)
        cintrinsics_prefetch_for_writing(base &+ UInt(next.offset), min(next.length, 1536))
      }
      let (start, length) = unsafe (address(of: packet), Int(packet.length))
      if collectsShort,
        let payload = unsafe cipher.prepareShort(start, count: length, number: number)
      {
        if unsafe shortCount == CipherScratchMemory.payloadCapacity {
          unsafe cipher.sealShort(scratch.payloads, count: shortCount)
          shortCount = 0
        }
        unsafe scratch.payloads[shortCount] = payload
        shortCount &+= 1
      } else {
        unsafe cipher.seal(start, count: length, number: number)
      }
      batch.record(.done, of: row)
      number &+= 1
      encryptedCount &+= 1
      bytes &+= UInt64(packet.length)
      longCount &+= Int(packet.length) >= KeyUsageCounters.longLength ? 1 : 0
    }
    if shortCount > 0 { unsafe cipher.sealShort(scratch.payloads, count: shortCount) }
    slot.recordEncrypted(
      short: encryptedCount &- longCount, long: longCount, bytes: bytes, of: sequence)
  }

  // MARK: Decryption

  /// Decrypts all pending packets.
  ///
  /// Inlined, because the compiler would otherwise merge this with `seal` and add an indirect call.
  @inline(__always)
  func open(_ batch: inout CryptoBatch) {
    var rows = PacketGrouper()
    for row in 0..<batch.count where batch.outcomes[row] == .pending {
      let packet = batch.packets[row]
      guard unsafe isWithin(packet) else {
        batch.record(.malformed, of: row)
        continue
      }
      guard let (place, key) = unsafe key(of: packet) else {
        batch.record(unsafe isTooShort(packet) ? .malformed : .keyMissing, of: row)
        continue
      }
      rows.append(row, mark: UInt32(place) << 8 | UInt32(unsafe sequence(of: packet, key).index))
    }
    while let group = rows.takeGroup() { unsafe open(group, &batch) }
  }

  private func open(_ group: PacketGrouper.Group, _ batch: inout CryptoBatch) {
    var group = group
    let slot = unsafe table.slot(at: UInt16(truncatingIfNeeded: group.mark >> 8))
    let attributes = slot.attributes
    let sequence = PacketSequence(index: UInt8(truncatingIfNeeded: group.mark))
    let cipher = unsafe PacketCipher(slot, attributes, sequence, scratch)
    var tally = DecryptionCounts(newest: slot.newest(of: sequence))
    while let row = group.next() {
      // The key may have been removed in the meantime.
      guard attributes.opens else {
        batch.record(.keyMissing, of: row)
        continue
      }
      let packet = batch.packets[row]
      let outcome = unsafe cipher.open(
        address(of: packet), count: Int(packet.length), newest: &tally.newest)
      batch.record(outcome, of: row)
      tally.record(outcome, length: UInt64(packet.length))
    }
    if attributes.opens { slot.record(tally, of: sequence) }
  }

  // MARK: Key selection

  /// Selects the current or previous key by the packet's key identifier.
  ///
  /// Secretbox packets have no identifier, so a secretbox key is the fallback.
  @inline(__always)
  private func key(of packet: CryptoBatch.Packet) -> (place: UInt16, KeyAttributes)? {
    let current = unsafe table.attributes(at: packet.key)
    if unsafe isNamed(current, by: packet) { return (packet.key, current) }
    let former = unsafe table.attributes(at: packet.formerKey)
    if unsafe isNamed(former, by: packet) { return (packet.formerKey, former) }
    if unsafe isPossible(current, for: packet), current.isSecretbox { return (packet.key, current) }
    if unsafe isPossible(former, for: packet), former.isSecretbox {
      return (packet.formerKey, former)
    }
    return nil
  }

  /// Reads the sequence of a packet that is long enough for `key`. The field is part of the nonce,
  /// so a packet that was moved to another sequence fails authentication.
  @inline(__always)
  private func sequence(of packet: CryptoBatch.Packet, _ key: KeyAttributes) -> PacketSequence {
    let bits = unsafe UInt64(
      bigEndian: address(of: packet).loadUnaligned(
        fromByteOffset: EncryptedPacketLayout.numberOffset, as: UInt64.self))
    return key.sequence(
      lane: UInt8(truncatingIfNeeded: bits >> EncryptedPacketLayout.laneShift),
      isFragmentable: bits & EncryptedPacketLayout.unfragmentableBit == 0)
  }

  /// Returns whether `key` is a receive key and the packet is long enough for its layout.
  @inline(__always)
  private func isPossible(_ key: KeyAttributes, for packet: CryptoBatch.Packet) -> Bool {
    key.opens && Int(packet.length) >= key.overhead
  }

  /// Returns whether the packet carries the key's identifier.
  @inline(__always)
  private func isNamed(_ key: KeyAttributes, by packet: CryptoBatch.Packet) -> Bool {
    guard unsafe isPossible(key, for: packet), !key.isSecretbox else { return false }
    let address = unsafe address(of: packet)
    if key.isESP {
      return unsafe UInt32(bigEndian: address.loadUnaligned(as: UInt32.self)) == key.identifier
    }
    let number = unsafe UInt64(
      bigEndian: address.loadUnaligned(
        fromByteOffset: EncryptedPacketLayout.numberOffset, as: UInt64.self))
    let identifier =
      number >> EncryptedPacketLayout.identifierShift & EncryptedPacketLayout.identifierMask
    return identifier == UInt64(key.identifier)
  }

  /// Whether there are keys, but the packet is too short for any of them.
  private func isTooShort(_ packet: CryptoBatch.Packet) -> Bool {
    let current = unsafe table.attributes(at: packet.key)
    let former = unsafe table.attributes(at: packet.formerKey)
    guard current.opens || former.opens else { return false }
    return unsafe !isPossible(current, for: packet) && !isPossible(former, for: packet)
  }
}
