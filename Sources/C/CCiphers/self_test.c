// SPDX-License-Identifier: Apache-2.0

#include <string.h>

#include "CCiphers.h"

bool cciphers_matches_libsodium(cciphers_expand expand, cciphers_seal seal, cciphers_open open) {
  enum { length_max = 4400, tag_length = 16 };
  if (!cciphers_portable_has_aes())
    return false;
  uint8_t source[length_max + 64], text[length_max], expected[length_max];
  uint8_t tag[tag_length], expected_tag[tag_length];
  _Alignas(64) uint8_t key[CCIPHERS_KEY_ROOM], reference_key[CCIPHERS_KEY_ROOM];
  uint32_t state = 1;
  for (size_t index = 0; index < sizeof source; index++)
    source[index] = (uint8_t)((state = state * 1664525 + 1013904223) >> 24);
  expand(source, key);
  cciphers_portable_aes256gcm_expand(source, reference_key);
  // Every length up to twice the widest loop, and then past the carry of the counter's low byte.
  for (size_t length = 0; length <= length_max; length += length < 600 ? 1 : 97) {
    const uint8_t *nonce = source + length, *associated = nonce + 12;
    // The associated data of sleeve and of ESP.
    const uint64_t associated_length = length % 3 ? 6 : 12;
    cciphers_portable_aes256gcm_seal(reference_key, nonce, associated, associated_length, source,
                                     expected, length, expected_tag);
    seal(key, nonce, associated, associated_length, source, text, length, tag);
    if (memcmp(text, expected, length) != 0 || memcmp(tag, expected_tag, tag_length) != 0 ||
        !open(key, nonce, associated, associated_length, text, length, tag) ||
        memcmp(text, source, length) != 0)
      return false;
    tag[length % tag_length] ^= 1;
    if (open(key, nonce, associated, associated_length, expected, length, tag))
      return false;
  }
  return true;
}
