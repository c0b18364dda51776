// SPDX-License-Identifier: Apache-2.0
//
// AES-256-GCM (NIST SP 800-38D) with two blocks in each 256-bit vector. Branches and addresses
// depend only on lengths, and no byte outside the given buffers is read or written.
//
// GHASH is computed as POLYVAL of byte-reversed blocks (RFC 8452, appendix A). The 16 blocks of a
// chunk are multiplied by descending powers of the hash key and reduced once. These multiplications
// are interleaved with AES rounds, which use other execution units.

#include "gcm_vaes.h"

#if defined(__x86_64__)

#include <cpuid.h>

#include "gcm_key.h"

#define VECTORISED __attribute__((target("aes,pclmul,avx2,vaes,vpclmulqdq")))
#define INLINED static inline __attribute__((always_inline)) VECTORISED
#define OUT_OF_LINE static __attribute__((noinline)) VECTORISED

enum {
  VECTOR = 32,
  CHUNK_VECTORS = CHUNK / VECTOR,
  /// Covers the largest stack frame of an optimised build.
  STACK_VECTORS = 24,
};

bool cciphers_vaes_is_supported(void) {
  const unsigned basic = bit_AES | bit_PCLMUL | bit_AVX | bit_OSXSAVE;
  const unsigned wide = bit_VAES | bit_VPCLMULQDQ;
  unsigned a, b, c, d;
  if (!__get_cpuid(1, &a, &b, &c, &d) || (c & basic) != basic)
    return false;
  if (!__get_cpuid_count(7, 0, &a, &b, &c, &d) || !(b & bit_AVX2) || (c & wide) != wide)
    return false;
  // Bits 1 and 2 of XCR0: the kernel saves the vector registers.
  __asm__ volatile("xgetbv" : "=a"(a), "=d"(d) : "c"(0));
  return (a & 6) == 6;
}

/// Removes secrets from the vector registers, and from the stack frame of the function that has
/// just returned.
OUT_OF_LINE void clear_secrets(void) {
  __m256i stack[STACK_VECTORS];
  UNROLLED for (int index = 0; index < STACK_VECTORS; index++) {
    *(volatile __m256i*)&stack[index] = _mm256_setzero_si256();
  }
  // `vzeroall` is microcoded and much slower.
  __asm__ volatile(".irp n,0,1,2,3,4,5,6,7,8,9,10,11,12,13,14,15\n"
                   "vpxor %%xmm\\n, %%xmm\\n, %%xmm\\n\n"
                   ".endr" ::
                       : "xmm0", "xmm1", "xmm2", "xmm3", "xmm4", "xmm5", "xmm6", "xmm7", "xmm8",
                         "xmm9", "xmm10", "xmm11", "xmm12", "xmm13", "xmm14", "xmm15", "memory");
}

// MARK: Loads and stores

INLINED __m256i load(const void* bytes) { return _mm256_loadu_si256(bytes); }

/// Loads 0 to 8 bytes as a little-endian integer.
INLINED uint64_t load_word(const uint8_t* bytes, size_t length) {
  if (length >= 4) {
    uint32_t first, last;
    memcpy(&first, bytes, 4);
    memcpy(&last, bytes + length - 4, 4);
    return first | (uint64_t)last << (8 * (length - 4));
  }
  if (length == 0)
    return 0;
  return bytes[0] | bytes[length / 2] << (8 * (length / 2)) |
         bytes[length - 1] << (8 * (length - 1));
}

/// Loads one block, padded with zeros if `length` is shorter.
INLINED __m128i load_block(const uint8_t* bytes, size_t length) {
  if (length >= BLOCK)
    return _mm_loadu_si128((const void*)bytes);
  if (length <= 8)
    return _mm_cvtsi64_si128(load_word(bytes, length));
  return _mm_insert_epi64(_mm_loadl_epi64((const void*)bytes), load_word(bytes + 8, length - 8), 1);
}

/// Loads fewer than 32 bytes, padded with zeros.
INLINED __m256i load_partial(const uint8_t* bytes, size_t length) {
  const __m256i first = _mm256_zextsi128_si256(load_block(bytes, length));
  if (length <= BLOCK)
    return first;
  return _mm256_inserti128_si256(first, load_block(bytes + BLOCK, length - BLOCK), 1);
}

/// Stores fewer than 32 bytes.
INLINED void store_partial(uint8_t* bytes, __m256i vector, size_t length) {
  __m128i block = _mm256_castsi256_si128(vector);
  if (length & BLOCK) {
    _mm_storeu_si128((void*)bytes, block);
    block = _mm256_extracti128_si256(vector, 1);
    bytes += BLOCK;
  }
  uint64_t word = _mm_cvtsi128_si64(block);
  if (length & 8) {
    memcpy(bytes, &word, 8);
    word = _mm_extract_epi64(block, 1);
    bytes += 8;
  }
  UNROLLED for (size_t size = 4; size > 0; size /= 2) {
    if (length & size) {
      memcpy(bytes, &word, size);
      word >>= 8 * size;
      bytes += size;
    }
  }
}

/// Zeroes the bytes from `length` on.
INLINED __m256i truncated(__m256i vector, size_t length) {
  const __m256i indices = _mm256_set_epi64x(0x1f1e1d1c1b1a1918, 0x1716151413121110,
                                            0x0f0e0d0c0b0a0908, 0x0706050403020100);
  return vector & _mm256_cmpgt_epi8(_mm256_set1_epi8((char)length), indices);
}

/// Reverses the bytes of each block.
INLINED __m256i reversed(__m256i blocks) {
  return _mm256_shuffle_epi8(blocks, _mm256_set_epi64x(0x0001020304050607, 0x08090a0b0c0d0e0f,
                                                       0x0001020304050607, 0x08090a0b0c0d0e0f));
}

// MARK: GHASH

/// A sum of unreduced Karatsuba products for each of the two blocks of a vector.
struct products {
  __m256i low, middle, high;
};

INLINED __m256i swapped_halves(__m256i blocks) { return _mm256_shuffle_epi32(blocks, 0x4e); }

/// Adds the first block times the hash key to the power of `exponent`, and the second block times
/// the next lower power. With an exponent of 1, the second block is ignored.
INLINED void multiply(struct products* sum, const struct expanded_key* key, __m256i blocks,
                      size_t exponent) {
  const __m256i powers = load(&key->powers[POWER_COUNT - exponent]);
  sum->low ^= _mm256_clmulepi64_epi128(blocks, powers, 0x00);
  sum->high ^= _mm256_clmulepi64_epi128(blocks, powers, 0x11);
  sum->middle ^= _mm256_clmulepi64_epi128(blocks ^ swapped_halves(blocks),
                                          load(&key->folded_powers[POWER_COUNT - exponent]), 0x00);
  // Otherwise the compiler defers the additions and spills all products to the stack.
  __asm__ volatile("" : "+x"(sum->low), "+x"(sum->middle), "+x"(sum->high));
}

/// Divides by x^64 modulo POLYVAL's polynomial, x^128 + x^127 + x^126 + x^121 + 1.
INLINED __m256i divided(__m256i blocks) {
  const __m256i polynomial = _mm256_set1_epi64x(0xc200000000000000);
  return swapped_halves(blocks) ^ _mm256_clmulepi64_epi128(blocks, polynomial, 0x00);
}

/// Returns the reduced sum of all products in the first block, and zero in the second.
INLINED __m256i reduced(struct products sum) {
  const __m256i both = sum.high ^ divided(sum.middle ^ sum.low ^ sum.high ^ divided(sum.low));
  return _mm256_zextsi128_si256(_mm256_castsi256_si128(both) ^ _mm256_extracti128_si256(both, 1));
}

INLINED __m256i times_hash_key(const struct expanded_key* key, __m256i block) {
  struct products sum = {0};
  multiply(&sum, key, block, 1);
  return reduced(sum);
}

// MARK: AES

INLINED __m128i encrypted_block(const struct expanded_key* key, __m128i block) {
  block ^= _mm256_castsi256_si128(key->rounds[0]);
  UNROLLED for (int round = 1; round < ROUNDS; round++) {
    block = _mm_aesenc_si128(block, _mm256_castsi256_si128(key->rounds[round]));
  }
  return _mm_aesenclast_si128(block, _mm256_castsi256_si128(key->rounds[ROUNDS]));
}

/// The AES-256 key schedule (FIPS 197, section 5.2).
INLINED void expand_rounds(struct expanded_key* key, const uint8_t* bytes) {
  for (int round = 0; round < 2; round++)
    key->rounds[round] = _mm256_broadcastsi128_si256(load_block(bytes + round * BLOCK, BLOCK));
  for (int round = 2; round <= ROUNDS; round++) {
    // On four equal columns ShiftRows does nothing, so the last AES round computes SubWord.
    const bool is_rotated = round % 2 == 0;
    const __m256i last_word = _mm256_shuffle_epi8(
        key->rounds[round - 1], _mm256_set1_epi32(is_rotated ? 0x0c0f0e0d : 0x0f0e0d0c));
    const __m256i constant = _mm256_set1_epi32(is_rotated ? 1 << (round / 2 - 1) : 0);
    __m256i words = key->rounds[round - 2];
    words ^= _mm256_slli_si256(words, 4);
    words ^= _mm256_slli_si256(words, 8);
    key->rounds[round] = words ^ _mm256_aesenclast_epi128(last_word, constant);
  }
}

/// Multiplies the first block by x, which turns GHASH's key into POLYVAL's.
INLINED __m256i times_x(__m256i block) {
  const __m256i overflow = _mm256_srai_epi32(_mm256_shuffle_epi32(block, 0xff), 31);
  const __m256i carry = _mm256_slli_si256(_mm256_srli_epi64(block, 63), 8);
  return _mm256_slli_epi64(block, 1) ^ carry ^
         (overflow & _mm256_set_epi64x(0, 0, 0xc200000000000000, 1));
}

OUT_OF_LINE void expand_key(const uint8_t* bytes, void* expanded) {
  struct expanded_key* key = memset(expanded, 0, sizeof *key);
  expand_rounds(key, bytes);
  __m256i power =
      times_x(reversed(_mm256_zextsi128_si256(encrypted_block(key, _mm_setzero_si128()))));
  for (int index = POWER_COUNT - 1; index >= 0; index--) {
    key->powers[index] = _mm256_castsi256_si128(power);
    key->folded_powers[index] = _mm256_castsi256_si128(power ^ swapped_halves(power));
    power = times_hash_key(key, power);
  }
}

// MARK: GCM

/// The progress of one encryption or decryption.
struct operation {
  const struct expanded_key* key;
  /// The next two counter blocks, byte-reversed.
  __m256i counters;
  /// GHASH of the blocks so far, as `reduced` returns it.
  __m256i hash;
};

/// Generates `count` vectors of key stream. If `is_hashing`, also hashes the chunk `ciphertext`.
INLINED void advance(struct operation* state, __m256i* output, int count, bool is_hashing,
                     const uint8_t* ciphertext) {
  const struct expanded_key* key = state->key;
  // Keeps the compiler from copying round keys to the stack ahead of the caller's loop.
  __asm__ volatile("" : "+r"(key));
  __m256i stream[CHUNK_VECTORS];
  UNROLLED for (int index = 0; index < CHUNK_VECTORS; index++) {
    if (index < count) {
      stream[index] = reversed(state->counters) ^ key->rounds[0];
      state->counters = _mm256_add_epi32(state->counters, _mm256_set_epi64x(0, 2, 0, 2));
    }
  }
  struct products sum = {0};
  UNROLLED for (int round = 1; round <= ROUNDS; round++) {
    const __m256i round_key = key->rounds[round];
    UNROLLED for (int index = 0; index < CHUNK_VECTORS; index++) {
      if (index < count) {
        stream[index] = round < ROUNDS ? _mm256_aesenc_epi128(stream[index], round_key)
                                       : _mm256_aesenclast_epi128(stream[index], round_key);
        // Keeps the rounds of all vectors together.
        __asm__ volatile("" : "+x"(stream[index]));
      }
    }
    // Two vectors in every three rounds.
    const int index = round - 1 - round / 3;
    if (is_hashing && round % 3 != 0 && index < CHUNK_VECTORS) {
      const __m256i blocks = reversed(load(ciphertext + index * VECTOR));
      multiply(&sum, key, index == 0 ? blocks ^ state->hash : blocks, 2 * (CHUNK_VECTORS - index));
    }
    if (is_hashing && round == ROUNDS - 1)
      state->hash = reduced(sum);
  }
  UNROLLED for (int index = 0; index < CHUNK_VECTORS; index++) {
    if (index < count)
      output[index] = stream[index];
  }
}

INLINED void crypt_chunk(struct operation* state, const uint8_t* source, uint8_t* text,
                         bool is_hashing, const uint8_t* ciphertext) {
  __m256i stream[CHUNK_VECTORS];
  advance(state, stream, CHUNK_VECTORS, is_hashing, ciphertext);
  UNROLLED for (int index = 0; index < CHUNK_VECTORS; index++) {
    _mm256_storeu_si256((void*)(text + index * VECTOR),
                        stream[index] ^ load(source + index * VECTOR));
  }
}

/// Generates the key stream for the last `length` bytes, fewer than a chunk.
INLINED void advance_to_end(struct operation* state, __m256i* stream, size_t length,
                            bool is_hashing, const uint8_t* ciphertext) {
  if (length <= 4 * VECTOR)
    advance(state, stream, 4, is_hashing, ciphertext);
  else if (length <= 6 * VECTOR)
    advance(state, stream, 6, is_hashing, ciphertext);
  else
    advance(state, stream, CHUNK_VECTORS, is_hashing, ciphertext);
}

/// Processes the last `length` bytes and the block of lengths, and returns the final GHASH.
INLINED __m128i finish(const struct operation* state, const __m256i* stream, const uint8_t* source,
                       uint8_t* text, size_t length, __m256i lengths, bool is_sealing) {
  struct products sum = {0};
  size_t exponent = (length + BLOCK - 1) / BLOCK + 1;
  __m256i hash = state->hash;
  for (; length >= VECTOR; length -= VECTOR, source += VECTOR, text += VECTOR, exponent -= 2) {
    const __m256i input = load(source), output = input ^ *stream++;
    _mm256_storeu_si256((void*)text, output);
    multiply(&sum, state->key, reversed(is_sealing ? output : input) ^ hash, exponent);
    hash = _mm256_setzero_si256();
  }
  if (length > 0) {
    const __m256i input = load_partial(source, length), output = truncated(input ^ *stream, length);
    store_partial(text, output, length);
    multiply(&sum, state->key, reversed(is_sealing ? output : input) ^ hash, exponent);
    hash = _mm256_setzero_si256();
  }
  multiply(&sum, state->key, lengths ^ hash, 1);
  return _mm256_castsi256_si128(reversed(reduced(sum)));
}

/// Encrypts or decrypts `source` into `text` and returns the tag.
INLINED __m128i crypt_message(const struct expanded_key* key, const uint8_t* nonce,
                              const uint8_t* associated, size_t associated_length,
                              const uint8_t* source, uint8_t* text, size_t length,
                              bool is_sealing) {
  // Block 1 of the counter masks the tag, and the text starts with block 2.
  const __m128i first = _mm_insert_epi32(load_12_bytes(nonce), 1 << 24, 3);
  struct operation state = {key, _mm256_add_epi32(reversed(_mm256_broadcastsi128_si256(first)),
                                                  _mm256_set_epi64x(0, 2, 0, 1))};
  for (size_t done = 0; done < associated_length; done += BLOCK) {
    const __m128i block = associated_length == 12
                              ? load_12_bytes(associated)
                              : load_block(associated + done, associated_length - done);
    state.hash = times_hash_key(key, state.hash ^ reversed(_mm256_zextsi128_si256(block)));
  }
  const size_t rest = length % CHUNK, whole = length - rest;
  __m256i stream[CHUNK_VECTORS];
  if (is_sealing && whole > 0) {
    // Hashing runs one chunk behind encryption.
    crypt_chunk(&state, source, text, false, NULL);
    for (size_t done = CHUNK; done < whole; done += CHUNK)
      crypt_chunk(&state, source + done, text + done, true, text + done - CHUNK);
    advance_to_end(&state, stream, rest, true, text + whole - CHUNK);
  } else {
    for (size_t done = 0; done < whole; done += CHUNK)
      crypt_chunk(&state, source + done, text + done, true, source + done);
    advance_to_end(&state, stream, rest, false, NULL);
  }
  const __m128i mask = encrypted_block(key, first);
  const __m256i lengths = _mm256_set_epi64x(0, 0, associated_length * 8, length * 8);
  return mask ^ finish(&state, stream, source + whole, text + whole, rest, lengths, is_sealing);
}

OUT_OF_LINE void seal_message(const void* key, const uint8_t* nonce, const uint8_t* associated,
                              size_t associated_length, const uint8_t* source, uint8_t* text,
                              size_t length, uint8_t* tag) {
  _mm_storeu_si128((void*)tag, crypt_message(key, nonce, associated, associated_length, source,
                                             text, length, true));
}

OUT_OF_LINE bool open_message(const void* key, const uint8_t* nonce, const uint8_t* associated,
                              size_t associated_length, uint8_t* text, size_t length,
                              const uint8_t* tag) {
  const __m128i expected =
      crypt_message(key, nonce, associated, associated_length, text, text, length, false);
  const __m128i difference = expected ^ load_block(tag, BLOCK);
  return _mm_testz_si128(difference, difference);
}

void cciphers_vaes_expand(const uint8_t* key, void* expanded) {
  expand_key(key, expanded);
  clear_secrets();
}

void cciphers_vaes_seal(const void* expanded, const uint8_t* nonce, const uint8_t* associated,
                        uint64_t associated_length, const uint8_t* source, uint8_t* text,
                        uint64_t length, uint8_t* tag) {
  seal_message(expanded, nonce, associated, associated_length, source, text, length, tag);
  clear_secrets();
}

bool cciphers_vaes_open(const void* expanded, const uint8_t* nonce, const uint8_t* associated,
                        uint64_t associated_length, uint8_t* text, uint64_t length,
                        const uint8_t* tag) {
  const bool is_authentic =
      open_message(expanded, nonce, associated, associated_length, text, length, tag);
  clear_secrets();
  return is_authentic;
}

#endif
