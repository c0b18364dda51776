// SPDX-License-Identifier: Apache-2.0
//
// AES-256-GCM and ChaCha20-Poly1305 as Intel's library for IPsec has them, which uses what the
// processor has of wide registers. Where it is of no use, on a processor without AES or in a
// version that is not known, there is no AES-256-GCM, and ChaCha20-Poly1305 is libsodium's. On
// arm64 both are libsodium's, which uses the processor's AES from 1.0.19 on and has none before.
//
// Texts are sealed and opened where they are. A nonce has 12 bytes, a tag 16. All functions must be
// called after `cciphers_has_aes` has returned in this process, those of AES after it has returned
// true, and libsodium must be initialised. They may be called by any number of threads at the same
// time: threads share the table of functions, which is filled in once, and the library's error
// number, into which calls of AES-256-GCM store zero and which nobody reads after that.

#pragma once

#include <stdbool.h>
#include <stdint.h>

/// Bytes that callers set aside for an expanded key of AES-256-GCM, aligned to 64.
///
/// How many the library takes depends on its version and on the processor, and versions with one
/// soname differ. So that is measured when it is loaded, and one that takes more is not used.
#define CCIPHERS_KEY_ROOM 1536

/// The releases of the library that are used, for people.
#define CCIPHERS_KNOWN_RELEASES "1.3, 1.4, 1.5 or 2.0"

/// Whether AES-256-GCM can be had: the processor has instructions for AES and for GCM's
/// multiplication, and the library is of use here.
///
/// The first call loads the library's functions for this processor.
bool cciphers_has_aes(void);

/// The version of the library, as `major << 16 | minor << 8 | patch`, if it is not used because it
/// is not known or needs more than `CCIPHERS_KEY_ROOM`; else 0.
uint32_t cciphers_refused_version(void);

/// Expands a key of 32 bytes into `CCIPHERS_KEY_ROOM` bytes of the caller's.
void cciphers_aes256gcm_expand(const uint8_t* key, void* expanded);

/// Encrypts `length` bytes of `source` into `text`, and writes the tag; the two are the same bytes
/// or have none in common.
void cciphers_aes256gcm_seal(const void* expanded, const uint8_t* nonce, const uint8_t* associated,
                             uint64_t associated_length, const uint8_t* source, uint8_t* text,
                             uint64_t length, uint8_t* tag);

/// Decrypts a text; it is to be used only if the tag was right, which is what is returned.
///
/// The comparison takes the same time wherever tags differ.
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

/// As `cciphers_has_aes` for libsodium's AES-256-GCM, the three functions below. They are what
/// arm64 seals with, and have names of their own so that they are tested on amd64, too.
bool cciphers_portable_has_aes(void);

/// As `cciphers_aes256gcm_expand`, in libsodium's layout.
void cciphers_portable_aes256gcm_expand(const uint8_t* key, void* expanded);

/// As `cciphers_aes256gcm_seal`.
void cciphers_portable_aes256gcm_seal(const void* expanded, const uint8_t* nonce,
                                      const uint8_t* associated, uint64_t associated_length,
                                      const uint8_t* source, uint8_t* text, uint64_t length,
                                      uint8_t* tag);

/// As `cciphers_aes256gcm_open`; a text that does not open is overwritten.
bool cciphers_portable_aes256gcm_open(const void* expanded, const uint8_t* nonce,
                                      const uint8_t* associated, uint64_t associated_length,
                                      uint8_t* text, uint64_t length, const uint8_t* tag);

/// As `cciphers_chacha20poly1305_seal`, by libsodium whatever the processor has.
void cciphers_portable_chacha20poly1305_seal(const uint8_t* key, const uint8_t* nonce,
                                             const uint8_t* associated, uint64_t associated_length,
                                             uint8_t* text, uint64_t length, uint8_t* tag);

/// As `cciphers_chacha20poly1305_open`, by libsodium whatever the processor has; a text that does
/// not open is zeroed.
bool cciphers_portable_chacha20poly1305_open(const uint8_t* key, const uint8_t* nonce,
                                             const uint8_t* associated, uint64_t associated_length,
                                             uint8_t* text, uint64_t length, const uint8_t* tag);
