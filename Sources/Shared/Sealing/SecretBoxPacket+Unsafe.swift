// SPDX-License-Identifier: Apache-2.0

internal import CSodium

/// Encrypts or decrypts a sleeve datagram in place with secretbox.
///
/// XSalsa20 derives a subkey with HSalsa20 from the first 16 nonce bytes, which in sleeve encode
/// only the direction. Only Salsa20 therefore runs per packet, with the sequence field as its
/// nonce. The first 32 keystream bytes are the Poly1305 key, and the rest encrypt the payload.
///
/// libsodium computes eight blocks in the time of one, but only for 512-byte requests (four for
/// 256). Its own secretbox requests a single block first. This code always requests such runs, and
/// uses the scratch for partial ones.
///
/// Why this is sound: the caller provides `count` bytes (at least 30), the 32-byte key and the
/// scratch for the duration of the call. All lengths derive from `count`, and no copy into the
/// scratch exceeds one run.
@unsafe
struct SecretBoxPacket {
  private let bytes: UnsafeMutablePointer<UInt8>
  private let payloadLength: Int
  private let key: UnsafePointer<UInt8>
  /// Scratch memory for the keystream.
  private let run: UnsafeMutablePointer<UInt8>

  @inline(__always)
  init(
    _ address: UnsafeMutableRawPointer, count: Int, key: UnsafePointer<UInt8>,
    _ scratch: CipherScratchMemory
  ) {
    unsafe bytes = address.assumingMemoryBound(to: UInt8.self)
    unsafe payloadLength = count - EncryptedPacketLayout.sleeveOverhead
    unsafe self.key = key
    unsafe run = scratch.run
  }

  /// The Salsa20 block size.
  private static let blockLength = 64
  /// The length of the Poly1305 key at the start of the keystream.
  private static let macKeyLength = 32

  /// The last 8 bytes of the nonce.
  @inline(__always)
  private var number: UnsafeMutablePointer<UInt8> {
    unsafe bytes + EncryptedPacketLayout.numberOffset
  }
  @inline(__always)
  private var tag: UnsafeMutablePointer<UInt8> { unsafe bytes + EncryptedPacketLayout.tagOffset }
  @inline(__always)
  private var text: UnsafeMutablePointer<UInt8> {
    unsafe bytes + EncryptedPacketLayout.sleeveOverhead
  }

  /// The number of payload bytes covered by the first keystream run.
  @inline(__always)
  private var headCount: Int {
    unsafe min(payloadLength, CipherScratchMemory.runLength - SecretBoxPacket.macKeyLength)
  }

  /// Encrypts the payload and writes the tag. The sequence field must be set.
  @inline(__always)
  func seal() {
    unsafe cryptTail()
    unsafe loadHead()
    unsafe storeHead()
    unsafe _ = crypto_onetimeauth(tag, text, UInt64(payloadLength), run)
  }

  /// Verifies the tag without modifying the payload.
  @inline(__always)
  func isAuthentic() -> Bool {
    unsafe loadHead()
    return unsafe crypto_onetimeauth_verify(tag, text, UInt64(payloadLength), run) == 0
  }

  /// Decrypts the payload. Must directly follow `isAuthentic`.
  @inline(__always)
  func decrypt() {
    unsafe storeHead()
    unsafe cryptTail()
  }

  // MARK: The first run

  /// Computes the first run in the scratch: the Poly1305 key and the transformed start of the
  /// payload.
  @inline(__always)
  private func loadHead() {
    let macKeyLength = unsafe SecretBoxPacket.macKeyLength
    unsafe run.update(repeating: 0, count: macKeyLength)
    unsafe (run + macKeyLength).update(from: text, count: headCount)
    unsafe crypt(run, count: macKeyLength + headCount, block: 0)
  }

  /// Copies the transformed start of the payload back into the packet.
  @inline(__always)
  private func storeHead() {
    unsafe text.update(from: run + SecretBoxPacket.macKeyLength, count: headCount)
  }

  // MARK: Later runs

  /// Transforms the rest of the payload: whole runs in place, and the remainder through the
  /// scratch.
  @inline(__always)
  private func cryptTail() {
    let runLength = unsafe CipherScratchMemory.runLength
    let tailCount = unsafe payloadLength - headCount
    guard tailCount > 0 else { return }
    let tail = unsafe text + headCount
    let wholeCount = tailCount & ~(runLength - 1)
    let firstBlock = unsafe runLength / SecretBoxPacket.blockLength
    if wholeCount > 0 { unsafe crypt(tail, count: wholeCount, block: firstBlock) }
    let restCount = tailCount - wholeCount
    guard restCount > 0 else { return }
    let rest = unsafe tail + wholeCount
    let restBlock = unsafe firstBlock + wholeCount / SecretBoxPacket.blockLength
    unsafe run.update(from: rest, count: restCount)
    unsafe crypt(run, count: restCount, block: restBlock)
    unsafe rest.update(from: run, count: restCount)
  }

  /// XORs the keystream from `block` into `count` bytes, rounded up to half a run.
  @inline(__always)
  private func crypt(_ bytes: UnsafeMutablePointer<UInt8>, count: Int, block: Int) {
    let half = unsafe CipherScratchMemory.runLength / 2
    let rounded = (count + half - 1) & ~(half - 1)
    _ = unsafe crypto_stream_salsa20_xor_ic(
      bytes, bytes, UInt64(rounded), number, UInt64(block), key)
  }
}
