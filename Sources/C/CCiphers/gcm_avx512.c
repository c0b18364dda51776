// SPDX-License-Identifier: Apache-2.0
//
// The AES-256-GCM of `gcm_vaes.c` with four blocks in each 512-bit vector, and with the same keys.
// Branches and addresses depend only on lengths. Masks keep every access within the given buffers.

#include "gcm_vaes.h"

#if defined(__x86_64__)

#include <cpuid.h>

#include "gcm_key.h"

#define VECTORISED                                                                                 \
  __attribute__((target("aes,pclmul,bmi2,avx512f,avx512bw,avx512vl,vaes,vpclmulqdq"),              \
                 min_vector_width(512)))
#define INLINED static inline __attribute__((always_inline)) VECTORISED
#define OUT_OF_LINE static __attribute__((noinline)) VECTORISED

enum {
  VECTOR = 64,
  CHUNK_VECTORS = CHUNK / VECTOR,
};

bool cciphers_avx512_is_supported(void) {
  const unsigned needed = bit_BMI2 | bit_AVX512F | bit_AVX512BW | bit_AVX512VL;
  unsigned a, b, c, d;
  if (!cciphers_vaes_is_supported() || !__get_cpuid_count(7, 0, &a, &b, &c, &d) ||
      (b & needed) != needed)
    return false;
  // Bits 5 to 7 of XCR0: the kernel saves the masks and the wide registers.
  __asm__ volatile("xgetbv" : "=a"(a), "=d"(d) : "c"(0));
  return (a & 0xE0) == 0xE0;
}

/// Removes secrets from the vector registers, and from the stack frame of the function that has
/// just returned. In an optimised build, that frame is shorter than 256 bytes.
OUT_OF_LINE void clear_secrets(void) {
  // The function keeps nothing in registers or on the stack, so no clobber is declared.
  __asm__ volatile(".irp n,0,1,2,3,4,5,6,7,8,9,10,11,12,13,14,15,16,17,18,19,20,21,22,23,24,25,"
                   "26,27,28,29,30,31\n"
                   "vpxord %%xmm\\n, %%xmm\\n, %%xmm\\n\n"
                   ".endr\n"
                   ".irp offset,64,128,192,256\n"
                   "vmovdqu64 %%zmm16, -\\offset(%%rsp)\n"
                   ".endr" ::
                       : "memory");
}

/// Selects the first `length` bytes of a vector, or all of them. `length` is at most 255.
INLINED __mmask64 first_bytes(size_t length) { return _bzhi_u64(~0ULL, length); }

/// Reverses the bytes of each block.
INLINED __m512i reversed(__m512i blocks) {
  const __m128i order = _mm_set_epi64x(0x0001020304050607, 0x08090a0b0c0d0e0f);
  return _mm512_shuffle_epi8(blocks, _mm512_broadcast_i32x4(order));
}

// MARK: GHASH

/// A sum of unreduced Karatsuba products for each of the four blocks of a vector.
struct products {
  __m512i low, middle, high;
};

INLINED __m512i swapped_halves(__m512i blocks) { return _mm512_shuffle_epi32(blocks, 0x4e); }

/// Adds each block times its factor. `folded` is the XOR of the halves of each factor.
INLINED void multiply_by(struct products* sum, __m512i blocks, __m512i factors, __m512i folded) {
  sum->low ^= _mm512_clmulepi64_epi128(blocks, factors, 0x00);
  sum->high ^= _mm512_clmulepi64_epi128(blocks, factors, 0x11);
  sum->middle ^= _mm512_clmulepi64_epi128(blocks ^ swapped_halves(blocks), folded, 0x00);
}

/// Adds the first block times the hash key to the power of `exponent`, and each further block times
/// the next lower power. Blocks whose exponent would be less than 1 are ignored.
INLINED void multiply(struct products* sum, const struct expanded_key* key, __m512i blocks,
                      size_t exponent) {
  multiply_by(sum, blocks, _mm512_loadu_si512(&key->powers[POWER_COUNT - exponent]),
              _mm512_loadu_si512(&key->folded_powers[POWER_COUNT - exponent]));
}

/// Divides by x^64 modulo POLYVAL's polynomial, x^128 + x^127 + x^126 + x^121 + 1.
INLINED __m512i divided(__m512i blocks) {
  const __m512i polynomial = _mm512_set1_epi64(0xc200000000000000);
  return swapped_halves(blocks) ^ _mm512_clmulepi64_epi128(blocks, polynomial, 0x00);
}

/// Returns the reduced sum for each block.
INLINED __m512i reduced_blocks(struct products sum) {
  return sum.high ^ divided(sum.middle ^ sum.low ^ sum.high ^ divided(sum.low));
}

/// Returns the reduced sum of all products in the first block, and zero in the others.
INLINED __m512i reduced(struct products sum) {
  const __m512i all = reduced_blocks(sum);
  return _mm512_zextsi128_si512(_mm512_castsi512_si128(all) ^ _mm512_extracti32x4_epi32(all, 1) ^
                                _mm512_extracti32x4_epi32(all, 2) ^
                                _mm512_extracti32x4_epi32(all, 3));
}

/// Returns GHASH of the associated data, as `reduced` does.
INLINED __m512i hash_of(const struct expanded_key* key, const uint8_t* associated, size_t length) {
  __m512i hash = _mm512_setzero_si512();
  for (size_t done = 0; done < length; done += BLOCK) {
    const size_t rest = length - done < BLOCK ? length - done : BLOCK;
    const __m128i block = length == 12 ? load_12_bytes(associated)
                                       : _mm_maskz_loadu_epi8(first_bytes(rest), associated + done);
    struct products sum = {0};
    multiply(&sum, key, hash ^ reversed(_mm512_zextsi128_si512(block)), 1);
    hash = reduced_blocks(sum);
  }
  return hash;
}

// MARK: GCM

/// The progress of one encryption or decryption.
struct operation {
  const struct expanded_key* key;
  /// The next four counter blocks, byte-reversed.
  __m512i counters;
  /// GHASH of the blocks before `pending`, as `reduced` returns it.
  __m512i hash;
  /// The ciphertext of the last whole chunk. Hashing runs one chunk behind, beside the next rounds.
  __m512i pending[CHUNK_VECTORS];
};

INLINED __m512i round_key(const struct expanded_key* key, int round) {
  return _mm512_broadcast_i32x4(_mm_load_si128((const void*)&key->rounds[round]));
}

INLINED __m128i encrypted_block(const struct expanded_key* key, __m128i block) {
  block ^= _mm_load_si128((const void*)&key->rounds[0]);
  UNROLLED for (int round = 1; round < ROUNDS; round++) {
    block = _mm_aesenc_si128(block, _mm_load_si128((const void*)&key->rounds[round]));
  }
  return _mm_aesenclast_si128(block, _mm_load_si128((const void*)&key->rounds[ROUNDS]));
}

/// Generates `count` vectors of key stream. If `is_hashing`, also hashes the pending chunk.
INLINED void advance(struct operation* state, __m512i* stream, int count, bool is_hashing) {
  const struct expanded_key* key = state->key;
  // Keeps the compiler from copying round keys to the stack ahead of the caller's loop.
  __asm__ volatile("" : "+r"(key));
  UNROLLED for (int index = 0; index < CHUNK_VECTORS; index++) {
    if (index < count) {
      stream[index] = reversed(state->counters) ^ round_key(key, 0);
      state->counters = _mm512_add_epi32(state->counters, _mm512_set4_epi32(0, 0, 0, 4));
    }
  }
  struct products sum = {0};
  UNROLLED for (int round = 1; round <= ROUNDS; round++) {
    const __m512i next = round_key(key, round);
    UNROLLED for (int index = 0; index < CHUNK_VECTORS; index++) {
      if (index < count) {
        stream[index] = round < ROUNDS ? _mm512_aesenc_epi128(stream[index], next)
                                       : _mm512_aesenclast_epi128(stream[index], next);
        // Keeps the rounds of all vectors together.
        __asm__ volatile("" : "+v"(stream[index]));
      }
    }
    // One vector in every other round. The first comes last, since it waits for the previous hash.
    const int index = CHUNK_VECTORS - round / 2;
    if (is_hashing && round % 2 == 0 && index >= 0) {
      const __m512i blocks = reversed(state->pending[index]);
      multiply(&sum, key, index == 0 ? blocks ^ state->hash : blocks, 4 * (CHUNK_VECTORS - index));
    }
    if (is_hashing && round == 2 * CHUNK_VECTORS + 2)
      state->hash = reduced(sum);
  }
}

INLINED void crypt_chunk(struct operation* state, const uint8_t* source, uint8_t* text,
                         bool is_hashing, bool is_sealing) {
  __m512i stream[CHUNK_VECTORS];
  advance(state, stream, CHUNK_VECTORS, is_hashing);
  UNROLLED for (int index = 0; index < CHUNK_VECTORS; index++) {
    const __m512i input = _mm512_loadu_si512(source + index * VECTOR);
    _mm512_storeu_si512(text + index * VECTOR, input ^ stream[index]);
    state->pending[index] = is_sealing ? input ^ stream[index] : input;
  }
}

/// Processes the last `length` bytes, which need `count` vectors, and the block of lengths. Returns
/// the final GHASH.
INLINED __m128i finish_vectors(struct operation* state, const uint8_t* source, uint8_t* text,
                               size_t length, int count, __m128i lengths, bool is_hashing,
                               bool is_sealing) {
  __m512i stream[CHUNK_VECTORS];
  advance(state, stream, count, is_hashing);
  struct products sum = {0};
  const size_t exponent = (length + BLOCK - 1) / BLOCK + 1;
  UNROLLED for (int index = 0; index < CHUNK_VECTORS; index++) {
    if (index < count) {
      const __mmask64 mask = index < count - 1 ? ~0ULL : first_bytes(length - index * VECTOR);
      const __m512i input = _mm512_maskz_loadu_epi8(mask, source + index * VECTOR);
      const __m512i output = _mm512_maskz_mov_epi8(mask, input ^ stream[index]);
      _mm512_mask_storeu_epi8(text + index * VECTOR, mask, output);
      const __m512i blocks = reversed(is_sealing ? output : input);
      multiply(&sum, state->key, index == 0 ? blocks ^ state->hash : blocks, exponent - 4 * index);
    }
  }
  const __m512i last = _mm512_zextsi128_si512(lengths);
  multiply(&sum, state->key, count == 0 ? last ^ state->hash : last, 1);
  return _mm512_castsi512_si128(reversed(reduced(sum)));
}

/// As `finish_vectors`, for fewer bytes than a chunk.
INLINED __m128i finish(struct operation* state, const uint8_t* source, uint8_t* text, size_t length,
                       __m128i lengths, bool is_hashing, bool is_sealing) {
  UNROLLED for (int count = 0; count < CHUNK_VECTORS; count++) {
    if (length <= (size_t)count * VECTOR)
      return finish_vectors(state, source, text, length, count, lengths, is_hashing, is_sealing);
  }
  return finish_vectors(state, source, text, length, CHUNK_VECTORS, lengths, is_hashing,
                        is_sealing);
}

/// Encrypts or decrypts `source` into `text` and returns the tag.
INLINED __m128i crypt_message(const struct expanded_key* key, const uint8_t* nonce,
                              const uint8_t* associated, size_t associated_length,
                              const uint8_t* source, uint8_t* text, size_t length,
                              bool is_sealing) {
  // Block 1 of the counter masks the tag, and the text starts with block 2.
  const __m128i first = _mm_insert_epi32(load_12_bytes(nonce), 1 << 24, 3);
  const __m512i steps = _mm512_set_epi64(0, 4, 0, 3, 0, 2, 0, 1);
  struct operation state = {key, _mm512_add_epi32(reversed(_mm512_broadcast_i32x4(first)), steps),
                            hash_of(key, associated, associated_length)};
  const __m128i mask = encrypted_block(key, first);
  const __m128i lengths = _mm_set_epi64x(associated_length * 8, length * 8);
  if (length < CHUNK)
    return mask ^ finish(&state, source, text, length, lengths, false, is_sealing);
  const size_t rest = length % CHUNK, whole = length - rest;
  crypt_chunk(&state, source, text, false, is_sealing);
  for (size_t done = CHUNK; done < whole; done += CHUNK)
    crypt_chunk(&state, source + done, text + done, true, is_sealing);
  return mask ^ finish(&state, source + whole, text + whole, rest, lengths, true, is_sealing);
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
  const __m128i difference = expected ^ _mm_loadu_si128((const void*)tag);
  return _mm_testz_si128(difference, difference);
}

// MARK: Short ESP payloads

// One short message leaves the vector units idle between its dependent steps, so four are sealed
// together. A vector that belongs to all four has one block of each.

enum { TOGETHER = 4, SHORT_VECTORS = CCIPHERS_SHORT_LENGTH_MAX / VECTOR };

INLINED __m512i gathered(const __m128i blocks[TOGETHER]) {
  const __m512i two = _mm512_inserti32x4(_mm512_castsi128_si512(blocks[0]), blocks[1], 1);
  return _mm512_inserti32x4(_mm512_inserti32x4(two, blocks[2], 2), blocks[3], 3);
}

/// Returns the sum of the blocks of vector n in block n.
INLINED __m512i sums_of(const __m512i vectors[TOGETHER]) {
  const __m512i front = _mm512_shuffle_i32x4(vectors[0], vectors[1], 0x44) ^
                        _mm512_shuffle_i32x4(vectors[0], vectors[1], 0xee);
  const __m512i back = _mm512_shuffle_i32x4(vectors[2], vectors[3], 0x44) ^
                       _mm512_shuffle_i32x4(vectors[2], vectors[3], 0xee);
  return _mm512_shuffle_i32x4(front, back, 0x88) ^ _mm512_shuffle_i32x4(front, back, 0xdd);
}

INLINED __m128i block_of(__m512i vector, int index) {
  return index == 0   ? _mm512_castsi512_si128(vector)
         : index == 1 ? _mm512_extracti32x4_epi32(vector, 1)
         : index == 2 ? _mm512_extracti32x4_epi32(vector, 2)
                      : _mm512_extracti32x4_epi32(vector, 3);
}

/// Returns `prefix` followed by the sequence number, as in the nonce and the associated data.
INLINED __m128i numbered(uint32_t prefix, uint64_t number) {
  return _mm_set_epi64x(__builtin_bswap32(number),
                        prefix | (uint64_t)__builtin_bswap32(number >> 32) << 32);
}

/// Encrypts one payload with its key stream. Returns the products of its ciphertext, reduced.
INLINED __m512i crypt_short(const struct expanded_key* key, struct cciphers_esp_payload payload,
                            const __m512i stream[SHORT_VECTORS]) {
  struct products sum = {0};
  UNROLLED for (size_t index = 0; index < SHORT_VECTORS; index++) {
    const size_t done = index * VECTOR, rest = payload.length > done ? payload.length - done : 0;
    const __mmask64 mask = first_bytes(rest);
    const __m512i input = _mm512_maskz_loadu_epi8(mask, payload.text + done);
    const __m512i output = _mm512_maskz_mov_epi8(mask, input ^ stream[index]);
    _mm512_mask_storeu_epi8(payload.text + done, mask, output);
    multiply(&sum, key, reversed(output), (rest + BLOCK - 1) / BLOCK + 1);
  }
  return reduced_blocks(sum);
}

/// Returns the reduced products of each payload's associated data and block of lengths.
INLINED __m512i hash_around(const struct expanded_key* key, __m512i associated,
                            const struct cciphers_esp_payload* payloads) {
  __m128i powers[TOGETHER], lengths[TOGETHER];
  UNROLLED for (int index = 0; index < TOGETHER; index++) {
    powers[index] = key->powers[POWER_COUNT - (payloads[index].length + BLOCK - 1) / BLOCK - 2];
    lengths[index] = _mm_set_epi64x(12 * 8, payloads[index].length * 8);
  }
  struct products sum = {0};
  const __m512i high = gathered(powers), low = _mm512_broadcast_i32x4(key->powers[POWER_COUNT - 1]);
  multiply_by(&sum, reversed(associated), high, high ^ swapped_halves(high));
  multiply_by(&sum, gathered(lengths), low, low ^ swapped_halves(low));
  return reduced_blocks(sum);
}

OUT_OF_LINE void seal_together(const struct expanded_key* key, uint32_t salt, uint32_t spi,
                               const struct cciphers_esp_payload* payloads) {
  enum { MASKS = TOGETHER * SHORT_VECTORS };
  __m128i numbers[TOGETHER];
  UNROLLED for (int index = 0; index < TOGETHER; index++) {
    numbers[index] = numbered(0, payloads[index].number);
  }
  const __m512i all = gathered(numbers);
  const __m512i first = all | _mm512_set4_epi32(1 << 24, 0, 0, salt);
  __m512i hash = hash_around(key, all | _mm512_set4_epi32(0, 0, 0, spi), payloads);
  // The counters stay below 256, so only their last byte changes.
  __m512i stream[MASKS + 1];
  stream[MASKS] = first ^ round_key(key, 0);
  UNROLLED for (int index = 0; index < MASKS; index++) {
    const int counter = 2 + index % SHORT_VECTORS * 4;
    const __m512i steps =
        _mm512_set_epi32((1 ^ (counter + 3)) << 24, 0, 0, 0, (1 ^ (counter + 2)) << 24, 0, 0, 0,
                         (1 ^ (counter + 1)) << 24, 0, 0, 0, (1 ^ counter) << 24, 0, 0, 0);
    stream[index] = _mm512_broadcast_i32x4(block_of(stream[MASKS], index / SHORT_VECTORS)) ^ steps;
  }
  UNROLLED for (int round = 1; round <= ROUNDS; round++) {
    const __m512i next = round_key(key, round);
    UNROLLED for (int index = 0; index <= MASKS; index++) {
      stream[index] = round < ROUNDS ? _mm512_aesenc_epi128(stream[index], next)
                                     : _mm512_aesenclast_epi128(stream[index], next);
      __asm__ volatile("" : "+v"(stream[index]));
    }
  }
  __m512i products[TOGETHER];
  UNROLLED for (int index = 0; index < TOGETHER; index++) {
    products[index] = crypt_short(key, payloads[index], &stream[index * SHORT_VECTORS]);
  }
  const __m512i tags = reversed(hash ^ sums_of(products)) ^ stream[MASKS];
  UNROLLED for (int index = 0; index < TOGETHER; index++) {
    _mm_storeu_si128((void*)(payloads[index].text + payloads[index].length), block_of(tags, index));
  }
}

// MARK: Entry points

VECTORISED void cciphers_avx512_seal_short(const void* expanded, uint32_t salt, uint32_t spi,
                                           const struct cciphers_esp_payload* payloads,
                                           size_t count) {
  for (; count >= TOGETHER; count -= TOGETHER, payloads += TOGETHER)
    seal_together(expanded, salt, spi, payloads);
  for (; count > 0; count--, payloads++) {
    __m128i nonce = numbered(salt, payloads->number);
    const __m128i associated = numbered(spi, payloads->number);
    seal_message(expanded, (const uint8_t*)&nonce, (const uint8_t*)&associated, 12, payloads->text,
                 payloads->text, payloads->length, payloads->text + payloads->length);
    *(volatile __m128i*)&nonce = _mm_setzero_si128();
  }
  clear_secrets();
  // A tail call would clear this function's frame instead of the one below.
  __asm__ volatile("");
}

void cciphers_avx512_seal(const void* expanded, const uint8_t* nonce, const uint8_t* associated,
                          uint64_t associated_length, const uint8_t* source, uint8_t* text,
                          uint64_t length, uint8_t* tag) {
  seal_message(expanded, nonce, associated, associated_length, source, text, length, tag);
  clear_secrets();
  __asm__ volatile("");
}

bool cciphers_avx512_open(const void* expanded, const uint8_t* nonce, const uint8_t* associated,
                          uint64_t associated_length, uint8_t* text, uint64_t length,
                          const uint8_t* tag) {
  const bool is_authentic =
      open_message(expanded, nonce, associated, associated_length, text, length, tag);
  clear_secrets();
  return is_authentic;
}

#endif
