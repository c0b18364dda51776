// SPDX-License-Identifier: Apache-2.0

#include <string.h>

#include "CCiphers.h"

static void fill(uint8_t* bytes, size_t length) {
  uint32_t state = 1;
  for (size_t index = 0; index < length; index++)
    bytes[index] = (uint8_t)((state = state * 1664525 + 1013904223) >> 24);
}

bool cciphers_matches_libsodium(cciphers_expand expand, cciphers_seal seal, cciphers_open open) {
  enum { length_max = 4400, tag_length = 16 };
  if (!cciphers_portable_has_aes())
    return false;
  uint8_t source[length_max + 64], text[length_max], expected[length_max];
  uint8_t tag[tag_length], expected_tag[tag_length];
  _Alignas(64) uint8_t key[CCIPHERS_KEY_ROOM], reference_key[CCIPHERS_KEY_ROOM];
  fill(source, sizeof source);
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

bool cciphers_short_matches_libsodium(cciphers_expand expand, cciphers_seal_short seal) {
  enum { count = 5, length_count = CCIPHERS_SHORT_LENGTH_MAX + 1, room = length_count + 16 };
  if (!cciphers_portable_has_aes())
    return false;
  uint8_t texts[count][room], expected[count][room];
  _Alignas(64) uint8_t key[CCIPHERS_KEY_ROOM], reference_key[CCIPHERS_KEY_ROOM];
  fill(&texts[0][0], sizeof texts);
  memcpy(expected, texts, sizeof texts);
  expand(texts[0], key);
  cciphers_portable_aes256gcm_expand(texts[0], reference_key);
  const uint32_t salt = 0x8a4b2c1d, spi = 0x01fe02fd;
  uint64_t number = 0;
  for (size_t first = 0; first < length_count; first++) {
    struct cciphers_esp_payload payloads[count];
    for (size_t index = 0; index < count; index++) {
      const size_t length = (first + 37 * index) % length_count;
      number += 0x9e3779b97f4a7c15;
      payloads[index] = (struct cciphers_esp_payload){texts[index], length, number};
      uint8_t nonce[12], associated[12];
      memcpy(nonce, &salt, 4);
      memcpy(associated, &spi, 4);
      for (size_t byte = 0; byte < 8; byte++)
        nonce[4 + byte] = associated[4 + byte] = (uint8_t)(number >> (56 - 8 * byte));
      cciphers_portable_aes256gcm_seal(reference_key, nonce, associated, 12, expected[index],
                                       expected[index], length, expected[index] + length);
    }
    seal(key, salt, spi, payloads, count);
    if (memcmp(texts, expected, sizeof texts) != 0)
      return false;
  }
  return true;
}
