// SPDX-License-Identifier: Apache-2.0
//
// AES-256-GCM and ChaCha20-Poly1305 from Intel's vectorised libIPSec_MB. If the CPU lacks AES or
// the library version is unknown, AES-256-GCM is unavailable and ChaCha20-Poly1305 falls back to
// libsodium. On arm64 both use libsodium, which has AES there only from 1.0.19.
// On CPUs with VAES, AES-256-GCM is Weft's own code, `gcm_vaes.c` or `gcm_avx512.c`, once that has
// agreed with libsodium.
//
// Operations work in place. Nonces are 12 bytes and tags 16. Initialise libsodium and call
// `cciphers_has_aes` first; the AES functions require it to have returned true. All functions are
// thread-safe: threads share only the write-once function table and the library's error code, which
// release 1.3 sets to zero in every call and which is not read after initialisation.

#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/// Buffer size in bytes for an expanded AES-256-GCM key. The buffer must be 64-byte aligned.
///
/// The actual size varies by CPU and library version, even within one soname. It is measured at
/// load time, and a library that needs more is rejected.
#define CCIPHERS_KEY_ROOM 1536

/// The supported libIPSec_MB releases, for messages.
#define CCIPHERS_KNOWN_RELEASES "1.3, 1.4, 1.5 or 2.0"

/// Whether AES-256-GCM is available: the CPU has AES and carry-less multiplication, and the library
/// is usable. The first call initialises the library.
bool cciphers_has_aes(void);

/// Returns the library version (`major << 16 | minor << 8 | patch`) if it was rejected as unknown
/// or for exceeding `CCIPHERS_KEY_ROOM`, otherwise 0.
uint32_t cciphers_refused_version(void);

/// Rules out Weft's own AES. Call before any key is expanded and before other threads use a cipher.
void cciphers_use_libraries_only(void);

/// Whether AES-256-GCM is Weft's own code.
bool cciphers_uses_own_aes(void);

/// Whether Weft's own AES is unused because it could not be shown to agree with libsodium.
bool cciphers_has_own_aes_failed(void);

typedef void (*cciphers_expand)(const uint8_t*, void*);
typedef void (*cciphers_seal)(const void*, const uint8_t*, const uint8_t*, uint64_t, const uint8_t*,
                              uint8_t*, uint64_t, uint8_t*);
typedef bool (*cciphers_open)(const void*, const uint8_t*, const uint8_t*, uint64_t, uint8_t*,
                              uint64_t, const uint8_t*);

/// Whether an implementation of the three functions below gives libsodium's results for 640 lengths
/// and rejects a wrong tag for each. False if libsodium has no AES.
bool cciphers_matches_libsodium(cciphers_expand expand, cciphers_seal seal, cciphers_open open);

/// Expands a 32-byte key into a buffer of `CCIPHERS_KEY_ROOM` bytes.
void cciphers_aes256gcm_expand(const uint8_t* key, void* expanded);

/// Encrypts `source` into `text` and writes the tag. The buffers must be identical or disjoint.
void cciphers_aes256gcm_seal(const void* expanded, const uint8_t* nonce, const uint8_t* associated,
                             uint64_t associated_length, const uint8_t* source, uint8_t* text,
                             uint64_t length, uint8_t* tag);

/// The longest text for `cciphers_aes256gcm_seal_short`.
#define CCIPHERS_SHORT_LENGTH_MAX 128

/// The text of an ESP packet, which is followed by room for the tag.
struct cciphers_esp_payload {
  uint8_t* text;
  uint64_t length;
  /// The extended sequence number, which is also the IV.
  uint64_t number;
};

/// Whether `cciphers_aes256gcm_seal_short` may be called. Set by `cciphers_has_aes`.
bool cciphers_seals_short(void);

/// Encrypts short ESP payloads in place (RFC 4106), faster than one by one. `salt` and `spi` have
/// the byte order of the wire.
void cciphers_aes256gcm_seal_short(const void* expanded, uint32_t salt, uint32_t spi,
                                   const struct cciphers_esp_payload* payloads, size_t count);

typedef void (*cciphers_seal_short)(const void*, uint32_t, uint32_t,
                                    const struct cciphers_esp_payload*, size_t);

/// Whether an implementation of that function gives libsodium's results for every length, in every
/// place of a batch.
bool cciphers_short_matches_libsodium(cciphers_expand expand, cciphers_seal_short seal);

/// Decrypts in place and verifies the tag in constant time. If it returns false, the contents of
/// `text` must not be used.
bool cciphers_aes256gcm_open(const void* expanded, const uint8_t* nonce, const uint8_t* associated,
                             uint64_t associated_length, uint8_t* text, uint64_t length,
                             const uint8_t* tag);

/// As `cciphers_aes256gcm_seal`, in place, with a key of 32 bytes.
void cciphers_chacha20poly1305_seal(const uint8_t* key, const uint8_t* nonce,
                                    const uint8_t* associated, uint64_t associated_length,
                                    uint8_t* text, uint64_t length, uint8_t* tag);

/// As `cciphers_aes256gcm_open`, with a key of 32 bytes.
bool cciphers_chacha20poly1305_open(const uint8_t* key, const uint8_t* nonce,
                                    const uint8_t* associated, uint64_t associated_length,
                                    uint8_t* text, uint64_t length, const uint8_t* tag);

/// As `cciphers_has_aes`, for libsodium. The portable functions are the arm64 implementation,
/// exported separately so that they can be tested on amd64.
bool cciphers_portable_has_aes(void);

/// As `cciphers_aes256gcm_expand`, in libsodium's layout.
void cciphers_portable_aes256gcm_expand(const uint8_t* key, void* expanded);

/// As `cciphers_aes256gcm_seal`.
void cciphers_portable_aes256gcm_seal(const void* expanded, const uint8_t* nonce,
                                      const uint8_t* associated, uint64_t associated_length,
                                      const uint8_t* source, uint8_t* text, uint64_t length,
                                      uint8_t* tag);

/// As `cciphers_aes256gcm_open`. Overwrites `text` if authentication fails.
bool cciphers_portable_aes256gcm_open(const void* expanded, const uint8_t* nonce,
                                      const uint8_t* associated, uint64_t associated_length,
                                      uint8_t* text, uint64_t length, const uint8_t* tag);

/// As `cciphers_chacha20poly1305_seal`, always using libsodium.
void cciphers_portable_chacha20poly1305_seal(const uint8_t* key, const uint8_t* nonce,
                                             const uint8_t* associated, uint64_t associated_length,
                                             uint8_t* text, uint64_t length, uint8_t* tag);

/// As `cciphers_chacha20poly1305_open`, always using libsodium. Zeroes `text` on failure.
bool cciphers_portable_chacha20poly1305_open(const uint8_t* key, const uint8_t* nonce,
                                             const uint8_t* associated, uint64_t associated_length,
                                             uint8_t* text, uint64_t length, const uint8_t* tag);
