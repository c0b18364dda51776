// SPDX-License-Identifier: Apache-2.0

import CCiphers
import CSodium
import Glibc
import TestSupport
import Testing

/// Compares the AES-256-GCM that workers use with libsodium's. Each text ends at a guard page.
///
/// Proof of safety: every buffer has `capacity` bytes, and no length exceeds that.
@Suite struct AESLengthTests {
  private let capacity = 65_536

  @Test func theSelfTestFindsAFaultAtOneLength() throws {
    try #require(cciphers_portable_has_aes() && cciphers_has_aes())
    #expect(!cciphers_has_own_aes_failed())
    let wrongSeal: cciphers_seal = {
      unsafe cciphers_aes256gcm_seal($0, $1, $2, $3, $4, $5, $6, $7)
      if $6 == 513 { unsafe $5?[512] ^= 1 }
    }
    let laxOpen: cciphers_open = {
      unsafe cciphers_aes256gcm_open($0, $1, $2, $3, $4, $5, $6) || $5 == 17
    }
    let results = unsafe [
      cciphers_matches_libsodium(
        cciphers_aes256gcm_expand, cciphers_aes256gcm_seal, cciphers_aes256gcm_open),
      cciphers_matches_libsodium(cciphers_aes256gcm_expand, wrongSeal, cciphers_aes256gcm_open),
      cciphers_matches_libsodium(cciphers_aes256gcm_expand, cciphers_aes256gcm_seal, laxOpen),
    ]
    #expect(results == [true, false, false])
  }

  @Test(.enabled(if: cciphers_has_aes() && cciphers_seals_short(), "needs VAES with AVX-512"))
  func theSelfTestOfShortPayloadsFindsAFaultAtOneLength() {
    let wrongSeal: cciphers_seal_short = { key, salt, spi, payloads, count in
      unsafe cciphers_aes256gcm_seal_short(key, salt, spi, payloads, count)
      if let last = unsafe payloads?[count - 1], unsafe last.length == 65 {
        unsafe last.text[64] ^= 1
      }
    }
    let results = unsafe [
      cciphers_short_matches_libsodium(cciphers_aes256gcm_expand, cciphers_aes256gcm_seal_short),
      cciphers_short_matches_libsodium(cciphers_aes256gcm_expand, wrongSeal),
    ]
    #expect(results == [true, false])
  }

  @Test func everyLengthMatchesLibsodium() throws {
    try #require(cciphers_portable_has_aes() && cciphers_has_aes())
    var generator = SeededGenerator(seed: testSeed(3))
    let buffers = unsafe (0..<4).map { _ in
      unsafe sodium_malloc(capacity).assumingMemoryBound(to: UInt8.self)
    }
    defer { for index in 0..<4 { unsafe sodium_free(buffers[index]) } }
    let (expected, expanded) = unsafe (buffers[2], buffers[3])
    unsafe buffers[0].update(from: generator.bytes(capacity), count: capacity)
    var (tag, expectedTag) = ([UInt8](repeating: 0, count: 16), [UInt8](repeating: 0, count: 16))
    let step = unsafe getenv("WEFT_SOAK") == nil ? 61 : 1
    for length in Array(0..<9216) + stride(from: 9216, to: capacity, by: step) {
      let (source, text) = unsafe (buffers[0] + capacity - length, buffers[1] + capacity - length)
      let (key, nonce) = (generator.bytes(32), generator.bytes(12))
      let (count, extraCount) = (UInt64(length), UInt64(length % 37))
      let extra = unsafe buffers[0] + capacity - Int(extraCount)
      unsafe crypto_aead_aes256gcm_encrypt_detached(
        expected, &expectedTag, nil, source, count, extra, extraCount, nil, nonce, key)
      unsafe cciphers_aes256gcm_expand(key, expanded)
      let before = unsafe text[-1]
      func seals(_ input: UnsafePointer<UInt8>) -> Bool {
        unsafe cciphers_aes256gcm_seal(expanded, nonce, extra, extraCount, input, text, count, &tag)
        return unsafe memcmp(text, expected, length) == 0 && tag == expectedTag
          && text[-1] == before
      }
      func opens() -> Bool {
        unsafe cciphers_aes256gcm_open(expanded, nonce, extra, extraCount, text, count, tag)
      }
      let matches =
        unsafe seals(source) && opens() && memcmp(text, source, length) == 0 && seals(text)
      try #require(matches, "\(length) bytes")
      guard length > 0 else { continue }
      unsafe text[generator.number(below: length)] ^= 1 << UInt8(length % 8)
      let acceptsForgery = opens()
      try #require(!acceptsForgery, "\(length) bytes")
    }
  }
}
