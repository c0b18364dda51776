// SPDX-License-Identifier: Apache-2.0
//
// The expanded key and the loads that `gcm_vaes.c` and `gcm_avx512.c` share.

#pragma once

#include <immintrin.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "CCiphers.h"

#define UNROLLED _Pragma("GCC unroll 32")

enum {
  ROUNDS = 14,
  BLOCK = 16,
  /// The bytes that are hashed with one reduction.
  CHUNK = 16 * BLOCK,
  /// The last chunk is hashed together with the block of lengths.
  POWER_COUNT = CHUNK / BLOCK + 2,
  /// The widest vector can be loaded from the last power.
  PADDED_POWER_COUNT = POWER_COUNT + 4,
};

struct expanded_key {
  /// Each round key twice.
  __m256i rounds[ROUNDS + 1];
  /// The powers of the hash key in descending order, followed by zeros.
  __m128i powers[PADDED_POWER_COUNT];
  /// The XOR of the halves of each power, for Karatsuba multiplication.
  __m128i folded_powers[PADDED_POWER_COUNT];
};

_Static_assert(sizeof(struct expanded_key) <= CCIPHERS_KEY_ROOM, "the key fits its buffer");

/// Loads a nonce or ESP's associated data, which the caller has just written field by field. A load
/// that spans two stores cannot be forwarded, and would wait for the previous packet to finish.
static inline __attribute__((always_inline, target("avx2"))) __m128i
load_12_bytes(const uint8_t* bytes) {
  uint32_t first, second, third;
  memcpy(&first, bytes, 4);
  memcpy(&second, bytes + 4, 4);
  memcpy(&third, bytes + 8, 4);
  __asm__("" : "+r"(first), "+r"(second));
  return _mm_set_epi32(0, third, second, first);
}
