// SPDX-License-Identifier: Apache-2.0

/// Seals datagrams of sleeve one after the other, each from where its text lies into where it is
/// sent from, with numbers in a row that were taken for it.
///
/// Why this is sound: it is used up before its key can be removed, as within a breath, and cannot
/// be copied, so that no number is used twice. Lengths are checked before each datagram.
public struct DatagramEncryptor: ~Copyable {
  fileprivate let slot: KeySlot
  fileprivate let attributes: KeyAttributes
  fileprivate var number: UInt64
  /// The first number that is not ours.
  fileprivate let end: UInt64

  /// Makes a datagram, which has the sender's name, of `text`; false, with nothing written, if no
  /// number is left or the datagram is not `FrameKey.Layout.sleeveTextOffset` bytes longer.
  @_lifetime(datagram: copy datagram)
  public mutating func seal(_ text: Span<UInt8>, into datagram: inout MutableSpan<UInt8>) -> Bool {
    let count: Int = datagram.count
    guard number < end, !text.isEmpty, count == text.count &+ PacketLayout.sleeveOverhead else {
      return false
    }
    let (slot, attributes, number): (KeySlot, KeyAttributes, UInt64) = (slot, attributes, number)
    self.number &+= 1
    unsafe text.withUnsafeBytes { source in
      unsafe datagram.withUnsafeMutableBytes { packet in
        let (from, into) =
          unsafe (source.baseAddress.unsafelyUnwrapped, packet.baseAddress.unsafelyUnwrapped)
        unsafe PacketScratch.withScratch { scratch in
          unsafe PacketCipher(slot, attributes, scratch)
            .seal(from: from, into: into, count: count, number: number)
        }
      }
    }
    return true
  }
}

extension FrameKeys {
  /// A sealer for up to `count` datagrams that the underlay may not fragment; nil if the key is not
  /// there, or is none for sealing sleeve.
  public func sealer(for count: Int, key: UInt16) -> DatagramEncryptor? {
    guard let slot = slot(at: key), count > 0 else { return nil }
    let attributes: KeyAttributes = slot.attributes
    guard attributes.seals, !attributes.isESP else { return nil }
    let limit: UInt64 = attributes.numberLimit
    let first: UInt64 = min(slot.takeNumbers(count, isFragmentable: false, limit: limit), limit)
    let end: UInt64 = min(first &+ UInt64(count), limit)
    slot.recordEncrypted(end &- first)
    return DatagramEncryptor(slot: slot, attributes: attributes, number: first, end: end)
  }
}
