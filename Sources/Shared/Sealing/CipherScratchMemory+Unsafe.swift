// SPDX-License-Identifier: Apache-2.0

internal import CCiphers
internal import CSodium

/// Per-batch stack memory for a run of Salsa20 keystream, the nonce and the associated data.
///
/// Why this is sound: `withScratch` provides `length` bytes for the duration of the call, and all
/// three regions lie within them.
@unsafe
struct CipherScratchMemory {
  /// The number of keystream bytes generated at once.
  static let runLength = 512
  private static let nonceOffset = runLength
  private static let associatedOffset = nonceOffset + 16
  private static let length = associatedOffset + 16

  private let base: UnsafeMutableRawPointer

  /// The keystream buffer of `runLength` bytes.
  @inline(__always)
  var run: UnsafeMutablePointer<UInt8> { unsafe base.assumingMemoryBound(to: UInt8.self) }

  /// The number of `payloads`.
  static var payloadCapacity: Int { 20 }

  /// Short ESP payloads that await encryption. They overlay `run`, which ESP does not use.
  @inline(__always)
  var payloads: UnsafeMutablePointer<cciphers_esp_payload> {
    unsafe base.bindMemory(to: cciphers_esp_payload.self, capacity: Self.payloadCapacity)
  }

  /// The 12-byte AEAD nonce, in a 16-byte region.
  @inline(__always)
  var nonce: UnsafeMutableRawPointer { unsafe base + CipherScratchMemory.nonceOffset }

  /// The 12 bytes of ESP associated data, in a 16-byte region.
  @inline(__always)
  var associated: UnsafeMutableRawPointer { unsafe base + CipherScratchMemory.associatedOffset }

  /// Calls `body` with zeroed memory and wipes it afterwards, since it holds keys and plaintext.
  ///
  /// An alignment above 16 would make Swift allocate on the heap. Only secretbox may use `run`
  /// and needs `hasKeystream`.
  @inline(__always)
  static func withScratch(hasKeystream: Bool = true, _ body: (CipherScratchMemory) -> Void) {
    unsafe withUnsafeTemporaryAllocation(byteCount: length, alignment: 16) { memory in
      let address = unsafe memory.baseAddress.unsafelyUnwrapped
      let start: Int = unsafe hasKeystream ? 0 : nonceOffset
      unsafe (address + start).initializeMemory(as: UInt8.self, repeating: 0, count: length - start)
      unsafe body(CipherScratchMemory(base: address))
      unsafe sodium_memzero(address + start, length - start)
    }
  }
}
