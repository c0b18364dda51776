// SPDX-License-Identifier: Apache-2.0

#include "CCiphers.h"

#include <sodium.h>
#include <stddef.h>
#include <string.h>

// libIPSec_MB is x86-64 only. Define `CCIPHERS_WITHOUT_LIBRARY` to build the fallback there too.
#if defined(__x86_64__) && !defined(CCIPHERS_WITHOUT_LIBRARY)

#include <intel-ipsec-mb.h>
#include <pthread.h>

#include "gcm_vaes.h"

enum { tag_length = 16 };

/// The libIPSec_MB function table, initialised once and never freed. NULL if the CPU lacks required
/// features such as AES-NI, or if the library version is rejected.
static IMB_MGR* library;
static uint32_t refused_version;
/// Whether AES-256-GCM is Weft's own code instead of the library's, and whether its 512-bit form.
static bool uses_vaes, uses_avx512;
static bool has_vaes_failed;

/// Whether `version` is in `CCIPHERS_KNOWN_RELEASES`, at any patch level.
///
/// The layouts of the function table and contexts come from the build-time header. Before adding a
/// release, check that its offsets and sizes are the same.
static bool is_known(uint32_t version) {
  return (version >= IMB_VERSION(1, 3, 0) && version < IMB_VERSION(1, 6, 0)) ||
         (version >= IMB_VERSION(2, 0, 0) && version < IMB_VERSION(2, 1, 0));
}

/// Tests that key expansion writes at most `CCIPHERS_KEY_ROOM` bytes. The library cannot report the
/// size, and the build-time header may be from another version.
static bool key_fits(IMB_MGR* manager) {
  enum { untouched = 0xA5 };
  const uint8_t key[32] = {1};
  _Alignas(64) uint8_t trial[8 * CCIPHERS_KEY_ROOM];
  memset(trial, untouched, sizeof trial);
  IMB_AES256_GCM_PRE(manager, key, (void*)trial);
  for (size_t offset = CCIPHERS_KEY_ROOM; offset < sizeof trial; offset++)
    if (trial[offset] != untouched)
      return false;
  return true;
}

static bool has_aes(const IMB_MGR* manager) {
  const uint64_t needed = IMB_FEATURE_AESNI | IMB_FEATURE_PCLMULQDQ;
  return (manager->features & needed) == needed;
}

static bool avx512_matches_libsodium(void) {
  const cciphers_expand expand = cciphers_vaes_expand;
  return cciphers_matches_libsodium(expand, cciphers_avx512_seal, cciphers_avx512_open) &&
         cciphers_short_matches_libsodium(expand, cciphers_avx512_seal_short);
}

static void prepare(void) {
  const uint32_t version = imb_get_version();
  if (!is_known(version) || !is_known(IMB_VERSION_NUM)) {
    refused_version = is_known(version) ? IMB_VERSION_NUM : version;
    return;
  }
  IMB_MGR* manager = alloc_mb_mgr(0);
  if (manager == NULL)
    return;
  init_mb_mgr_auto(manager, NULL);
  if (imb_get_errno(manager) != 0 || manager->gcm256_enc == NULL ||
      manager->chacha20_poly1305_init == NULL) {
    free_mb_mgr(manager);
    return;
  }
  if (has_aes(manager) && !key_fits(manager)) {
    refused_version = version;
    free_mb_mgr(manager);
    return;
  }
  library = manager;
  if (!cciphers_vaes_is_supported())
    return;
  const bool is_wide = cciphers_avx512_is_supported();
  uses_vaes =
      cciphers_matches_libsodium(cciphers_vaes_expand, cciphers_vaes_seal, cciphers_vaes_open) &&
      (!is_wide || avx512_matches_libsodium());
  uses_avx512 = uses_vaes && is_wide;
  has_vaes_failed = !uses_vaes;
}

static void load(void) {
  static pthread_once_t once = PTHREAD_ONCE_INIT;
  pthread_once(&once, prepare);
}

bool cciphers_has_aes(void) {
  load();
  return library != NULL && has_aes(library);
}

uint32_t cciphers_refused_version(void) {
  load();
  return refused_version;
}

void cciphers_use_libraries_only(void) {
  load();
  uses_vaes = uses_avx512 = has_vaes_failed = false;
}

bool cciphers_uses_own_aes(void) {
  load();
  return uses_vaes;
}

bool cciphers_has_own_aes_failed(void) {
  load();
  return has_vaes_failed;
}

/// Zeroes memory without being optimised away. Short lengths need no function call.
static inline void forget(void* memory, size_t length) {
  memset(memory, 0, length);
  __asm__ volatile("" : : "r"(memory) : "memory");
}

static inline bool is_same_tag(const uint8_t* tag, const uint8_t* other) {
  uint64_t left[2], right[2];
  memcpy(left, tag, tag_length);
  memcpy(right, other, tag_length);
  return ((left[0] ^ right[0]) | (left[1] ^ right[1])) == 0;
}

void cciphers_aes256gcm_expand(const uint8_t* key, void* expanded) {
  if (uses_vaes)
    cciphers_vaes_expand(key, expanded);
  else
    IMB_AES256_GCM_PRE(library, key, expanded);
}

void cciphers_aes256gcm_seal(const void* expanded, const uint8_t* nonce, const uint8_t* associated,
                             uint64_t associated_length, const uint8_t* source, uint8_t* text,
                             uint64_t length, uint8_t* tag) {
  if (uses_vaes) {
    (uses_avx512 ? cciphers_avx512_seal : cciphers_vaes_seal)(
        expanded, nonce, associated, associated_length, source, text, length, tag);
    return;
  }
  struct gcm_context_data context;
  IMB_AES256_GCM_ENC(library, expanded, &context, text, source, length, nonce, associated,
                     associated_length, tag, tag_length);
  forget(&context, sizeof context);
}

bool cciphers_seals_short(void) { return uses_avx512; }

void cciphers_aes256gcm_seal_short(const void* expanded, uint32_t salt, uint32_t spi,
                                   const struct cciphers_esp_payload* payloads, size_t count) {
  cciphers_avx512_seal_short(expanded, salt, spi, payloads, count);
}

bool cciphers_aes256gcm_open(const void* expanded, const uint8_t* nonce, const uint8_t* associated,
                             uint64_t associated_length, uint8_t* text, uint64_t length,
                             const uint8_t* tag) {
  if (uses_avx512)
    return cciphers_avx512_open(expanded, nonce, associated, associated_length, text, length, tag);
  if (uses_vaes)
    return cciphers_vaes_open(expanded, nonce, associated, associated_length, text, length, tag);
  struct gcm_context_data context;
  uint8_t expected[tag_length];
  IMB_AES256_GCM_DEC(library, expanded, &context, text, text, length, nonce, associated,
                     associated_length, expected, tag_length);
  forget(&context, sizeof context);
  const bool is_authentic = is_same_tag(expected, tag);
  // The correct tag for an untrusted ciphertext must stay secret.
  forget(expected, sizeof expected);
  return is_authentic;
}

void cciphers_chacha20poly1305_seal(const uint8_t* key, const uint8_t* nonce,
                                    const uint8_t* associated, uint64_t associated_length,
                                    uint8_t* text, uint64_t length, uint8_t* tag) {
  if (library == NULL) {
    cciphers_portable_chacha20poly1305_seal(key, nonce, associated, associated_length, text, length,
                                            tag);
    return;
  }
  struct chacha20_poly1305_context_data context;
  IMB_CHACHA20_POLY1305_INIT(library, key, &context, nonce, associated, associated_length);
  IMB_CHACHA20_POLY1305_ENC_UPDATE(library, key, &context, text, text, length);
  IMB_CHACHA20_POLY1305_ENC_FINALIZE(library, &context, tag, tag_length);
  forget(&context, sizeof context);
}

bool cciphers_chacha20poly1305_open(const uint8_t* key, const uint8_t* nonce,
                                    const uint8_t* associated, uint64_t associated_length,
                                    uint8_t* text, uint64_t length, const uint8_t* tag) {
  if (library == NULL)
    return cciphers_portable_chacha20poly1305_open(key, nonce, associated, associated_length, text,
                                                   length, tag);
  struct chacha20_poly1305_context_data context;
  uint8_t expected[tag_length];
  IMB_CHACHA20_POLY1305_INIT(library, key, &context, nonce, associated, associated_length);
  IMB_CHACHA20_POLY1305_DEC_UPDATE(library, key, &context, text, text, length);
  IMB_CHACHA20_POLY1305_DEC_FINALIZE(library, &context, expected, tag_length);
  forget(&context, sizeof context);
  const bool is_authentic = is_same_tag(expected, tag);
  forget(expected, sizeof expected);
  return is_authentic;
}

#else

bool cciphers_has_aes(void) { return cciphers_portable_has_aes(); }

uint32_t cciphers_refused_version(void) { return 0; }

void cciphers_use_libraries_only(void) {}

bool cciphers_uses_own_aes(void) { return false; }

bool cciphers_has_own_aes_failed(void) { return false; }

void cciphers_aes256gcm_expand(const uint8_t* key, void* expanded) {
  cciphers_portable_aes256gcm_expand(key, expanded);
}

void cciphers_aes256gcm_seal(const void* expanded, const uint8_t* nonce, const uint8_t* associated,
                             uint64_t associated_length, const uint8_t* source, uint8_t* text,
                             uint64_t length, uint8_t* tag) {
  cciphers_portable_aes256gcm_seal(expanded, nonce, associated, associated_length, source, text,
                                   length, tag);
}

bool cciphers_seals_short(void) { return false; }

void cciphers_aes256gcm_seal_short(const void* expanded, uint32_t salt, uint32_t spi,
                                   const struct cciphers_esp_payload* payloads, size_t count) {
  // Trap so that plaintext is never sent.
  __builtin_trap();
}

bool cciphers_aes256gcm_open(const void* expanded, const uint8_t* nonce, const uint8_t* associated,
                             uint64_t associated_length, uint8_t* text, uint64_t length,
                             const uint8_t* tag) {
  return cciphers_portable_aes256gcm_open(expanded, nonce, associated, associated_length, text,
                                          length, tag);
}

void cciphers_chacha20poly1305_seal(const uint8_t* key, const uint8_t* nonce,
                                    const uint8_t* associated, uint64_t associated_length,
                                    uint8_t* text, uint64_t length, uint8_t* tag) {
  cciphers_portable_chacha20poly1305_seal(key, nonce, associated, associated_length, text, length,
                                          tag);
}

bool cciphers_chacha20poly1305_open(const uint8_t* key, const uint8_t* nonce,
                                    const uint8_t* associated, uint64_t associated_length,
                                    uint8_t* text, uint64_t length, const uint8_t* tag) {
  return cciphers_portable_chacha20poly1305_open(key, nonce, associated, associated_length, text,
                                                 length, tag);
}

#endif

bool cciphers_portable_has_aes(void) {
  return sodium_init() >= 0 && crypto_aead_aes256gcm_is_available() &&
         crypto_aead_aes256gcm_statebytes() <= CCIPHERS_KEY_ROOM;
}

void cciphers_portable_aes256gcm_expand(const uint8_t* key, void* expanded) {
  if (crypto_aead_aes256gcm_beforenm(expanded, key) != 0)
    __builtin_trap();
}

void cciphers_portable_aes256gcm_seal(const void* expanded, const uint8_t* nonce,
                                      const uint8_t* associated, uint64_t associated_length,
                                      const uint8_t* source, uint8_t* text, uint64_t length,
                                      uint8_t* tag) {
  // Fails only without AES support. Trap so that plaintext is never sent.
  if (crypto_aead_aes256gcm_encrypt_detached_afternm(text, tag, NULL, source, length, associated,
                                                     associated_length, NULL, nonce, expanded) != 0)
    __builtin_trap();
}

bool cciphers_portable_aes256gcm_open(const void* expanded, const uint8_t* nonce,
                                      const uint8_t* associated, uint64_t associated_length,
                                      uint8_t* text, uint64_t length, const uint8_t* tag) {
  return crypto_aead_aes256gcm_decrypt_detached_afternm(text, NULL, text, length, tag, associated,
                                                        associated_length, nonce, expanded) == 0;
}

void cciphers_portable_chacha20poly1305_seal(const uint8_t* key, const uint8_t* nonce,
                                             const uint8_t* associated, uint64_t associated_length,
                                             uint8_t* text, uint64_t length, uint8_t* tag) {
  crypto_aead_chacha20poly1305_ietf_encrypt_detached(text, tag, NULL, text, length, associated,
                                                     associated_length, NULL, nonce, key);
}

bool cciphers_portable_chacha20poly1305_open(const uint8_t* key, const uint8_t* nonce,
                                             const uint8_t* associated, uint64_t associated_length,
                                             uint8_t* text, uint64_t length, const uint8_t* tag) {
  return crypto_aead_chacha20poly1305_ietf_decrypt_detached(
             text, NULL, text, length, tag, associated, associated_length, nonce, key) == 0;
}
